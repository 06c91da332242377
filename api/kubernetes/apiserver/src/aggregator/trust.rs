//! The ConfigMap by which other API servers know this one: `kube-system/extension-apiserver-authentication`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use http::Method;
use kelson_tree::{Map, Value, json};
use kelson_wire::kube::BoxError;
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::registration::send;
use crate::controlplane::progress::Step;
use crate::pki::bundle;
use crate::registry::Storage;
use crate::server::{ServerState, local};

const PATH: &str = "/api/v1/namespaces/kube-system/configmaps";
const NAME: &str = "extension-apiserver-authentication";
const CLIENT_CA: &str = "client-ca-file";
const PROXY_CA: &str = "requestheader-client-ca-file";
/// Shortest time between two checks of the ConfigMap, and the pause after a failed write.
const PAUSE: Duration = Duration::from_secs(1);
/// Most CAs of other servers that are kept in one bundle; the oldest go first.
const MAX_OTHERS: usize = 64;

/// Keeps the ConfigMap up to date for as long as the gateway lives.
pub(super) async fn run(gateway: Weak<ServerState>) {
    let Some(state) = gateway.upgrade() else { return };
    let Some(maps) = state.cluster.catalog.load().find("", "v1", "configmaps").map(|served| served.storage.clone())
    else {
        return;
    };
    let mut writes = maps.cache.revisions();
    let mut replacements = state.cluster.credentials.changes();
    state.progress.finish(Step::TrustController);
    drop(state);
    // The settings that this server has written last, and the reason of the failure since then.
    let mut published = Map::new();
    let mut failure = String::new();
    loop {
        let Some(state) = gateway.upgrade() else { return };
        match publish(state, &maps, &mut published).await {
            Ok(()) => {
                failure.clear();
                tokio::select! {
                    changed = writes.changed() => if changed.is_err() { return },
                    changed = replacements.changed() => if changed.is_err() { return },
                }
            }
            Err(error) if error.to_string() == failure => {}
            Err(error) => {
                failure = error.to_string();
                tracing::warn!(error = failure, "{NAME} could not be written, retrying");
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Writes new settings once. After that only a missing ConfigMap or CA of proxies is restored, so that servers with
/// different settings do not overwrite each other without end.
async fn publish(state: Arc<ServerState>, maps: &Storage, published: &mut Map) -> Result<(), BoxError> {
    let own = settings(&state);
    if own.is_empty() {
        return Ok(());
    }
    let stored = maps.object("kube-system", NAME);
    let data = stored.as_ref().and_then(|object| object["data"].as_object()).cloned().unwrap_or_default();
    let known = certificates(&data, PROXY_CA);
    if own == *published && stored.is_some() && certificates(&own, PROXY_CA).iter().all(|ca| known.contains(ca)) {
        return Ok(());
    }
    let wanted = merge(&data, &own);
    if wanted != data {
        let (method, path, mut object) = match stored {
            Some(object) => (Method::PUT, format!("{PATH}/{NAME}"), object),
            None => (Method::POST, PATH.into(), json!({"metadata": {"name": NAME, "namespace": "kube-system"}})),
        };
        object["data"] = wanted.into();
        let status = send(&local::loopback(&state), method, &path, &object).await?.status();
        if !status.is_success() {
            return Err(format!("{path}: {status}").into());
        }
    }
    *published = own;
    Ok(())
}

/// The entries that describe this server.
fn settings(state: &ServerState) -> Map {
    let mut data = Map::new();
    let clients = state.cluster.credentials.client_ca();
    if !clients.is_empty() {
        data.insert(CLIENT_CA.into(), clients.into());
    }
    if let Some(proxies) = &state.cluster.config.authentication.request_header {
        data.insert(PROXY_CA.into(), state.cluster.credentials.proxy_ca().into());
        for (name, list) in [
            ("allowed-names", &proxies.allowed_names),
            ("username-headers", &proxies.username_headers),
            ("uid-headers", &proxies.uid_headers),
            ("group-headers", &proxies.group_headers),
            ("extra-headers-prefix", &proxies.extra_header_prefixes),
        ] {
            // Lists are JSON in a string.
            data.insert(format!("requestheader-{name}").into(), json!(list).to_string().into());
        }
    }
    data
}

fn certificates(data: &Map, key: &str) -> Vec<CertificateDer<'static>> {
    bundle::certificates(data.get(key).and_then(Value::as_str).unwrap_or_default())
}

/// The stored entries, overwritten with those of this server. Stored CAs stay until they expire, because other servers
/// of the cluster may use them. A CA of clients does not stay among those of proxies: its users could act as proxies.
fn merge(stored: &Map, own: &Map) -> Map {
    let mut merged = stored.clone();
    merged.extend(own.clone());
    let now = chrono::Utc::now().timestamp();
    let mut dropped = [certificates(own, CLIENT_CA), certificates(own, PROXY_CA)].concat();
    for key in [CLIENT_CA, PROXY_CA] {
        let mut others = certificates(stored, key);
        others.retain(|ca| {
            let end = X509Certificate::from_der(ca).map_or(0, |(_, parsed)| parsed.validity().not_after.timestamp());
            end >= now && !dropped.contains(ca)
        });
        if let Some(bundle) = own.get(key).and_then(Value::as_str) {
            let kept: String = others[others.len().saturating_sub(MAX_OTHERS)..].iter().map(bundle::encode).collect();
            merged.insert(key.into(), (kept + bundle).into());
        }
        dropped.extend(certificates(stored, key));
    }
    merged
}
