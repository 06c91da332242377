//! Watches of the objects that pods refer to.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kelson_objects::json_view;
use kelson_wire::keyed;
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::{Cache, Delta, Gvr, Keyed, ListParams, ObjectMeta, Reflector};

use crate::driver::shared::SimulatorState;
use crate::sources::{ServicePorts, Source, SourceKind};
use crate::view::TakeOnce;

/// Any of the watched objects, in the part that pods use.
#[json_view]
struct SourceObject {
    metadata: ObjectMeta,
    /// Text of a ConfigMap, or base64 of a Secret.
    data: StringMap,
    binary_data: StringMap,
    #[serde(deserialize_with = "null_default")]
    spec: SourceSpec,
    #[serde(deserialize_with = "null_default")]
    status: SourceStatus,
}

#[json_view]
struct SourceSpec {
    #[serde(deserialize_with = "null_default")]
    volume_name: String,
    csi: Option<Csi>,
    signer_name: Option<Box<str>>,
    trust_bundle: Option<Box<str>>,
    attach_required: Option<bool>,
    r#type: Option<String>,
    #[serde(rename = "clusterIP")]
    cluster_ip: Option<String>,
    ports: Vec<ServicePort>,
}

#[json_view]
struct ServicePort {
    name: Box<str>,
    port: i64,
}

impl SourceSpec {
    fn service_ports(self) -> ServicePorts {
        if self.r#type.as_deref() == Some("ExternalName") {
            return ServicePorts::External;
        }
        if self.cluster_ip.as_deref() == Some("None") {
            return ServicePorts::Headless;
        }
        let ports = self.ports.into_iter().filter_map(|port| Some((u16::try_from(port.port).ok()?, port.name)));
        ServicePorts::Proxied(ports.collect())
    }
}

#[json_view]
struct Csi {
    driver: String,
    volume_handle: String,
}

#[json_view]
struct SourceStatus {
    #[serde(deserialize_with = "null_default")]
    phase: String,
}

keyed!(SourceObject);

fn decoded(text: &str) -> Box<[u8]> {
    BASE64_STANDARD.decode(text).unwrap_or_default().into()
}

impl SourceObject {
    fn source(self, kind: SourceKind) -> Source {
        let binary = |data: StringMap| data.into_iter().map(|(key, value)| (key.into(), decoded(&value)));
        match kind {
            SourceKind::Secret => Source::Data(binary(self.data).collect()),
            SourceKind::Claim => {
                Source::Claim((self.status.phase == "Bound").then(|| self.spec.volume_name.as_str().into()))
            }
            SourceKind::Volume => Source::Volume(self.spec.csi.map(|csi| {
                let name = format!("kubernetes.io/csi/{}^{}", csi.driver, csi.volume_handle);
                (csi.driver.into(), name.into())
            })),
            SourceKind::TrustBundle => Source::TrustBundle {
                signer: self.spec.signer_name.unwrap_or_default(),
                labels: self.metadata.labels,
                pem: self.spec.trust_bundle.unwrap_or_default(),
            },
            SourceKind::Driver => Source::Driver { attach: self.spec.attach_required.unwrap_or(true) },
            SourceKind::Service => Source::Service(self.spec.service_ports()),
            SourceKind::ConfigMap
            | SourceKind::Inline
            | SourceKind::Attachment
            | SourceKind::Policy
            | SourceKind::Endpoints => {
                let text = self.data.into_iter().map(|(key, value)| (key.into(), value.into_bytes().into()));
                Source::Data(text.chain(binary(self.binary_data)).collect())
            }
        }
    }
}

fn resource(kind: SourceKind) -> (Gvr, &'static str) {
    match kind {
        SourceKind::ConfigMap | SourceKind::Inline | SourceKind::Attachment => (Gvr::CONFIG_MAPS, ""),
        // Release records of Helm are large, and no pod uses them.
        SourceKind::Secret => (Gvr::SECRETS, "type!=helm.sh/release.v1"),
        SourceKind::Claim => (Gvr::VOLUME_CLAIMS, ""),
        SourceKind::Volume => (Gvr::VOLUMES, ""),
        SourceKind::Driver => (Gvr::CSI_DRIVERS, ""),
        SourceKind::Policy => (Gvr::NETWORK_POLICIES, ""),
        SourceKind::TrustBundle => (Gvr::TRUST_BUNDLES, ""),
        SourceKind::Service => (Gvr::SERVICES, ""),
        SourceKind::Endpoints => (Gvr::ENDPOINT_SLICES, ""),
    }
}

/// Watches a resource until dropped.
pub(crate) async fn run(shared: Arc<SimulatorState>, kind: SourceKind) {
    if kind == SourceKind::Inline {
        return super::inline_volumes::run(shared).await;
    }
    if kind == SourceKind::Endpoints {
        return super::endpoint_watch::run(shared).await;
    }
    let (mut gvr, field_selector) = resource(kind);
    if kind == SourceKind::TrustBundle {
        // The resource is stable from Kubernetes 1.37.
        let page = ListParams { limit: 1, ..ListParams::default() };
        if shared.client.list::<serde::de::IgnoredAny>(&gvr, "", &page).await.is_err_and(|error| error.is_not_found()) {
            gvr.version = "v1beta1";
        }
    }

    let params = ListParams { field_selector: field_selector.into(), ..ListParams::default() };
    let cache = Cache::new();
    let reflector = Reflector { params, ..Reflector::all(shared.client.clone(), gvr) };
    let changed = |deltas: Vec<Delta<TakeOnce<SourceObject>>>| {
        shared.update_agents(|agents, now| {
            for delta in deltas {
                let key = delta.latest().meta().key().into();
                if delta.new.is_none() {
                    agents.source_changed(now, kind, key, None);
                } else if let Some(object) = delta.latest().take() {
                    agents.source_changed(now, kind, key, Some(object.source(kind)));
                }
            }
        });
    };
    let synced = async {
        cache.wait_synced().await;
        shared.update_agents(|agents, now| agents.sources_synced(now, kind));
        std::future::pending::<()>().await;
    };
    tokio::join!(reflector.run(cache.clone(), changed), synced);
}

#[cfg(test)]
mod tests {
    use kelson_kube::schema::{self, Extreme, sample};
    use serde_json::json;

    use super::*;

    fn source(kind: SourceKind, object: serde_json::Value) -> Source {
        serde_json::from_value::<SourceObject>(object).unwrap().source(kind)
    }

    #[test]
    fn objects_are_reduced_to_what_pods_use() {
        let data = |source: Source| {
            source
                .data()
                .unwrap()
                .iter()
                .map(|(key, value)| format!("{key}={}", String::from_utf8_lossy(value)))
                .collect::<Vec<_>>()
        };
        let map = json!({"data": {"a": "1"}, "binaryData": {"b": "Mg=="}});
        assert_eq!(data(source(SourceKind::ConfigMap, map)), ["a=1", "b=2"]);
        assert_eq!(data(source(SourceKind::Secret, json!({"data": {"b": "Mg=="}}))), ["b=2"]);
        let claim = |phase: &str| json!({"spec": {"volumeName": "pv"}, "status": {"phase": phase}});
        assert_eq!(source(SourceKind::Claim, claim("Bound")), Source::Claim(Some("pv".into())));
        assert_eq!(source(SourceKind::Claim, claim("Pending")), Source::Claim(None));
        let volume = json!({"spec": {"csi": {"driver": "d", "volumeHandle": "h"}}});
        let name = "kubernetes.io/csi/d^h";
        assert_eq!(source(SourceKind::Volume, volume), Source::Volume(Some(("d".into(), name.into()))));
        assert_eq!(source(SourceKind::Driver, json!({"spec": {}})), Source::Driver { attach: true });
    }

    #[test]
    fn all_values_of_the_api_types_are_accepted() {
        for kind in crate::sources::WATCHED {
            let (gvr, _) = resource(kind);
            let ty = schema::kind(gvr.group, gvr.version, gvr.kind).unwrap();
            for extreme in Extreme::ALL {
                serde_json::from_str::<SourceObject>(&sample(ty, extreme).to_string()).unwrap();
            }
        }
    }
}
