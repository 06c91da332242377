//! The CAs for servers without a CA bundle of their own, from the places where Go looks for them.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::{pem_blocks, system_authorities};

/// The default of `SSL_CERT_DIR`.
const DIRECTORIES: &str = "/etc/ssl/certs:/etc/pki/tls/certs";

/// The certificates as PEM. Empty if there are none.
pub(super) static SYSTEM_ROOTS: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
    let bundle = variable("SSL_CERT_FILE").map(PathBuf::from).or_else(system_authorities);
    let directories = variable("SSL_CERT_DIR").unwrap_or_else(|| DIRECTORIES.into());
    let entries = env::split_paths(&directories).filter_map(|directory| fs::read_dir(directory).ok()).flatten();
    let files = entries.flatten().map(|entry| entry.path()).chain(bundle).filter(|file| file.is_file());
    let blocks = files.flat_map(|file| pem_blocks(&fs::read(file).unwrap_or_default()));
    // Most certificates are in the bundle, in a file of their own, and behind a link.
    let distinct: BTreeSet<Vec<u8>> =
        blocks.filter(|block| block.label == "CERTIFICATE").map(|block| block.der).collect();
    let pem = |der| format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(der));
    distinct.into_iter().flat_map(|der| pem(der).into_bytes()).collect()
});
