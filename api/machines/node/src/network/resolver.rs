//! The name servers that the kubelet gives to CoreDNS and to pods in the machine's network.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::files::NodeLayout;

/// In the order of preference. The stubs of systemd-resolved and NetworkManager are in `/etc/resolv.conf`, and listen
/// on loopback addresses, which pods cannot reach.
const MACHINE_FILES: [&str; 3] =
    ["/run/systemd/resolve/resolv.conf", "/etc/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf"];
const SUBSTITUTE: &str = "resolv.conf";

/// The kubelet's `resolvConf` on the machine with `address`.
///
/// # Errors
/// The machine has no name server, and the substitute cannot be written.
pub fn resolver_file(layout: &NodeLayout, address: IpAddr) -> Result<PathBuf> {
    choose(&MACHINE_FILES.map(Path::new), layout, address)
}

fn choose(files: &[&Path], layout: &NodeLayout, address: IpAddr) -> Result<PathBuf> {
    if let Some(file) = files.iter().find(|file| name_servers(file).iter().any(|server| !server.is_loopback())) {
        return Ok(file.into());
    }
    tracing::warn!(
        "pods may resolve only names of the cluster: this machine has no name server that they reach; \
         add one to /etc/resolv.conf, or set resolvConf in --kubelet-config, and restart the node and CoreDNS"
    );

    // Pods in the machine's network reach a loopback address.
    if let Some(file) = files.iter().find(|file| !name_servers(file).is_empty()) {
        return Ok(file.into());
    }

    // CoreDNS does not start without a name server. The C library asks its own machine in this case, too.
    layout.write(SUBSTITUTE, &format!("nameserver {address}\n"))?;
    Ok(layout.config(SUBSTITUTE))
}

/// An unreadable file has none.
fn name_servers(file: &Path) -> Vec<IpAddr> {
    let text = std::fs::read(file).unwrap_or_default();
    let server = |line: &str| {
        let value = line.trim_start().strip_prefix("nameserver")?.split_whitespace().next()?;
        // A link-local address has a zone.
        value.split('%').next()?.parse().ok()
    };
    String::from_utf8_lossy(&text).lines().filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_get_a_name_server_that_they_reach_and_never_none() {
        let folder = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: folder.path().into() };
        std::fs::create_dir(layout.config("")).unwrap();
        let chosen = |first: &str, second: &str| {
            layout.write("first", first).unwrap();
            layout.write("second", second).unwrap();
            let files = ["missing", "first", "second"].map(|name| layout.config(name));
            let file = choose(&files.each_ref().map(PathBuf::as_path), &layout, [192, 0, 2, 1].into());
            std::fs::read_to_string(file.unwrap()).unwrap()
        };

        let stub = "nameserver 127.0.0.53\nnameserver ::1\n";
        let real = "search example.test\nnameserver\t192.0.2.53 # the router\n";
        let link_local = "nameserver fe80::1%eth0";
        assert_eq!(chosen(stub, real), real);
        assert_eq!(chosen(link_local, real), link_local);
        assert_eq!(chosen("", stub), stub);
        assert_eq!(chosen("", "# nameserver 192.0.2.53\nnameserver\n"), "nameserver 192.0.2.1\n");
    }
}
