//! The CustomResourceDefinitions of Gateway API. They are in no inventory: their deletion would delete all routes.

use anyhow::{Context, Result};
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition as Definition;
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::owners;

pub const DEFINITIONS: Gvr = Gvr::CUSTOM_RESOURCE_DEFINITIONS;
pub const MANAGER: &str = "kelson-gateway-api";
pub const BUNDLE_VERSION: &str = "gateway.networking.k8s.io/bundle-version";
/// The output of `generate.py`.
const BUNDLE: &str = include_str!("gateway_api.json");
/// The resources that Traefik watches. It serves no Gateway while one is missing.
const WATCHED: [(&str, &str); 7] = [
    ("backendtlspolicies", "v1"),
    ("gatewayclasses", "v1"),
    ("gateways", "v1"),
    ("grpcroutes", "v1"),
    ("httproutes", "v1"),
    ("referencegrants", "v1beta1"),
    ("tlsroutes", "v1"),
];

/// Whether no other client has installed the definition. One that applies an equal spec owns only annotations.
fn is_own(definition: &Value) -> bool {
    ["/f:spec", "/f:metadata/f:annotations"].into_iter().all(|field| {
        let mut managers = owners::managers(definition, field).peekable();
        managers.peek().is_some() && managers.all(|manager| manager == MANAGER)
    })
}

/// The numbers of a version such as `v1.5.1`.
fn bundle_version(definition: &Value) -> Vec<u32> {
    let text = Definition::of(definition).metadata().annotations().get(BUNDLE_VERSION).unwrap_or_default();
    text.split(['v', '.']).filter_map(|number| number.parse().ok()).collect()
}

fn serves(definition: &Definition, resource: &str, version: &str) -> bool {
    definition.metadata().name().split('.').next() == Some(resource)
        && definition.spec().versions().iter().any(|one| one.name() == version && one.served())
}

/// Creates missing definitions and updates older ones, if `may_install`. Once a user has written one, all are left to
/// the user, so that releases are not mixed. Returns whether the cluster has all that Traefik needs.
///
/// # Errors
/// A request fails, or a definition changes meanwhile.
pub async fn sync(client: &Client, may_install: bool) -> Result<bool> {
    let bundle: Vec<Value> = serde_json::from_str(BUNDLE)?;
    let mut stored = Vec::new();
    for wanted in &bundle {
        match client.get::<Value>(&DEFINITIONS, "", Definition::of(wanted).metadata().name()).await {
            Err(error) if error.is_not_found() => stored.push(None),
            found => stored.push(Some(found?)),
        }
    }

    if !may_install || !stored.iter().flatten().all(is_own) {
        let has = |resource, version| stored.iter().flatten().any(|one| serves(Definition::of(one), resource, version));
        return Ok(WATCHED.into_iter().all(|(resource, version)| has(resource, version)));
    }

    let client = client.clone().with_field_manager(MANAGER);
    for (wanted, stored) in bundle.iter().zip(&stored) {
        let name = Definition::of(wanted).metadata().name();
        install(&client, wanted, stored.as_ref()).await.with_context(|| format!("CustomResourceDefinition {name}"))?;
    }
    Ok(true)
}

/// Both requests fail if another client has written the definition since it was read.
async fn install(client: &Client, wanted: &Value, stored: Option<&Value>) -> Result<()> {
    let Some(stored) = stored else {
        let _: IgnoredAny = client.create(&DEFINITIONS, "", wanted).await?;
        return Ok(());
    };
    // During an upgrade, older and newer servers lead in turn.
    if bundle_version(stored) < bundle_version(wanted) {
        let wanted = Definition::of(wanted);
        let version = Definition::of(stored).metadata().resource_version();
        let metadata = json!({"resourceVersion": version, "annotations": wanted.metadata().annotations()});
        let patch = json!({"metadata": metadata, "spec": wanted.spec()});
        client.patch::<IgnoredAny>(&DEFINITIONS, "", wanted.metadata().name(), "", PatchKind::Merge, &patch).await?;
    }
    Ok(())
}
