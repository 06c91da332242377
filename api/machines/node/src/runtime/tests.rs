//! What needs no runtime. `make runtimes` tests the rest.

use super::cri::RuntimeEndpoint;
use super::external::{NETWORK_NAME, choose, keep_images, other_network};
use crate::files::NodeLayout;

fn endpoint(text: &str) -> Option<RuntimeEndpoint> {
    text.parse().ok()
}

#[test]
fn an_endpoint_is_a_unix_socket() {
    for text in ["/run/a.sock", "unix:///run/a.sock"] {
        assert_eq!(endpoint(text).unwrap().to_string(), "unix:///run/a.sock");
    }
    for text in ["", "a.sock", "unix://run/a.sock", "tcp://127.0.0.1:1", "/a#b", "/a\n", &"/a".repeat(54)] {
        assert_eq!(endpoint(text), None, "{text}");
    }
}

#[test]
fn a_node_keeps_its_runtime() {
    let folder = tempfile::tempdir().unwrap();
    let layout = NodeLayout { folder: folder.path().into() };
    std::fs::create_dir(layout.config("")).unwrap();
    assert_eq!(choose(&layout, endpoint("/a")).unwrap(), endpoint("/a"));

    layout.write("containerd.toml", "").unwrap();
    assert_eq!(choose(&layout, None).unwrap(), None);
    assert!(choose(&layout, endpoint("/a")).unwrap_err().to_string().contains("its own containerd"));

    std::fs::remove_file(layout.config("containerd.toml")).unwrap();
    std::fs::write(layout.runtime_record(), "unix:///a").unwrap();
    assert_eq!(choose(&layout, None).unwrap(), endpoint("/a"));
    assert_eq!(choose(&layout, endpoint("/a")).unwrap(), endpoint("/a"));
    assert!(choose(&layout, endpoint("/b")).unwrap_err().to_string().contains("kelson node leave"));
}

#[test]
fn only_files_that_a_runtime_reads_are_other_networks() {
    let folder = tempfile::tempdir().unwrap();
    for (name, expected) in [
        (NETWORK_NAME, None),
        ("10-crio-bridge.conflist.disabled", None),
        ("87-podman.conflist", Some("87-podman.conflist")),
        ("05-other.conf", Some("05-other.conf")),
    ] {
        std::fs::write(folder.path().join(name), "").unwrap();
        assert_eq!(other_network(folder.path()).as_deref(), expected);
    }
}

#[test]
fn images_are_kept_unless_the_user_has_configured_their_collection() {
    for (field, flag, is_kept) in [
        ("maxPods", "v=2", true),
        ("imageMaximumGCAge", "v=2", false),
        ("imageGCHighThresholdPercent", "v=2", false),
        ("maxPods", "image-gc-high-threshold=70", false),
    ] {
        let mut config = serde_json::Map::new();
        config.insert(field.into(), 1.into());
        keep_images(&mut config, &[flag.into()]);
        assert_eq!(config.contains_key("imageMinimumGCAge"), is_kept, "{field} {flag}");
    }
}
