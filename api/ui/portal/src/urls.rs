//! Addresses of the pages of a region's clusters.

use percent_encoding::percent_decode_str;

use crate::api::escape;

/// Begins the addresses of a cluster's own pages.
pub fn cluster_url(group: &str, name: &str) -> String {
    format!("/cluster/{}/{}", escape(group), escape(name))
}

/// Address of the page with a cluster's pools and costs.
pub fn managed_url(group: &str, name: &str) -> String {
    format!("/managed/{}/{}", escape(group), escape(name))
}

/// Group and name of the cluster whose pages begin with `base`.
pub fn names_of(base: &str) -> Option<(String, String)> {
    let (group, name) = base.strip_prefix("/cluster/")?.split_once('/')?;
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Some((decode(group), decode(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_clusters_are_read_back() {
        assert_eq!(names_of(&cluster_url("team a", "x/y")), Some(("team a".into(), "x/y".into())));
        assert_eq!(names_of(""), None);
    }
}
