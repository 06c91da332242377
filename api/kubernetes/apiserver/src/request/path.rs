//! The path of a request, taken apart as by the `RequestInfoFactory` of kube-apiserver.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// A path without escapes. It is decoded before it is split, as the servers of aggregated APIs do.
pub struct DecodedPath<'a> {
    /// Begins with at most one slash.
    pub text: Cow<'a, str>,
    /// Whether one of its slashes was escaped.
    pub has_escaped_slash: bool,
}

impl DecodedPath<'_> {
    pub fn new(raw: &str) -> DecodedPath<'_> {
        let mut text = if raw.contains('%') { percent_decode_str(raw).decode_utf8_lossy() } else { Cow::Borrowed(raw) };
        let has_escaped_slash = text.len() != raw.len() && text.matches('/').count() != raw.matches('/').count();
        if text.starts_with("//") {
            text = format!("/{}", text.trim_start_matches('/')).into();
        }
        DecodedPath { text, has_escaped_slash }
    }
}

/// The parts of a path below a version of an API group. Absent parts are empty.
#[derive(Clone, Copy, Debug)]
pub struct ResourcePath<'a> {
    pub group: &'a str,
    pub version: &'a str,
    /// `watch` or `proxy` in the old form of paths, which has the verb after the version.
    pub verb: Option<&'static str>,
    /// For a namespace itself, its name.
    pub namespace: &'a str,
    /// Whether the resource follows `namespaces/<name>`.
    pub is_in_namespace: bool,
    pub resource: &'a str,
    pub name: &'a str,
    pub subresource: &'a str,
    /// What follows these parts, with its slashes.
    pub rest: &'a str,
    /// Whether one of the parts is an empty segment.
    pub has_gap: bool,
}

impl<'a> ResourcePath<'a> {
    /// `None` for a path that is no resource. `is_served` says whether group, version and plural name are a resource,
    /// which takes precedence over a verb of that name.
    pub fn parse(path: &'a str, is_served: impl Fn(&str, &str, &str) -> bool) -> Option<ResourcePath<'a>> {
        // The path of a subresource has 8 segments.
        let mut segments = Vec::with_capacity(8);
        segments.extend(path.strip_prefix('/')?.trim_end_matches('/').split('/'));
        let (group, version, parts) = match segments.as_slice() {
            ["api", version, parts @ ..] if !parts.is_empty() => ("", *version, parts),
            ["apis", group, version, parts @ ..] if !parts.is_empty() => (*group, *version, parts),
            _ => return None,
        };
        let is_verb = |verb: &&str| parts.len() > 1 && parts[0] == *verb && !is_served(group, version, verb);
        let verb = ["watch", "proxy"].into_iter().find(is_verb);
        let parts = &parts[usize::from(verb.is_some())..];
        let (namespace, is_in_namespace, parts) = match parts {
            ["namespaces", name] | ["namespaces", name, "status" | "finalize", ..] => (*name, false, parts),
            ["namespaces", name, parts @ ..] => (*name, true, parts),
            _ => ("", false, parts),
        };
        let (known, unknown) = parts.split_at(parts.len().min(if verb == Some("proxy") { 2 } else { 3 }));
        let used = &segments[..segments.len() - unknown.len()];
        let at = |position: usize| known.get(position).copied().unwrap_or("");
        Some(ResourcePath {
            group,
            version,
            verb,
            namespace,
            is_in_namespace,
            resource: at(0),
            name: at(1),
            subresource: at(2),
            rest: &path[used.iter().map(|segment| 1 + segment.len()).sum::<usize>()..],
            has_gap: used.contains(&""),
        })
    }
}

/// Whether a segment refers to a directory instead of naming something.
pub fn is_dots(segment: &str) -> bool {
    matches!(segment, "." | "..")
}

/// A path without empty segments, `.` and `..`. A slash at its end stays, and so does an empty path.
pub fn clean(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(kept.pop()),
            segment => kept.push(segment),
        }
    }
    if path.ends_with('/') || (kept.is_empty() && !path.is_empty()) {
        kept.push("");
    }
    kept.into_iter().flat_map(|segment| ["/", segment]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cleaned_path_stays_below_its_root() {
        for (path, cleaned) in [("", ""), ("/", "/"), ("/..", "/"), ("//a/./b/", "/a/b/"), ("/a/../../b", "/b")] {
            assert_eq!(clean(path), cleaned, "{path}");
        }
    }
}
