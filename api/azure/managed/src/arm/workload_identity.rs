//! Workload identity: pods get a token of their service account, and exchange it for one of a managed identity.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::jws::{Base64Rules, CompactToken};
use kelson_objects::authentication::TokenReview;
use kelson_objects::core::{Pod, ServiceAccount};
use kelson_objects::{Object, json_object};
use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use crate::cluster::addons::cluster_scoped;
use crate::cluster::kubernetes::{Kubernetes, failed};
use crate::cluster::{Cluster, ClusterRecord};
use crate::error::ArmResult;
use crate::login::{TokenResponse, refused};
use crate::region::{Region, now};
use crate::resource::documents::{
    FederatedIdentityCredentialProperties, IDENTITIES, Properties, TOKEN_EXCHANGE, UserAssignedIdentityProperties,
};

const TOKEN_REVIEWS: Gvr = cluster_scoped("authentication.k8s.io", "tokenreviews", "TokenReview");
/// Longest wait for a cluster's review of a token.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);
const VOLUME: &str = "azure-identity-token";
const FOLDER: &str = "/var/run/secrets/azure/tokens";

#[json_object]
struct Claims {
    iss: Value,
    sub: Value,
}

/// An item of a list in a pod. Admission comes before validation, so the name can be absent.
#[json_object]
struct Named {
    name: Option<String>,
}

/// The token service's response to a `client_assertion`. Only tokens of the region's own clusters are accepted, and
/// the cluster itself checks signature, expiry and audience.
pub async fn exchange(region: &Region, form: &[(String, String)]) -> TokenResponse {
    let field = |name: &str| form.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.as_str());
    let client = field("client_id");
    let assertion = field("client_assertion");
    if field("grant_type") != "client_credentials" {
        return refused("unsupported_grant_type", "A client assertion needs the grant type client_credentials.");
    }

    let has_client =
        |identity: &Value| UserAssignedIdentityProperties::of_resource(identity).client_id() == Some(client);
    let Some((key, identity)) = region.resources_of(IDENTITIES).into_iter().find(|(_, one)| has_client(one)) else {
        return refused("invalid_client", "AADSTS700016: No managed identity has this client id.");
    };

    // These claims only choose the credential and the cluster. The review decides.
    let token = CompactToken::parse(assertion, Base64Rules::Canonical);
    let claims: Claims = token.and_then(|token| token.claims()).unwrap_or_default();
    let stored = region.children(&format!("{key}/federatedidentitycredentials/"));
    let mut credentials = stored.iter().map(|(_, one)| FederatedIdentityCredentialProperties::of_resource(one));
    let Some(credential) = credentials.find(|one| one.issuer() == claims.iss() && one.subject() == claims.sub()) else {
        let message =
            "AADSTS70021: No matching federated identity record found for the assertion's issuer and subject.";
        return refused("invalid_client", message);
    };

    let review = is_valid(region, credential, assertion);
    if tokio::time::timeout(REVIEW_TIMEOUT, review).await != Ok(Some(true)) {
        let message =
            "AADSTS700027: The assertion is not a valid token of a running cluster for the credential's audience.";
        return refused("invalid_client", message);
    }
    let object = UserAssignedIdentityProperties::of_resource(&identity).principal_id().unwrap_or_default();
    region.login.identity_token(client, object, field("scope"), now() / 1000)
}

async fn is_valid(region: &Region, credential: &FederatedIdentityCredentialProperties, token: &str) -> Option<bool> {
    let is_issuer = |cluster: &Cluster| cluster.issuer().is_some_and(|issuer| credential.issuer() == issuer);
    let (_, cluster) = region.clusters.list("").into_iter().find(|(_, cluster)| is_issuer(cluster))?;
    let audiences = Some(credential.audiences()).filter(|audiences| !audiences.is_empty())?;
    let review = json!({
        "apiVersion": TOKEN_REVIEWS.api_version(), "kind": TOKEN_REVIEWS.kind,
        "spec": {"token": token, "audiences": audiences},
    });

    region.wake(&cluster.key()).await.ok()?;
    let kubernetes = region.kubernetes(&cluster).ok()??;
    let reviewed: TokenReview = kubernetes.client.create(&TOKEN_REVIEWS, "", &review).await.ok()?;
    let status = reviewed.status();
    let has_audience = status.audiences().iter().any(|audience| audiences.contains(audience));
    Some(status.authenticated() && has_audience && credential.subject() == status.user().username())
}

/// The name of a pod's service account. An empty one means `default`, as in Kubernetes.
pub fn service_account(pod: &Pod) -> &str {
    Some(pod.spec().service_account_name()).filter(|name| !name.is_empty()).unwrap_or("default")
}

/// A list with the items of `more` whose names it lacks.
fn with(list: &Value, more: &[Value]) -> Vec<Value> {
    let own = list.as_array().map(Vec::as_slice).unwrap_or_default();
    let name = |item| Named::of(item).name();
    let new = more.iter().filter(|new| own.iter().all(|old| name(old) != name(new)));
    own.iter().chain(new).cloned().collect()
}

/// The JSON patch, in base64, for a pod with the label of workload identity. It adds the token's volume and the
/// variables that Azure's libraries read. The pod's own values stay.
pub async fn patch(region: &Region, kubernetes: &Kubernetes, namespace: &str, pod: &Pod) -> ArmResult<String> {
    let account = kubernetes.client.get::<ServiceAccount>(&Gvr::SERVICE_ACCOUNTS, namespace, service_account(pod));
    let account = account.await.map_err(failed)?;
    let annotation = |name: &str| {
        let key = format!("azure.workload.identity/{name}");
        pod.metadata().annotations().get(&key).or(account.metadata().annotations().get(&key))
    };

    let variables = [
        ("AZURE_CLIENT_ID", annotation("client-id").unwrap_or_default().to_owned()),
        ("AZURE_TENANT_ID", annotation("tenant-id").unwrap_or(&region.identity().tenant).to_owned()),
        ("AZURE_FEDERATED_TOKEN_FILE", format!("{FOLDER}/{VOLUME}")),
        ("AZURE_AUTHORITY_HOST", format!("{}/", region.config.url)),
    ];
    let variables = variables.map(|(name, value)| json!({"name": name, "value": value}));
    let seconds = annotation("service-account-token-expiration").and_then(|text| text.parse::<u32>().ok());
    let seconds = seconds.unwrap_or(0).clamp(3600, 86_400);
    let token = json!({"audience": TOKEN_EXCHANGE, "expirationSeconds": seconds, "path": VOLUME});
    let volume = json!({"name": VOLUME, "projected": {"sources": [{"serviceAccountToken": token}]}});
    let mounts = [json!({"name": VOLUME, "mountPath": FOLDER, "readOnly": true})];

    let spec = pod.spec();
    let set = |path: String, value: Vec<Value>| json!({"op": "add", "path": path, "value": value});
    let mut patch = vec![set("/spec/volumes".into(), with(spec.volumes().json(), &[volume]))];
    let skipped: Vec<&str> = annotation("skip-containers").unwrap_or_default().split(';').map(str::trim).collect();
    let is_skipped = |container: &Value| Named::of(container).name().is_some_and(|name| skipped.contains(&name));
    for (list, containers) in [("initContainers", spec.init_containers()), ("containers", spec.containers())] {
        for (at, container) in containers.iter().enumerate().filter(|(_, one)| !is_skipped(one.json())) {
            patch.push(set(format!("/spec/{list}/{at}/env"), with(container.env().json(), &variables)));
            patch.push(set(format!("/spec/{list}/{at}/volumeMounts"), with(container.volume_mounts().json(), &mounts)));
        }
    }
    Ok(STANDARD.encode(Value::from(patch).to_string()))
}
