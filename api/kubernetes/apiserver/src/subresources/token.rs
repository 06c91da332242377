//! `serviceaccounts/token`: signs a token for a service account.

use std::time::{Duration, UNIX_EPOCH};

use http::StatusCode;
use kelson_kinds::features::{self, FeatureGates, Gate};
use kelson_tree::{Value, json};
use kelson_wire::clock;
use kelson_wire::kube::{GroupVersion, timestamp};

use crate::admission::{self, Attributes};
use crate::auth::enrollment::{self, MAX_DERIVED_SECONDS};
use crate::auth::{BoundObject, KubernetesClaims, TokenClaims};
use crate::handlers;
use crate::object::{metadata_mut, metadata_text};
use crate::registry::Served;
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, Cause, StatusError};

const GROUP: &str = "authentication.k8s.io";
const KIND: &str = "TokenRequest";
/// Shortest life of a token, in seconds.
const MIN_EXPIRATION: i64 = 600;
/// Longest life of a token, in seconds.
const MAX_EXPIRATION: i64 = 1 << 32;
/// The life that admission gives to tokens in pods. These may stay valid for longer, see [`EXTENDED_EXPIRATION`].
const POD_TOKEN_EXPIRATION: i64 = 3607;
/// Seconds for which tokens in pods stay valid for clients that read them only once.
const EXTENDED_EXPIRATION: i64 = 365 * 24 * 3600;

/// `POST` to `serviceaccounts/<name>/token`.
pub(crate) async fn create(request: &ApiRequest<'_>) -> Answer {
    let cluster = request.cluster;
    let tokens = request.access.authenticator.service_accounts.as_ref().filter(|tokens| tokens.can_sign());
    let tokens = tokens.ok_or_else(StatusError::no_such_path)?;
    let mut body = handlers::decode_exchanged(request)?;
    let mut attributes = Attributes::unstored(request, &body, request.query.dry_run()?);
    admission::mutate(&mut attributes, &mut body).await?;
    let target = &request.target;
    let account = cluster.load(target.resource(), &target.namespace, &target.name).await?.value;
    check_names(request, &body, &account)?;
    let uid = metadata_text(&account, "uid");

    let mut audiences: Vec<String> = kelson_tree::from_value(body["spec"]["audiences"].clone()).unwrap_or_default();
    if audiences.is_empty() {
        audiences = request.access.authenticator.audiences.clone();
    }
    check_attestations(&body["spec"], &audiences)?;
    let mut expiration = body["spec"]["expirationSeconds"].as_i64().unwrap_or(3600);
    check_expiration(expiration)?;
    complete(&mut body, &account, &audiences)?;
    admission::validate(&attributes, &body).await?;

    let mut claims = KubernetesClaims {
        namespace: target.namespace.clone(),
        serviceaccount: BoundObject { name: target.name.clone(), uid: uid.into() },
        ..KubernetesClaims::default()
    };
    let reference = body["spec"]["boundObjectRef"].clone();
    if !reference.is_null() {
        bind(request, &reference, &mut claims).await?;
    }

    let own = audiences.iter().all(|audience| request.access.authenticator.audiences.contains(audience));
    let names = (target.namespace.as_str(), target.name.as_str());
    let binding = enrollment::bind_token(cluster, request.user, names, reference["kind"].as_str(), own).await?;
    if let Some((name, uid)) = binding.node {
        claims.node = Some(BoundObject { name, uid });
    }
    if binding.is_derived {
        expiration = expiration.min(MAX_DERIVED_SECONDS);
    }

    let config = &cluster.config.authentication;
    let longest = tokens.max_life.as_secs() as i64;
    if longest > 0 && expiration > longest {
        request.notes.warn(format!("requested expiration of {expiration} seconds shortened to {longest} seconds"));
        expiration = longest;
    }
    let now = clock::now();
    let seconds = now.duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs() as i64);
    let mut life = expiration;
    if config.extend_token_expiration && claims.pod.is_some() && expiration == POD_TOKEN_EXPIRATION && own {
        claims.warnafter = Some(seconds + expiration);
        // The limit for requested lives does not apply, but an external signer would refuse to exceed its own.
        let signer_limit = tokens.external.as_ref().map(|signer| signer.max_life.as_secs() as i64);
        life = signer_limit.map_or(EXTENDED_EXPIRATION, |limit| limit.min(EXTENDED_EXPIRATION));
    }
    let id = uuid::Uuid::new_v4().to_string();
    let token = tokens.issue(TokenClaims {
        aud: audiences.clone(),
        exp: Some(seconds + life),
        iat: Some(seconds),
        nbf: Some(seconds),
        jti: id.clone(),
        sub: format!("system:serviceaccount:{}:{}", target.namespace, target.name),
        kubernetes: Some(claims),
        source: binding.source,
        ..TokenClaims::default()
    });
    let token = token.await.map_err(|why| StatusError::internal(format!("failed to generate token: {why}")))?;
    request.notes.annotate("authentication.kubernetes.io/issued-credential-id", format!("JTI={id}"));
    let end = now + Duration::from_secs(expiration as u64);
    let answer = json!({
        "kind": KIND,
        "apiVersion": format!("{GROUP}/v1"),
        "metadata": {
            "name": target.name, "namespace": target.namespace, "uid": uid, "creationTimestamp": timestamp::format(now),
        },
        "spec": {"audiences": audiences, "expirationSeconds": expiration, "boundObjectRef": reference},
        "status": {"token": token, "expirationTimestamp": timestamp::format(end)},
    });
    handlers::finish(request, StatusCode::CREATED, answer.to_string().into())
}

/// Fills in what the server decides about a request, so that validating admission sees the token that is signed.
fn complete(body: &mut Value, account: &Value, audiences: &[String]) -> ApiResult<()> {
    let metadata = metadata_mut(body)?;
    for field in ["name", "namespace", "uid"] {
        metadata.insert(field.into(), metadata_text(account, field).into());
    }
    metadata.insert("creationTimestamp".into(), timestamp::now().into());
    body["spec"]["audiences"] = json!(audiences);
    body["status"] = json!({"token": "", "expirationTimestamp": null});
    Ok(())
}

/// What the body says about the service account must be true.
fn check_names(request: &ApiRequest<'_>, body: &Value, account: &Value) -> ApiResult<()> {
    let target = &request.target;
    for (field, wanted) in [("name", &target.name), ("namespace", &target.namespace)] {
        let given = metadata_text(body, field);
        if !given.is_empty() && given != wanted {
            let detail = format!("{given:?}: must match the service account {field} if specified");
            let cause = Cause::invalid(&format!("metadata.{field}"), &detail);
            return Err(StatusError::invalid_kind(GROUP, KIND, &target.name, vec![cause]));
        }
    }
    let given = metadata_text(body, "uid");
    let uid = metadata_text(account, "uid");
    if given.is_empty() || given == uid {
        return Ok(());
    }
    let why = format!("the UID in the token request ({given}) does not match the UID of the service account ({uid})");
    let gate = Gate::TokenRequestServiceAccountUIDValidation;
    if features::enabled(gate) {
        return Err(StatusError::conflict_kind(GROUP, KIND, &target.name, &why));
    }
    let name = gate.name();
    request.notes.warn(format!("{why} but {name} is not enabled. In the future, this will return a conflict error"));
    Ok(())
}

fn check_expiration(seconds: i64) -> ApiResult<()> {
    let why = match seconds {
        ..MIN_EXPIRATION => "may not specify a duration less than 10 minutes",
        MIN_EXPIRATION..=MAX_EXPIRATION => return Ok(()),
        _ => "may not specify a duration larger than 2^32 seconds",
    };
    let cause = Cause::invalid("spec.expirationSeconds", &format!("{seconds}: {why}"));
    Err(StatusError::invalid_kind(GROUP, KIND, "", vec![cause]))
}

/// Kubernetes binds tokens to webhook configurations since 1.37, with an alpha gate.
fn is_webhook_reference(api_version: &str, kind: &str) -> bool {
    api_version == "admissionregistration.k8s.io/v1"
        && matches!(kind, "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration")
        && FeatureGates::current().emulated_minor() >= 37
}

/// Only tokens for webhooks have attestations. Their values are not checked, because [`bind`] refuses such tokens.
fn check_attestations(spec: &Value, audiences: &[String]) -> ApiResult<()> {
    let reference = |field: &str| spec["boundObjectRef"][field].as_str().unwrap_or("");
    let attestations = &spec["attestations"];
    let count = attestations.as_object().map_or(0, kelson_tree::Map::len);
    let invalid = |why: &str| Cause::invalid("spec.attestations", &format!("{attestations}: {why}"));

    let mut causes = Vec::new();
    if is_webhook_reference(reference("apiVersion"), reference("kind")) {
        if audiences.len() != 1 {
            let detail = format!("{}: must be length 1 when bound to a webhook config", Value::from(audiences));
            causes.push(Cause::invalid("spec.audiences", &detail));
        }
        if count != 1 {
            causes.push(invalid("webhook bound requests require exactly one admissionReviewAPIGroups attestation"));
        }
    } else if count > 0 {
        causes.push(invalid("attestations may only be specified with a webhook bound object reference"));
    }
    if causes.is_empty() { Ok(()) } else { Err(StatusError::invalid_kind(GROUP, KIND, "", causes)) }
}

fn cannot_bind(api_version: &str, kind: &str) -> StatusError {
    let gate = Gate::APIServerWebhookAuthenticationToken;
    let lacks_gate = is_webhook_reference(api_version, kind) && !features::enabled(gate);
    let hint = if lacks_gate { format!(" (feature gate {} is disabled)", gate.name()) } else { String::new() };
    let GroupVersion { group, version } = GroupVersion::parse(api_version);
    StatusError::bad_request(format!("cannot bind token to object of type {group}/{version}, Kind={kind}{hint}"))
}

/// Binds the token to a pod, a node or a Secret: it ends with this object.
async fn bind(request: &ApiRequest<'_>, reference: &Value, claims: &mut KubernetesClaims) -> ApiResult<()> {
    let core = &request.cluster.core;
    let text = |field: &str| reference[field].as_str().unwrap_or("");
    let version = text("apiVersion");
    let kind = text("kind");
    let name = text("name");
    let namespace = request.target.namespace.as_str();
    let found = match (version.contains('/'), kind) {
        (false, "Pod") => {
            let pod = read(request, &core.pods, namespace, name).await?;
            let account = &request.target.name;
            if pod["spec"]["serviceAccountName"] != **account {
                return Err(StatusError::bad_request(format!(
                    "cannot bind token for serviceaccount {account:?} to pod running with different serviceaccount name."
                )));
            }
            if let Some(node) = pod["spec"]["nodeName"].as_str().filter(|node| !node.is_empty()) {
                let object = request.cluster.read(&core.nodes, "", node).await?;
                let object: Option<Value> = object.and_then(|text| serde_json::from_slice(&text).ok());
                let uid = object.as_ref().map_or("", |object| metadata_text(object, "uid"));
                claims.node = Some(BoundObject { name: node.into(), uid: uid.into() });
            }
            claims.pod.insert(bound(&pod)).uid.clone()
        }
        (false, "Node") => claims.node.insert(bound(&read(request, &core.nodes, "", name).await?)).uid.clone(),
        (false, "Secret") => {
            claims.secret.insert(bound(&read(request, &core.secrets, namespace, name).await?)).uid.clone()
        }
        _ => return Err(cannot_bind(version, kind)),
    };
    let given = text("uid");
    if !given.is_empty() && given != found {
        let why = format!(
            "the UID in the bound object reference ({given}) does not match the UID in record. The object might have \
             been deleted and then recreated"
        );
        return Err(StatusError::conflict_kind("", kind, name, &why));
    }
    Ok(())
}

fn bound(object: &Value) -> BoundObject {
    BoundObject { name: metadata_text(object, "name").into(), uid: metadata_text(object, "uid").into() }
}

async fn read(request: &ApiRequest<'_>, served: &Served, namespace: &str, name: &str) -> ApiResult<Value> {
    let text = request.cluster.read_stored(served, namespace, name).await?;
    let text = text.ok_or_else(|| StatusError::not_found(&served.resource, name))?;
    serde_json::from_slice(&text).map_err(StatusError::internal)
}
