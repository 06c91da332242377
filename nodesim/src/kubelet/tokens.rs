//! Tokens of service accounts on the volumes of containers that run commands.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kelson_objects::authentication::TokenRequest;
use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::Gvr;
use parking_lot::Mutex;
use serde_json::json;

use crate::driver::shared::SimulatorState;
use crate::pod::environment::{ProgramEnvironment, TokenWanted};

/// Longest wait for a token. The file is missing without one.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Age at which a kubelet replaces any token.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);

/// Issued tokens by pod UID. As on a real node, a token is replaced when 80 % of its life have passed.
#[derive(Default)]
pub(super) struct Tokens(Mutex<HashMap<(Arc<str>, TokenWanted), Issued>>);

struct Issued {
    content: Vec<u8>,
    at: Instant,
    wall: SystemTime,
}

impl Issued {
    /// Either clock ends a token: the monotonic one stops while a laptop sleeps, and the wall clock can be set back.
    fn is_fresh(&self, wanted: &TokenWanted) -> bool {
        let life = Duration::from_secs(u64::try_from(wanted.expiration_seconds).unwrap_or(0));
        let age = self.at.elapsed().max(clock::now().duration_since(self.wall).unwrap_or(Duration::MAX));
        age < (life / 5 * 4).min(MAX_AGE)
    }
}

impl Tokens {
    /// Forgets the tokens of pods that are gone.
    pub fn retain(&self, is_running: impl Fn(&Arc<str>) -> bool) {
        self.0.lock().retain(|(uid, _), _| is_running(uid));
    }

    /// Returns the tokens on the volumes of a container. Requests those that are missing.
    pub async fn get(
        &self,
        shared: &SimulatorState,
        uid: &Arc<str>,
        container: &ProgramEnvironment,
    ) -> HashMap<TokenWanted, Vec<u8>> {
        let mut tokens = HashMap::new();
        for wanted in container.tokens() {
            let key = (uid.clone(), wanted.clone());
            let known =
                self.0.lock().get(&key).filter(|token| token.is_fresh(&wanted)).map(|token| token.content.clone());
            if let Some(content) = known {
                tokens.insert(wanted, content);
            } else if let Ok(Some(content)) = tokio::time::timeout(TIMEOUT, request(shared, container, &key.1)).await {
                self.0
                    .lock()
                    .insert(key.clone(), Issued { content: content.clone(), at: Instant::now(), wall: clock::now() });
                tokens.insert(wanted, content);
            }
        }
        tokens
    }
}

async fn request(shared: &SimulatorState, container: &ProgramEnvironment, wanted: &TokenWanted) -> Option<Vec<u8>> {
    let (namespace, name, uid) = container.identity();
    let audiences: Vec<&str> = Some(&*wanted.audience).filter(|audience| !audience.is_empty()).into_iter().collect();
    let body = json!({
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": {
            "audiences": audiences,
            "expirationSeconds": wanted.expiration_seconds,
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid},
        },
    });
    let plan = &container.plan;
    let account = if plan.service_account.is_empty() { "default" } else { &*plan.service_account };
    match shared.client.create_sub::<TokenRequest>(&Gvr::SERVICE_ACCOUNTS, namespace, account, "token", &body).await {
        Ok(answer) => Some(answer.status().token().as_bytes().to_vec()).filter(|token| !token.is_empty()),
        Err(error) => {
            tracing::debug!("no token for pod {namespace}/{name}: {error}");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_replaced_after_four_fifths_of_its_life_or_a_jump_of_the_clock() {
        let is_fresh = |wall, expiration_seconds| {
            Issued { content: Vec::new(), at: Instant::now(), wall }
                .is_fresh(&TokenWanted { audience: "".into(), expiration_seconds })
        };
        let ago = |seconds| clock::now() - Duration::from_secs(seconds);

        assert!(is_fresh(ago(2_700), 3_600));
        assert!(!is_fresh(ago(2_881), 3_600));
        assert!(!is_fresh(ago(86_401), 1 << 32));
        assert!(!is_fresh(clock::now() + MAX_AGE, 3_600));
    }
}
