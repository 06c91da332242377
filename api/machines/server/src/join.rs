//! How a server without data becomes a member: by founding a cluster, or by joining one as a learner.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode};
use kelson_common::failpoint;
use kelson_kube::{KubernetesVersion, VersionError};
use kelson_node::discovery::{JoinToken, pinned_authority};
use kelson_raft::{Change, Node};
use kelson_wire::kube::{Https, Kubeconfig};
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::credentials::Credentials;
use crate::data_dir::MemberRecord;
use crate::keys::{ClusterKeys, SERVER_CREDENTIAL, random_id};
use crate::kubernetes_version::{SERVED_PATH, VersionOptions, fetch_version};
use crate::member::{change_members, peer_url};
use crate::options::{JoinTarget, ServerOptions};
use crate::preshared_token::fetch_ca_hash;
use crate::protocol::{self, JOIN_PATH, JoinRequest, JoinResponse, KUBERNETES_PATH, SECRET_HEADER, is_refused};
use crate::records::RETRY_INTERVAL;
use crate::{VERSION, preflight};

/// Time for which a join is repeated while the cluster cannot change its members.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time in which a join is withdrawn while the store still runs.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest delay of a start by the server in `--join`.
const TARGET_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The secret in a token for servers.
pub fn server_secret(token: &JoinToken) -> Result<&str> {
    let secret = token.credential.strip_prefix(SERVER_CREDENTIAL);
    secret.context("this token is for workers; `kelson server token` prints the one for servers")
}

fn new_record(options: &ServerOptions) -> Result<MemberRecord> {
    Ok(MemberRecord {
        id: random_id()?,
        store_id: random_id()?,
        name: options.name.clone(),
        peer_url: peer_url(options.peer_address()),
        disabled: options.disabled.clone(),
        ..MemberRecord::default()
    })
}

/// Writes the keys and the first member of a new cluster.
pub async fn found(options: &ServerOptions, version: &VersionOptions) -> Result<MemberRecord> {
    options.data_dir.check_no_token()?;
    let record = new_record(options)?;
    let keys = ClusterKeys::generate(options.new_settings()?, SystemTime::now())?;
    let keys = options.data_dir.add_imported_ca(version.founding.apply(keys).await?)?;
    let first_version = version.wanted.unwrap_or(KubernetesVersion::NEWEST);
    preflight::check_server(options, &version.features, &keys, first_version).await?;

    failpoint::check("founding/save-keys")?;
    options.data_dir.save_keys(&keys)?;
    failpoint::check("founding/save-member")?;
    options.data_dir.save_member(&record)?;
    failpoint::check("founding/delete-imported-ca")?;
    options.data_dir.delete_imported_ca();
    Ok(record)
}

/// The version of the cluster that `--join` names.
async fn target_version(options: &ServerOptions, keys: &ClusterKeys) -> Result<KubernetesVersion> {
    let target = options.join.as_ref().context("--join is missing")?;
    let server = Credentials::in_memory(Arc::new(keys.clone()), options)?.connect(&target.url)?;
    match fetch_version(&server, KUBERNETES_PATH).await {
        // The server is of an earlier release, or has no quorum.
        Err(error) if !error.is::<VersionError>() => fetch_version(&server, SERVED_PATH).await,
        recorded => recorded,
    }
}

async fn check_join(
    options: &ServerOptions,
    version: &VersionOptions,
    keys: &ClusterKeys,
    present: KubernetesVersion,
) -> Result<()> {
    version.check_join(present)?;
    version.founding.check(keys)?;
    preflight::check_server(options, &version.features, keys, present).await
}

/// Checks a server again whose join was interrupted, because its flags may have changed. The leader promotes it as
/// soon as its store runs.
pub async fn check_resumed(options: &ServerOptions, version: &VersionOptions) -> Result<()> {
    let keys = options.data_dir.keys()?;
    match target_version(options, &keys).await {
        Ok(present) => check_join(options, version, &keys, present).await,
        // The other server may be waiting for the vote of this one. If the start fails, the vote is returned.
        Err(_) => Ok(()),
    }
}

/// Removes a member that has not got its vote. Succeeds also if the cluster has no such member.
pub async fn withdraw(options: &ServerOptions, id: u64) -> Result<()> {
    let target = options.join.as_ref().context("--join is missing")?;
    Sponsor::connect(target).await?.withdraw(id).await
}

/// Takes a server that has never served out of its cluster. Its store must still run: the leader can promote it at any
/// moment, and its removal then needs its vote.
pub async fn leave(options: &ServerOptions, node: &Node) {
    let id = node.status().member_id;
    // A cluster that has waited for this vote needs an election first.
    let deadline = Instant::now() + WITHDRAW_TIMEOUT;
    while node.status().term > 0 && node.confirm_leader().await.is_err() && Instant::now() < deadline {
        sleep(RETRY_INTERVAL).await;
    }

    if matches!(timeout(WITHDRAW_TIMEOUT, withdraw(options, id)).await, Ok(Ok(()))) {
        return;
    }
    node.hand_over().await;
    // A removed member may stop before it has the response.
    if let Err(error) = change_members(node, &Change::Remove { id }).await {
        tracing::debug!(%error, "this server may still have its vote");
    }
}

/// Refuses a `--join` of another cluster on a server that is alone in its own, as after a first start without the flag.
/// A token cannot be attributed after a rotation of the CA.
pub async fn check_target(options: &ServerOptions, keys: &ClusterKeys, members: usize) -> Result<()> {
    let Some(target) = options.join.as_ref().filter(|_| members == 1 && keys.ca_generation == 1) else { return Ok(()) };
    // Only the other server can attribute a pre-shared token, and it may be gone.
    let Ok(Ok(token)) = timeout(TARGET_CHECK_TIMEOUT, pinned_token(target)).await else { return Ok(()) };
    ensure!(
        token.ca_hash == keys.server_token()?.ca_hash,
        "this server has a cluster of its own, and the token is of another one: omit --join to keep it, or delete \
         store/ and member.json in {} to give it up",
        options.data_dir.path().display()
    );
    Ok(())
}

/// The token of `target` with the hash of its CA, which a pre-shared token lacks.
async fn pinned_token(target: &JoinTarget) -> Result<JoinToken> {
    let mut token = target.token.clone();
    if token.ca_hash.is_empty() {
        token.ca_hash = fetch_ca_hash(&target.url, server_secret(&target.token)?).await?;
    }
    Ok(token)
}

/// A server of the cluster, verified by the CA that the token pins.
pub struct Sponsor<'a> {
    https: Https,
    secret: &'a str,
}

impl<'a> Sponsor<'a> {
    pub async fn connect(target: &'a JoinTarget) -> Result<Sponsor<'a>> {
        let secret = server_secret(&target.token)?;
        let certificate_authority = pinned_authority(&target.url, &pinned_token(target).await?).await?.into();
        let config = Kubeconfig { server: target.url.clone(), certificate_authority, ..Kubeconfig::default() };
        Ok(Sponsor { https: Https::new(&config).map_err(anyhow::Error::from_boxed)?, secret })
    }

    /// Adds this server as a learner, and writes the keys and its record. After an error neither the cluster nor the
    /// directory has anything of it; a learner that cannot be withdrawn is removed by the leader.
    pub async fn join(
        &self,
        options: &ServerOptions,
        version: &VersionOptions,
        stop: &CancellationToken,
    ) -> Result<MemberRecord> {
        options.data_dir.check_no_imported_ca()?;
        let checked = match self.call(Method::GET, JOIN_PATH, Vec::new()).await {
            // Earlier releases hand out the keys only to a learner. It gets no vote before its store runs.
            Err(error) if is_refused(&error, StatusCode::NOT_FOUND) => None,
            preview => Some(self.unseal(&preview?)?),
        };
        if let Some(keys) = &checked {
            check_join(options, version, keys, target_version(options, keys).await?).await?;
        }

        failpoint::check("join/add-learner")?;
        let (mut record, response) = while_unavailable(PATIENCE, stop, || self.add_learner(options)).await?;
        record.store_id = response.store_id;
        let saving = async {
            let keys = self.unseal(&response)?;
            if checked.as_ref() != Some(&keys) {
                check_join(options, version, &keys, target_version(options, &keys).await?).await?;
            }
            failpoint::check("join/save-member")?;
            options.data_dir.save_keys(&keys)?;
            options.data_dir.save_member(&record)
        };
        if let Err(error) = saving.await {
            let _ = self.withdraw(record.id).await;
            options.data_dir.forget_cluster()?;
            return Err(error);
        }
        Ok(record)
    }

    fn unseal(&self, response: &JoinResponse) -> Result<ClusterKeys> {
        ClusterKeys::unseal(&STANDARD.decode(&response.sealed_keys)?, self.secret)
    }

    /// Each attempt has a new ID. The sponsor removes the learner of an earlier one whose outcome was unknown.
    async fn add_learner(&self, options: &ServerOptions) -> Result<(MemberRecord, JoinResponse)> {
        let record = MemberRecord { is_joining: true, ..new_record(options)? };
        let request = JoinRequest {
            id: record.id,
            name: record.name.clone(),
            peer_address: options.peer_address(),
            version: VERSION.into(),
            settings: options.named_settings(),
        };
        Ok((record, self.call(Method::POST, JOIN_PATH, serde_json::to_vec(&request)?).await?))
    }

    async fn withdraw(&self, id: u64) -> Result<()> {
        self.call::<IgnoredAny>(Method::DELETE, &format!("{JOIN_PATH}/{id:x}"), Vec::new()).await.map(drop)
    }

    async fn call<T: DeserializeOwned>(&self, method: Method, path: &str, body: Vec<u8>) -> Result<T> {
        let mut secret = HeaderValue::from_str(self.secret)?;
        secret.set_sensitive(true);
        let request = Request::builder().method(method).uri(path).header(SECRET_HEADER, secret);
        protocol::call(&self.https, request.body(Bytes::from(body))?).await
    }
}

/// Repeats a request that is refused with 503, as during an election or the join of another server. Returns the last
/// refusal after `patience` or `stop`.
async fn while_unavailable<T, F: Future<Output = Result<T>>>(
    patience: Duration,
    stop: &CancellationToken,
    mut request: impl FnMut() -> F,
) -> Result<T> {
    let deadline = Instant::now() + patience;
    loop {
        match request().await {
            Err(error) if is_refused(&error, StatusCode::SERVICE_UNAVAILABLE) && Instant::now() < deadline => {
                tracing::info!("the join is tried again: {error}");
                if stop.run_until_cancelled(sleep(RETRY_INTERVAL)).await.is_none() {
                    return Err(error);
                }
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Refused;

    /// The result of a join whose first attempt is refused with `status`, and the number of attempts.
    async fn refused_once(status: u16, patience: Duration, stop: &CancellationToken) -> (Result<(), String>, u32) {
        let status = StatusCode::from_u16(status).unwrap();
        let mut attempts = 0;
        let request = || {
            attempts += 1;
            std::future::ready(if attempts == 1 {
                Err(Refused { status, message: "why".into() }.into())
            } else {
                Ok(())
            })
        };
        let result = while_unavailable(patience, stop, request).await;
        (result.map_err(|error| error.to_string()), attempts)
    }

    #[tokio::test]
    async fn a_join_is_repeated_only_while_the_cluster_is_unavailable_and_not_for_ever() {
        let stop = CancellationToken::new();
        let refused = (Err("why".to_owned()), 1);
        assert_eq!(refused_once(503, PATIENCE, &stop).await, (Ok(()), 2));
        assert_eq!(refused_once(503, Duration::ZERO, &stop).await, refused);
        assert_eq!(refused_once(409, PATIENCE, &stop).await, refused);
        assert_eq!(refused_once(401, PATIENCE, &stop).await, refused);
        stop.cancel();
        assert_eq!(refused_once(503, PATIENCE, &stop).await, refused);
    }
}
