//! Repairs the certificates of a stopped server. It needs no other server, and makes no new CA key.
//!
//! The store is only read. The next start that has a quorum repairs the CAs there.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kelson_common::failpoint;
use kelson_engine::{KeyRange, RangeRequest};
use kelson_raft::Node;
use kelson_wire::kube::Kubeconfig;

use crate::credentials::{Reuse, StoredCredentials, StoredSpec};
use crate::data_dir::{DataDir, MemberRecord};
use crate::join::server_secret;
use crate::keys::{ClusterKeys, CustomCa, check_clock};
use crate::preshared_token::parse_server_token;
use crate::{member, records, reserve};

/// The defaults of the flags. The next start replaces what differs from its own.
const DEFAULT_URL: &str = "https://127.0.0.1:6443";
const DEFAULT_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// What a repair has done beside writing the server's certificates.
#[derive(Debug)]
#[non_exhaustive]
pub struct Repaired {
    /// Whether the certificates of the CAs were signed again. The tokens for joining change with them.
    pub has_renewed_cas: bool,
}

/// Makes `keys.json`, `pki/`, the token file and the administrator's kubeconfig of a stopped server valid.
///
/// # Errors
/// If the server runs, the clock was never set, or neither `keys.json` nor the token is left.
pub async fn repair_certificates(dir: &DataDir) -> Result<Repaired> {
    repair_certificates_with(dir, None).await
}

/// [`repair_certificates`] with the replacement for a custom CA that has expired.
///
/// # Errors
/// As above, or if the replacement is missing or not needed.
pub async fn repair_certificates_with(dir: &DataDir, custom: Option<CustomCa>) -> Result<Repaired> {
    let record = dir.member()?;
    let record =
        record.with_context(|| format!("{} has no member of a cluster (see --data-dir)", dir.path().display()))?;
    let _lock = dir.lock()?;
    let now = SystemTime::now();
    check_clock(now)?;
    reserve::release_if_full(dir);

    let found = find_keys(dir, &record).await?;
    let custom = custom.map(|custom| custom.0);
    let repaired = found.repaired(now, custom.as_ref())?;
    let has_renewed_cas = repaired.is_some();
    let keys = repaired.unwrap_or(found);
    ensure!(
        custom.is_none_or(|custom| keys.has_ca(&custom)),
        "no CA of yours has expired: omit --ca-cert here, and pass it to `kelson server rotate ca` on a running server"
    );

    let earlier = Kubeconfig::load(&dir.admin_kubeconfig()).ok();
    let spec = StoredSpec {
        url: earlier.map_or_else(|| DEFAULT_URL.into(), |config| config.server),
        address: record.peer_address().map_or([127, 0, 0, 1].into(), |peer| peer.ip()),
        life: DEFAULT_LIFETIME,
    };
    failpoint::check("certificate-repair/write-keys")?;
    dir.save_keys(&keys)?;
    failpoint::check("certificate-repair/write-certificates")?;
    StoredCredentials::update(dir, &keys, &spec, Reuse::Fresh, now)?;
    Ok(Repaired { has_renewed_cas })
}

/// The newer one of the two copies. That of the store has priority, because its encryption detects any damage.
async fn find_keys(dir: &DataDir, record: &MemberRecord) -> Result<ClusterKeys> {
    let copy = dir.keys().ok();
    let sealed = read_sealed(dir, record).await;
    let sealed = sealed.inspect_err(|error| tracing::warn!("the store cannot be read: {error:#}")).ok().flatten();

    let stored = sealed.and_then(|sealed| {
        let with_copy = copy.as_ref().and_then(|copy| copy.unseal_next(&sealed).ok());
        with_copy.or_else(|| unseal_with_token(dir, &sealed))
    });

    let newest = copy.into_iter().chain(stored).max_by_key(|keys| keys.generation);
    newest.with_context(|| {
        format!(
            "the cluster's keys cannot be read: write the output of `kelson server token` to {}, or copy keys.json \
             from another server",
            dir.token().display()
        )
    })
}

fn unseal_with_token(dir: &DataDir, sealed: &[u8]) -> Option<ClusterKeys> {
    let token = parse_server_token(&std::fs::read_to_string(dir.token()).ok()?).ok()?;
    ClusterKeys::unseal(sealed, server_secret(&token).ok()?).ok()
}

/// Reads the keys as this member has applied them, without a quorum.
async fn read_sealed(dir: &DataDir, record: &MemberRecord) -> Result<Option<Bytes>> {
    if !record.has_store {
        return Ok(None);
    }
    dir.check_store(record)?;

    let node = Node::open(member::config(dir, record)).await?;
    let read = async {
        // The only member applies the end of its log by itself.
        if node.members().len() == 1 {
            node.joined().await?;
        }
        let request = RangeRequest::whole(KeyRange { start: records::KEYS, end: Bytes::new() }, 0);
        let (_, response) = node.reader().range(&request)?;
        anyhow::Ok(response.kvs.into_iter().next().map(|found| found.value))
    };
    let sealed = read.await;

    node.shutdown().await?;
    sealed
}
