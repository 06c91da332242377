//! Any bytes as the content of a backup, as a whole file, and as the chunks behind a valid header.
#![no_main]

use kelson_backup::format::{decrypt, encrypt};

/// Magic, salt, and the tag that checks the secret.
const HEADER_BYTES: usize = 56;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut file = Vec::new();
    let mut content = Vec::new();
    encrypt(data, &mut file, "secret").unwrap();
    decrypt(&file[..], &mut content, "secret").unwrap();
    assert_eq!(content, data);
    for forged in [data, &[&file[..HEADER_BYTES], data].concat()] {
        assert!(decrypt(forged, std::io::sink(), "secret").is_err());
    }
    let _ = str::from_utf8(data).map(kelson_backup::BackupName::parse);
});
