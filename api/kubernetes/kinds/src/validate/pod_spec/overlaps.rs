//! Warnings about files of one volume that have the same path, or of which one lies below the other.

use std::collections::BTreeMap;

use kelson_tree::Value;

use crate::validate::error::quote;
use crate::validate::read::{child, list, text};
use crate::validate::warnings::Warnings;

/// Longest path that a kubelet can create, in bytes. Longer ones are not compared.
const MAX_PATH: usize = 4096;

/// The fields of `podCertificate` that name a file, and how warnings describe it.
const CERTIFICATE_FILES: [(&str, &str); 3] = [
    ("certificateChainPath", "PodCertificate chain"),
    ("keyPath", "PodCertificate key"),
    ("credentialBundlePath", "PodCertificate credential bundle"),
];

/// The files of one volume so far.
struct VolumeFiles<'a> {
    /// The start of each warning.
    title: String,
    /// How warnings show each file.
    shown: Vec<String>,
    /// Positions in `shown`, by path.
    by_path: BTreeMap<&'a str, Vec<usize>>,
}

impl<'a> VolumeFiles<'a> {
    fn new(volume: &Value, description: &str) -> VolumeFiles<'a> {
        let title = format!("volume {} ({description})", quote(text(volume, "name")));
        VolumeFiles { title, shown: Vec::new(), by_path: BTreeMap::new() }
    }

    /// Adds the file of an item. `source` is its origin in a projected volume, and otherwise empty.
    fn add(&mut self, item: &'a Value, source: &str, warnings: &mut Warnings) {
        self.add_path(text(item, "path"), source, warnings);
    }

    fn add_path(&mut self, path: &'a str, source: &str, warnings: &mut Warnings) {
        let path = path.trim_end_matches('/');
        if path.is_empty() || path.len() > MAX_PATH || warnings.is_full() {
            return;
        }
        let shown = if source.is_empty() { quote(path) } else { format!("{} ({source})", quote(path)) };
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        let above = ends.filter_map(|end| self.by_path.get(&path[..end]));
        let mut overlapping: Vec<usize> = above.flatten().copied().collect();
        let directory = format!("{path}/");
        let range = (std::ops::Bound::Included(directory.as_str()), std::ops::Bound::Unbounded);
        let by_path: &BTreeMap<&str, Vec<usize>> = &self.by_path;
        let below = by_path.range::<&str, _>(range).take_while(|(other, _)| other.starts_with(&directory));
        overlapping.extend(below.flat_map(|(_, positions)| positions));
        overlapping.sort_unstable();
        for at in overlapping {
            warnings.push(format!("{}: overlapping paths: {shown} with {}", self.title, self.shown[at]));
        }
        self.by_path.entry(path).or_default().push(self.shown.len());
        self.shown.push(shown);
    }
}

/// The description and the items of each source of files in a volume, or in a part of a projected one.
fn sources<'a>(parent: &'a Value, secret_name: &'a str) -> impl Iterator<Item = (String, &'a [Value])> {
    let kinds = [("configMap", "ConfigMap", "name"), ("secret", "Secret", secret_name), ("downwardAPI", "", "")];
    kinds.into_iter().filter_map(move |(field, kind, name)| {
        let source = parent.get(field)?;
        let items = source.get("items")?.as_array()?.as_slice();
        // Names are not validated here, so their length is bounded.
        let named = || format!("{kind} {}", quote(&format!("{:.253}", text(source, name))));
        Some((if kind.is_empty() { "DownwardAPI".to_owned() } else { named() }, items))
    })
}

pub(super) fn warn(volume: &Value, warnings: &mut Warnings) {
    for (description, items) in sources(volume, "secretName") {
        let mut files = VolumeFiles::new(volume, &description);
        items.iter().for_each(|item| files.add(item, "", warnings));
    }
    let parts = list(child(volume, "projected"), "sources");
    if parts.is_empty() {
        return;
    }
    let mut files = VolumeFiles::new(volume, "Projected");
    for part in parts {
        if part.as_object().is_some_and(kelson_tree::Map::is_empty) {
            warnings.push(format!("{} has no sources provided", files.title));
        }
        for (description, items) in sources(part, "name") {
            items.iter().for_each(|item| files.add(item, &description, warnings));
        }
        files.add(child(part, "serviceAccountToken"), "ServiceAccountToken", warnings);
        if let Some(bundle) = part.get("clusterTrustBundle") {
            let name = text(bundle, if bundle.get("name").is_some() { "name" } else { "signerName" });
            files.add(bundle, &format!("ClusterTrustBundle {}", quote(&format!("{name:.571}"))), warnings);
        }
        for (field, source) in CERTIFICATE_FILES {
            files.add_path(text(child(part, "podCertificate"), field), source, warnings);
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn the_files_of_certificates_and_trust_bundles_are_compared() {
        let sources = json!([
            {"clusterTrustBundle": {"signerName": "example.com/a", "path": "tls"}},
            {"podCertificate": {"keyPath": "tls/key", "certificateChainPath": "chain"}},
        ]);
        let mut warnings = Warnings::default();
        warn(&json!({"name": "v", "projected": {"sources": sources}}), &mut warnings);

        let files = r#""tls/key" (PodCertificate key) with "tls" (ClusterTrustBundle "example.com/a")"#;
        assert_eq!(warnings.0, [format!(r#"volume "v" (Projected): overlapping paths: {files}"#)]);
    }
}
