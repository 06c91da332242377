//! The name and the address that a server keeps from one start to the next, where no flag gives others.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use kelson_node::addresses::IpFamily;
use tokio::time::{Instant, sleep};

use crate::data_dir::DataDir;

/// Time for which the recorded address may come late, as from DHCP, although another link has a default route.
const PATIENCE: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// What a server has recorded about itself.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RecordedIdentity {
    /// `None` before the first start, and after a restore.
    pub name: Option<String>,
    /// Also `None` for a loopback address.
    pub address: Option<IpAddr>,
    /// Those of its cluster, the primary one first; empty before the first start.
    pub families: Vec<IpFamily>,
}

impl RecordedIdentity {
    /// Reads the record. One that is unreadable counts as none; the start reports why.
    pub fn of(dir: &DataDir) -> RecordedIdentity {
        let Ok(Some(record)) = dir.member() else { return RecordedIdentity::default() };
        let name = Some(record.name.clone()).filter(|name| !name.is_empty());
        // A loopback address is left from a start without a network.
        let address = record.peer_address().map(|peer| peer.ip()).filter(|ip| !ip.is_loopback());
        let families = dir.keys().map(|keys| keys.settings.families()).unwrap_or_default();
        RecordedIdentity { name, address, families }
    }
}

/// Waits until the machine has the `recorded` address, and returns it. `None` if there is none, or if the machine has
/// moved: it stays without that address while `has_default_route`. The log names `flag` as the remedy.
pub async fn wait_for_address(
    recorded: Option<IpAddr>,
    flag: &str,
    has_default_route: impl Fn() -> bool,
) -> Option<IpAddr> {
    let address = recorded?;
    let is_local = || UdpSocket::bind((address, 0)).is_ok();
    wait_for(address, flag, PATIENCE, is_local, has_default_route).await
}

async fn wait_for(
    address: IpAddr,
    flag: &str,
    patience: Duration,
    is_local: impl Fn() -> bool,
    has_route: impl Fn() -> bool,
) -> Option<IpAddr> {
    let mut give_up_at = Instant::now() + patience;
    let mut report_at = Instant::now();

    while !is_local() {
        let now = Instant::now();
        if !has_route() {
            give_up_at = now + patience;
        } else if now >= give_up_at {
            tracing::warn!("this machine no longer has {address}, and takes the address of the default route");
            return None;
        }

        if now >= report_at {
            tracing::warn!("waiting for this machine's address {address}; if it has changed, set {flag}");
            report_at = now + REPORT_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::MemberRecord;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    /// The result on a machine that has the address at the second look.
    async fn boot(patience: Duration, has_route: bool) -> Option<IpAddr> {
        let has_looked = std::cell::Cell::new(false);
        wait_for(ADDRESS, "--flag", patience, || has_looked.replace(true), || has_route).await
    }

    #[tokio::test]
    async fn a_server_waits_for_its_address_and_moves_only_with_a_network() {
        assert_eq!(boot(Duration::ZERO, false).await, Some(ADDRESS), "DHCP is late");
        assert_eq!(boot(Duration::from_secs(3600), true).await, Some(ADDRESS), "another link comes first");
        assert_eq!(boot(Duration::ZERO, true).await, None, "the machine has moved");
    }

    #[test]
    fn a_loopback_address_and_the_empty_name_of_a_restore_are_not_kept() {
        let folder = tempfile::tempdir().unwrap();
        let dir = DataDir::new(folder.path());
        let recorded = |name: &str, url: &str| {
            dir.save_member(&MemberRecord { name: name.into(), peer_url: url.into(), ..Default::default() }).unwrap();
            let identity = RecordedIdentity::of(&dir);
            (identity.name, identity.address)
        };

        assert_eq!(recorded("a", "https://192.0.2.1:2380"), (Some("a".into()), Some(ADDRESS)));
        assert_eq!(recorded("a", "https://127.0.0.1:2380"), (Some("a".into()), None));
        assert_eq!(recorded("", ""), (None, None));
    }
}
