//! A copy of the cluster's objects in memory, all at one revision of etcd.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use bytes::Bytes;

use super::local::LocalMachine;
use crate::adopt::layout::API_SERVER;

const PAGE_KEYS: i64 = 200;
/// Most bytes of the sample.
const MAX_SAMPLE_BYTES: usize = 64 << 20;
/// The copy may take this fraction of the free memory. The caches of a rehearsal need several times as much.
const MEMORY_DIVISOR: usize = 12;
/// A rehearsal without data needs about 100 MiB, and the kubelet evicts pods when less than 100 MiB are free.
const RESERVED_BYTES: usize = 200 << 20;

/// All objects except most Events. If they exceed the limit, only the sample remains.
pub struct DataCopy {
    /// `None` beyond the limit.
    objects: Option<Vec<(Bytes, Bytes)>>,
    free_bytes: usize,
    /// One object for each resource and [`format_of`].
    sample: BTreeMap<(String, Vec<u8>), (Bytes, Bytes)>,
    sample_bytes: usize,
}

impl DataCopy {
    pub fn new(max_bytes: usize) -> DataCopy {
        DataCopy { objects: Some(Vec::new()), free_bytes: max_bytes, sample: BTreeMap::new(), sample_bytes: 0 }
    }

    pub async fn read(local: &LocalMachine<'_>) -> Result<DataCopy> {
        let prefix = local.manifests[API_SERVER].pod.flag("etcd-prefix").unwrap_or("/registry").trim_matches('/');
        let prefix = format!("/{prefix}/").replace("//", "/");
        let (transfer, _) = local.connect(&local.member.client_url).await?;
        let meminfo = std::fs::read_to_string("/proc/meminfo").context("/proc/meminfo")?;
        let mut copy = DataCopy::new(max_bytes(&meminfo).context("/proc/meminfo lacks MemAvailable")?);
        let mut page = transfer.page(prefix.clone().into(), 0, PAGE_KEYS).await?;
        let revision = page.revision;
        loop {
            for pair in &page.kvs {
                let key = String::from_utf8_lossy(&pair.key);
                let Some(rest) = key.strip_prefix(prefix.as_str()) else { return Ok(copy) };
                copy.add(rest.split('/').next().unwrap_or_default(), &pair.key, &pair.value);
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(copy) };
            page = transfer.page([&last.key[..], b"\0"].concat().into(), revision, PAGE_KEYS).await?;
        }
    }

    /// `resource` is the first part of the key below the prefix.
    pub fn add(&mut self, resource: &str, key: &[u8], value: &[u8]) {
        // A part of a page would keep all of it in memory.
        let pair = || (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        let class = (resource.to_owned(), format_of(value).to_vec());
        if self.sample_bytes < MAX_SAMPLE_BYTES && !self.sample.contains_key(&class) {
            self.sample_bytes += value.len();
            self.sample.insert(class, pair());
        } else if resource != "events" {
            match (self.free_bytes.checked_sub(key.len() + value.len()), &mut self.objects) {
                (Some(rest), Some(objects)) => {
                    self.free_bytes = rest;
                    objects.push(pair());
                }
                _ => self.objects = None,
            }
        }
    }

    pub fn is_whole(&self) -> bool {
        self.objects.is_some()
    }

    pub fn into_pairs(self) -> Vec<(Bytes, Bytes)> {
        self.sample.into_values().chain(self.objects.into_iter().flatten()).collect()
    }
}

/// The size of the largest copy on which a rehearsal fits into the free memory.
fn max_bytes(meminfo: &str) -> Option<usize> {
    let kib = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?.split_whitespace().next()?;
    Some(kib.parse::<usize>().ok()?.saturating_mul(1024).saturating_sub(RESERVED_BYTES) / MEMORY_DIVISOR)
}

/// The start of a value that says how it is stored: the provider and key of its encryption, or its version and kind.
fn format_of(value: &[u8]) -> &[u8] {
    let length = match value {
        [b'k', b'8', b's', 0, 0x0a, type_length, ..] => 6 + usize::from(*type_length),
        // `k8s:enc:PROVIDER:VERSION:KEY:`
        [b'k', b'8', b's', b':', ..] => value.split_inclusive(|byte| *byte == b':').take(5).map(<[u8]>::len).sum(),
        _ => 1,
    };
    &value[..length.min(value.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_leaves_memory_for_the_kubelet() {
        let with_free_mib = |mib: usize| max_bytes(&format!("MemFree: 1 kB\nMemAvailable:  {} kB\n", mib << 10));
        assert_eq!([150, 1400].map(with_free_mib), [Some(0), Some(100 << 20)]);
    }

    #[test]
    fn values_are_grouped_by_their_key_or_their_kind() {
        assert_eq!(format_of(b"k8s:enc:aescbc:v1:key1:a:b"), b"k8s:enc:aescbc:v1:key1:");
        let secret = b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12rest";
        assert_eq!(format_of(secret), &secret[..18]);
        assert_eq!(format_of(b"{\"kind\":1}"), b"{");
        for length in 0..18 {
            assert!(format_of(&secret[..length]).len() <= length);
        }
    }
}
