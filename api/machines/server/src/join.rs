//! How a server without data becomes a member: by founding a cluster, or by joining one as a learner.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode};
use kelson_node::discovery::{JoinToken, pinned_authority};
use kelson_wire::kube::{Https, Kubeconfig};
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::VERSION;
use crate::data_dir::MemberRecord;
use crate::keys::{ClusterKeys, SERVER_CREDENTIAL, random_id};
use crate::member::peer_url;
use crate::options::{JoinTarget, ServerOptions};
use crate::protocol::{self, JOIN_PATH, JoinRequest, JoinResponse, Refused, SECRET_HEADER};
use crate::records::RETRY_INTERVAL;

/// Time for which a join is repeated while the cluster cannot change its members.
const PATIENCE: Duration = Duration::from_secs(60);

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
        is_joining: false,
        is_moving: false,
        is_routed: false,
        has_store: false,
        disabled: options.disabled.clone(),
    })
}

/// Writes the keys and the first member of a new cluster.
pub fn found(options: &ServerOptions) -> Result<MemberRecord> {
    options.data_dir.check_no_token()?;
    let record = new_record(options)?;
    let keys = ClusterKeys::generate(options.new_settings()?, SystemTime::now())?;
    options.data_dir.save_keys(&options.data_dir.add_imported_ca(keys)?)?;
    options.data_dir.save_member(&record)?;
    options.data_dir.delete_imported_ca();
    Ok(record)
}

/// Refuses a `--join` of another cluster on a server that is alone in its own, as after a first start without the flag.
/// A token cannot be attributed after a rotation of the CA.
pub fn check_target(options: &ServerOptions, keys: &ClusterKeys, members: usize) -> Result<()> {
    let Some(target) = options.join.as_ref().filter(|_| members == 1 && keys.ca_generation == 1) else { return Ok(()) };
    ensure!(
        target.token.ca_hash == keys.server_token()?.ca_hash,
        "this server has a cluster of its own, and the token is of another one: omit --join to keep it, or delete \
         store/ and member.json in {} to give it up",
        options.data_dir.path().display()
    );
    Ok(())
}

/// A server of the cluster, verified by the CA that the token pins.
pub struct Sponsor<'a> {
    https: Https,
    secret: &'a str,
}

impl<'a> Sponsor<'a> {
    pub async fn connect(target: &'a JoinTarget) -> Result<Sponsor<'a>> {
        let secret = server_secret(&target.token)?;
        let certificate_authority = pinned_authority(&target.url, &target.token).await?.into();
        let config = Kubeconfig { server: target.url.clone(), certificate_authority, ..Kubeconfig::default() };
        Ok(Sponsor { https: Https::new(&config).map_err(anyhow::Error::from_boxed)?, secret })
    }

    /// Adds this server as a learner, and writes the keys and its record. After an error neither the cluster nor the
    /// directory has anything of it; a learner that cannot be withdrawn is removed by the leader.
    pub async fn join(&self, options: &ServerOptions, stop: &CancellationToken) -> Result<MemberRecord> {
        options.data_dir.check_no_imported_ca()?;
        let (mut record, response) = while_unavailable(PATIENCE, stop, || self.add_learner(options)).await?;
        record.store_id = response.store_id;
        let saving = async {
            let keys = ClusterKeys::unseal(&STANDARD.decode(&response.sealed_keys)?, self.secret)?;
            options.check_node(&keys.settings).await?;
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

    /// Removes a member that has not got its vote.
    pub async fn withdraw(&self, id: u64) -> Result<()> {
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
    let is_unavailable = |refused: &Refused| refused.status == StatusCode::SERVICE_UNAVAILABLE;
    loop {
        match request().await {
            Err(error) if error.downcast_ref().is_some_and(is_unavailable) && Instant::now() < deadline => {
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
