//! The Key Vault add-on: the objects of the Secrets Store CSI driver in a cluster, and its settings.

use std::time::Duration;

use kelson_common::duration::GoDuration;
use kelson_objects::{Object, json_object};
use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::addons::{SystemObject, namespaced, object};
use super::documents::{AddonProfile, ManagedClusterProperties};
use super::{Cluster, SECRETS_STORE_DRIVER};

const GROUP: &str = "secrets-store.csi.x-k8s.io";
pub(crate) const CLASSES: Gvr = namespaced(GROUP, "secretproviderclasses", "SecretProviderClass");
/// Default and shortest time between two reads of mounted secrets.
const ROTATION: Duration = Duration::from_secs(120);
const MIN_ROTATION: Duration = Duration::from_secs(1);

/// The `config` of the add-on.
#[json_object]
struct Config {
    enable_secret_rotation: String,
    rotation_poll_interval: String,
}

impl Cluster {
    /// The profile of the add-on, while that is on.
    pub(crate) fn secrets_store(&self) -> Option<&AddonProfile> {
        let mut addons = self.properties.addon_profiles().iter();
        let found = addons.find(|(key, _)| key.eq_ignore_ascii_case("azureKeyvaultSecretsProvider"));
        found.map(|(_, addon)| addon).filter(|addon| addon.enabled())
    }

    /// Time after which a mounted volume is read again; `None` without rotation.
    pub(crate) fn secret_rotation(&self) -> Option<Duration> {
        let config = Config::of(self.secrets_store()?.config().json());
        let is_on = config.enable_secret_rotation().eq_ignore_ascii_case("true");
        let interval = GoDuration::parse(config.rotation_poll_interval()).ok().and_then(|time| time.non_negative());
        is_on.then(|| interval.unwrap_or(ROTATION).max(MIN_ROTATION))
    }
}

/// The definition of SecretProviderClasses. It outlasts the add-on, as the user's objects would go with it.
pub(crate) fn definition() -> SystemObject {
    let text = json!({"type": "string"});
    let texts = json!({"type": "object", "additionalProperties": {"type": "string"}});
    let list = |fields: Value| json!({"type": "array", "items": {"type": "object", "properties": fields}});
    let secrets = list(json!({
        "secretName": text, "type": text, "labels": texts, "annotations": texts,
        "data": list(json!({"key": text, "objectName": text})),
    }));
    let spec =
        json!({"type": "object", "properties": {"provider": text, "parameters": texts, "secretObjects": secrets}});
    let schema = json!({"type": "object", "properties": {"spec": spec, "status": {"type": "object"}}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    let names = json!({"kind": CLASSES.kind, "plural": CLASSES.resource});
    let spec = json!({"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]});
    object(Gvr::CUSTOM_RESOURCE_DEFINITIONS, &format!("{}.{GROUP}", CLASSES.resource), false, json!({"spec": spec}))
}

/// What exists while the add-on is on. The pods are simulated: the region and the simulated nodes do their work.
pub(crate) fn objects() -> Vec<SystemObject> {
    let driver = json!({"attachRequired": false, "podInfoOnMount": true, "volumeLifecycleModes": ["Ephemeral"]});
    vec![
        object(Gvr::CSI_DRIVERS, SECRETS_STORE_DRIVER, false, json!({"spec": driver})),
        daemon_set("secrets-store-csi-driver", "secrets-store/driver:v1.5.4"),
        daemon_set("secrets-store-provider-azure", "secrets-store/provider-azure:v1.7.2"),
    ]
}

fn daemon_set(app: &str, image: &str) -> SystemObject {
    let labels = json!({"app": app});
    let pod = json!({
        "priorityClassName": "system-node-critical",
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "tolerations": [{"operator": "Exists"}],
        "containers": [{"name": app, "image": format!("mcr.microsoft.com/oss/v2/{image}")}],
    });
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
    object(Gvr::DAEMON_SETS, &format!("aks-{app}"), false, json!({"metadata": {"labels": labels}, "spec": spec}))
}
