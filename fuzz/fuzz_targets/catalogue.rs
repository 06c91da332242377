//! Any bytes as one of the catalogue's data files, or as further rows of one.
#![no_main]

use std::io::ErrorKind;
use std::sync::LazyLock;

use kelson_managed::catalogue::Catalogue;

const FILES: [(&str, &str); 5] = [
    ("sizes.csv", include_str!("../../api/azure/managed/data/sizes.csv")),
    ("prices.csv", include_str!("../../api/azure/managed/data/prices.csv")),
    ("disks.csv", include_str!("../../api/azure/managed/data/disks.csv")),
    ("ratios.csv", include_str!("../../api/azure/managed/data/ratios.csv")),
    ("services.csv", include_str!("../../api/azure/managed/data/services.csv")),
];

/// The header and the first row of each file. With the whole files, only a few inputs a second are tried.
static BEGINNINGS: LazyLock<[String; 5]> = LazyLock::new(|| {
    let files = FILES.map(|(_, text)| text.split_inclusive('\n').take(2).collect::<String>());
    assert!(is_catalogue(files.each_ref().map(String::as_bytes)), "an invalid file hides those that are read after it");
    files
});

fn is_catalogue(files: [&[u8]; 5]) -> bool {
    let content = |name: &str| FILES.iter().position(|(known, _)| *known == name).map(|index| files[index].to_vec());
    Catalogue::from_files(|name| content(name).ok_or(ErrorKind::NotFound.into())).is_ok()
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let Some((which, content)) = data.split_first() else { return };
    let index = usize::from(*which) % FILES.len();
    let mut files = BEGINNINGS.each_ref().map(String::as_bytes);
    let extended = [files[index], content].concat();
    for changed in [content, &extended] {
        files[index] = changed;
        is_catalogue(files);
    }
});
