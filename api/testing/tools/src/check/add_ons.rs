//! Stands in for the add-ons that an operator's manifests expect: cert-manager and Prometheus' operator.

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kelson_kube::pki::Authority;
use kelson_kubectl::manifest::Manifest;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_objects::meta::ObjectMeta;
use kelson_objects::{List, Object, json_object};
use kelson_wire::kube::Client;
use kelson_wire::url::format_url;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

const CERT_MANAGER: &str = "cert-manager.io";
const GROUPS: [&str; 2] = [CERT_MANAGER, "monitoring.coreos.com"];
/// The annotation with `NAMESPACE/NAME` of the Certificate whose authority an object is to trust.
const INJECT_FROM: &str = "cert-manager.io/inject-ca-from";

#[json_object]
struct Certificate {
    metadata: ObjectMeta,
    spec: CertificateSpec,
}

#[json_object]
struct CertificateSpec {
    secret_name: String,
    dns_names: List<String>,
}

pub(super) fn group_of(object: &Value) -> &str {
    PartialObjectMetadata::of(object).api_version().split_once('/').map_or("", |(group, _)| group)
}

/// Adds the Secret of each Certificate, and removes the objects of add-ons that the cluster lacks.
pub(super) async fn replace(manifests: &mut Vec<Manifest>, client: &Client) -> Result<()> {
    issue_certificates(manifests)?;
    for group in GROUPS {
        let defines = |manifest: &Manifest| {
            let definition = CustomResourceDefinition::of(&manifest.object);
            definition.kind() == "CustomResourceDefinition" && definition.spec().group() == group
        };
        let served = client.get_path::<IgnoredAny>(&format_url!("/apis/{}", group), &[]).await;
        if served.is_err_and(|error| error.is_not_found()) && !manifests.iter().any(defines) {
            manifests.retain(|manifest| group_of(&manifest.object) != group);
        }
    }
    Ok(())
}

fn issue_certificates(manifests: &mut Vec<Manifest>) -> Result<()> {
    let is_certificate =
        |object: &&Value| group_of(object) == CERT_MANAGER && PartialObjectMetadata::of(object).kind() == "Certificate";
    let objects = manifests.iter().map(|manifest| &manifest.object);
    let certificates = Vec::from_iter(objects.filter(is_certificate).cloned().map(Certificate::from));

    for certificate in certificates {
        let namespace = certificate.metadata().namespace();
        let name = certificate.metadata().name();
        let hosts = Vec::from_iter(certificate.spec().dns_names().iter());
        let authority = Authority::ephemeral()?;
        let identity = authority.peer(name, name, &hosts).with_context(|| format!("Certificate {name}"))?;

        let source = format!("{namespace}/{name}");
        let bundle = BASE64_STANDARD.encode(authority.certificate());
        for Manifest { object, .. } in manifests.iter_mut() {
            if PartialObjectMetadata::of(object).metadata().annotations().get(INJECT_FROM) == Some(&source) {
                inject(object, &bundle);
            }
        }
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
            "metadata": {"namespace": namespace, "name": certificate.spec().secret_name()},
            "data": {
                "tls.crt": BASE64_STANDARD.encode(&identity.certificate),
                "tls.key": BASE64_STANDARD.encode(&identity.key),
                "ca.crt": bundle,
            },
        });
        manifests.push(Manifest { file: format!("Certificate {name}").into(), object: secret });
    }
    Ok(())
}

/// Sets the `caBundle` of admission webhooks, of a conversion webhook, or of an APIService.
fn inject(object: &mut Value, bundle: &str) {
    let webhooks = object.get("webhooks").and_then(Value::as_array).map_or(0, Vec::len);
    let mut places = Vec::from_iter((0..webhooks).map(|index| format!("/webhooks/{index}/clientConfig")));
    let is_service = PartialObjectMetadata::of(object).kind() == "APIService";
    places.push(if is_service { "/spec" } else { "/spec/conversion/webhook/clientConfig" }.into());

    for place in places {
        if let Some(fields) = object.pointer_mut(&place).and_then(Value::as_object_mut) {
            fields.insert("caBundle".into(), bundle.into());
        }
    }
}
