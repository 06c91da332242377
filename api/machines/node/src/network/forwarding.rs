//! Enables IPv6 forwarding, and keeps the machine's own routes.

use std::path::Path;

use anyhow::{Context, Result};

use super::addresses::OWN_LINKS;

/// Has a folder of settings for each link.
pub const IPV6_SETTINGS: &str = "/proc/sys/net/ipv6/conf";

/// With forwarding, the kernel deletes the default routes from router advertisements and ignores further ones, except
/// on links with `accept_ra` 2. So exactly the links that accept them now get that value first. The default for new
/// links stays, or a pod could announce itself as the node's router.
pub fn enable_ipv6(settings: &Path) -> Result<()> {
    let has = |file: &Path, value: &str| std::fs::read_to_string(file).is_ok_and(|text| text.trim() == value);
    let write = |file: &Path, value: &str| {
        std::fs::write(file, value).with_context(|| format!("cannot write {}", file.display()))
    };
    let forwarding = settings.join("all/forwarding");
    if has(&forwarding, "1") {
        return Ok(());
    }

    for link in std::fs::read_dir(settings).context("the kernel has no IPv6: boot without ipv6.disable=1")?.flatten() {
        let name = link.file_name().to_string_lossy().into_owned();
        let is_excepted = ["all", "default", "lo"].contains(&name.as_str()) || name.starts_with(OWN_LINKS);
        let accepts = link.path().join("accept_ra");
        if !is_excepted && has(&accepts, "1") && has(&link.path().join("forwarding"), "0") {
            write(&accepts, "2")?;
        }
    }
    write(&forwarding, "1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_that_accept_router_advertisements_keep_them() {
        let settings = tempfile::tempdir().unwrap();
        let file = |link: &str, name: &str| settings.path().join(link).join(name);
        let links = [
            ("all", "0", "1", "1"),
            ("default", "0", "1", "1"),
            ("kelson0", "0", "1", "1"),
            ("uplink", "0", "1", "2"),
            ("static", "0", "0", "0"),
            ("routing", "1", "1", "1"),
        ];
        for (link, forwarding, accepts, _) in links {
            std::fs::create_dir(settings.path().join(link)).unwrap();
            std::fs::write(file(link, "forwarding"), forwarding).unwrap();
            std::fs::write(file(link, "accept_ra"), accepts).unwrap();
        }

        enable_ipv6(settings.path()).unwrap();
        assert_eq!(std::fs::read_to_string(file("all", "forwarding")).unwrap(), "1");
        for (link, _, _, expected) in links {
            assert_eq!(std::fs::read_to_string(file(link, "accept_ra")).unwrap(), expected, "{link}");
        }
    }
}
