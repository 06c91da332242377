//! A start with a certificate that has ended, because the Node was deleted or a backup was restored.
//!
//! Only a start joins again, and only with a valid token. A running node stays out when its Node is deleted.

use std::time::Duration;

use kelson_wire::kube::{ApiError, Gvr, Kubeconfig};
use serde::de::IgnoredAny;
use tokio::time::{sleep, timeout};

use crate::certificates::KubeletCertificates;
use crate::credentials;
use crate::password::Claimant;

/// Time between two checks, after a refusal of the token, and the longest time of a call.
const INTERVAL: Duration = Duration::from_secs(2);
const REFUSAL_INTERVAL: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(10);

/// How the start of a node ends.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    /// The certificate has read its Node.
    Registered,
    /// The server refuses the certificate and accepts the token. The kubelet must start without its certificates.
    JoinsAgain,
}

/// `claimant` is that of a node of `kelson server`.
pub async fn until_admitted(
    name: &str,
    bootstrap: &Kubeconfig,
    certificates: &KubeletCertificates,
    claimant: Option<&Claimant>,
) -> Admission {
    let own_node = Gvr::NODES.path("", name, "");
    let mut reported = String::new();
    loop {
        let status = match certificates.identify_early(bootstrap) {
            Some(identity) => status_of(&identity, &own_node).await,
            None => None,
        };
        match status {
            Some(200) => return Admission::Registered,
            Some(401) => {}
            _ => {
                sleep(INTERVAL).await;
                continue;
            }
        }

        // Each new start of the programs has this pause before it.
        sleep(INTERVAL).await;
        let refusal = match claimant {
            Some(claimant) => claimant.fetch_certificate().await.err().map(|error| format!("{error:#}")),
            None if status_of(bootstrap, "/api").await == Some(200) => None,
            None => Some("the token has expired or is wrong; get another one with `kelson node token`".into()),
        };
        let Some(refusal) = refusal else { return Admission::JoinsAgain };
        if refusal != reported {
            tracing::warn!("the node's certificate has ended, and it cannot join again: {refusal}");
            reported = refusal;
        }
        sleep(REFUSAL_INTERVAL).await;
    }
}

/// The status code of a `GET`; `None` without a response.
async fn status_of(config: &Kubeconfig, path: &str) -> Option<u16> {
    let client = credentials::client(config).ok()?;
    match timeout(TIMEOUT, client.get_path::<IgnoredAny>(path, &[])).await.ok()? {
        Ok(_) => Some(200),
        Err(ApiError::Status { code, .. }) => Some(code),
        Err(_) => None,
    }
}
