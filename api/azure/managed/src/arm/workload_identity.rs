//! Workload identity: pods get a token of their service account, and exchange it for one of a managed identity.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::cluster::kubernetes::{Kubernetes, failed};
use crate::error::ArmResult;
use crate::login::{TokenResponse, refused};
use crate::region::{Region, now};

const IDENTITIES: &str = "Microsoft.ManagedIdentity/userAssignedIdentities";
const TOKEN_REVIEWS: Gvr = Gvr {
    group: "authentication.k8s.io",
    version: "v1",
    resource: "tokenreviews",
    kind: "TokenReview",
    namespaced: false,
};
/// Longest wait for a cluster's review of a token.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);
const VOLUME: &str = "azure-identity-token";
const FOLDER: &str = "/var/run/secrets/azure/tokens";

/// The token service's response to a `client_assertion`. Only tokens of the region's own clusters are accepted, and
/// the cluster itself checks signature, expiry and audience.
pub async fn exchange(region: &Region, form: &[(String, String)]) -> TokenResponse {
    let field = |name: &str| form.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.as_str());
    let client = field("client_id");
    let assertion = field("client_assertion");
    if field("grant_type") != "client_credentials" {
        return refused("unsupported_grant_type", "A client assertion needs the grant type client_credentials.");
    }
    let mut identities = region.resources_of(IDENTITIES).into_iter();
    let Some((key, identity)) = identities.find(|(_, identity)| identity["properties"]["clientId"] == client) else {
        return refused("invalid_client", "AADSTS700016: No managed identity has this client id.");
    };
    // These claims only choose the credential and the cluster. The review decides.
    let claims = assertion.split('.').nth(1).and_then(|claims| URL_SAFE_NO_PAD.decode(claims).ok());
    let claims: Value = claims.and_then(|claims| serde_json::from_slice(&claims).ok()).unwrap_or_default();
    let mut credentials = region.children(&format!("{key}/federatedidentitycredentials/")).into_iter();
    let credential = credentials.find(|(_, credential)| {
        credential["properties"]["issuer"] == claims["iss"] && credential["properties"]["subject"] == claims["sub"]
    });
    let Some((_, credential)) = credential else {
        let message =
            "AADSTS70021: No matching federated identity record found for the assertion's issuer and subject.";
        return refused("invalid_client", message);
    };
    let review = is_valid(region, &credential["properties"], assertion);
    if tokio::time::timeout(REVIEW_TIMEOUT, review).await != Ok(Some(true)) {
        let message =
            "AADSTS700027: The assertion is no valid token of a running cluster for the credential's audience.";
        return refused("invalid_client", message);
    }
    let object = identity["properties"]["principalId"].as_str().unwrap_or_default();
    region.login.identity_token(client, object, field("scope"), now() / 1000)
}

async fn is_valid(region: &Region, credential: &Value, token: &str) -> Option<bool> {
    let is_issuer = |cluster: &Cluster| cluster.issuer().is_some_and(|issuer| credential["issuer"] == issuer);
    let (_, cluster) = region.clusters.list("").into_iter().find(|(_, cluster)| is_issuer(cluster))?;
    let audiences = credential["audiences"].as_array().filter(|audiences| !audiences.is_empty())?;
    let review = json!({
        "apiVersion": TOKEN_REVIEWS.api_version(), "kind": TOKEN_REVIEWS.kind,
        "spec": {"token": token, "audiences": audiences},
    });
    region.wake(&cluster.key()).await.ok()?;
    let kubernetes = region.kubernetes(&cluster).ok()??;
    let reviewed: Value = kubernetes.client.create(&TOKEN_REVIEWS, "", &review).await.ok()?;
    let status = &reviewed["status"];
    let has_audience = status["audiences"].as_array()?.iter().any(|audience| audiences.contains(audience));
    Some(status["authenticated"] == true && has_audience && status["user"]["username"] == credential["subject"])
}

/// The response to the AdmissionReview of a pod with the label of workload identity.
pub async fn admit(region: &Region, kubernetes: &Kubernetes, review: &Value) -> ArmResult<Value> {
    let (request, pod) = (&review["request"], &review["request"]["object"]);
    let namespace = request["namespace"].as_str().unwrap_or_default();
    let name = pod["spec"]["serviceAccountName"].as_str().unwrap_or("default");
    let account: Value = kubernetes.client.get(&Gvr::SERVICE_ACCOUNTS, namespace, name).await.map_err(failed)?;
    let patch = patch(pod, &account, &region.identity().tenant, &region.config.url);
    let response = json!({
        "uid": request["uid"], "allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(patch.to_string()),
    });
    Ok(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

/// A list with the items of `more` whose names it lacks.
fn with(list: &Value, more: Vec<Value>) -> Vec<Value> {
    let own = list.as_array().cloned().unwrap_or_default();
    let new: Vec<Value> = more.into_iter().filter(|new| own.iter().all(|old| old["name"] != new["name"])).collect();
    [own, new].concat()
}

/// Adds the token's volume and the variables that Azure's libraries read. The pod's own values stay.
fn patch(pod: &Value, account: &Value, tenant: &str, url: &str) -> Value {
    let annotation = |name: &str| {
        let key = format!("azure.workload.identity/{name}");
        [pod, account].into_iter().find_map(|object| object["metadata"]["annotations"][&key].as_str())
    };
    let variables = [
        ("AZURE_CLIENT_ID", annotation("client-id").unwrap_or_default().to_owned()),
        ("AZURE_TENANT_ID", annotation("tenant-id").unwrap_or(tenant).to_owned()),
        ("AZURE_FEDERATED_TOKEN_FILE", format!("{FOLDER}/{VOLUME}")),
        ("AZURE_AUTHORITY_HOST", format!("{url}/")),
    ];
    let variables = variables.map(|(name, value)| json!({"name": name, "value": value}));
    let seconds = annotation("service-account-token-expiration").and_then(|text| text.parse::<u32>().ok());
    let seconds = seconds.unwrap_or(0).clamp(3600, 86_400);
    let token = json!({"audience": "api://AzureADTokenExchange", "expirationSeconds": seconds, "path": VOLUME});
    let volume = json!({"name": VOLUME, "projected": {"sources": [{"serviceAccountToken": token}]}});
    let set = |path: String, value: Vec<Value>| json!({"op": "add", "path": path, "value": value});
    let mut patch = vec![set("/spec/volumes".into(), with(&pod["spec"]["volumes"], vec![volume]))];
    let skipped: Vec<&str> = annotation("skip-containers").unwrap_or_default().split(';').map(str::trim).collect();
    for list in ["initContainers", "containers"] {
        let containers = pod["spec"][list].as_array().into_iter().flatten().enumerate();
        for (at, container) in containers.filter(|(_, one)| !skipped.iter().any(|name| one["name"] == *name)) {
            let mount = json!({"name": VOLUME, "mountPath": FOLDER, "readOnly": true});
            patch.push(set(format!("/spec/{list}/{at}/env"), with(&container["env"], variables.to_vec())));
            patch.push(set(format!("/spec/{list}/{at}/volumeMounts"), with(&container["volumeMounts"], vec![mount])));
        }
    }
    patch.into()
}
