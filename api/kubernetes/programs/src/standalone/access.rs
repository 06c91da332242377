//! Authentication and authorization of requests for health and metrics. Both are delegated to the API server.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use http::request::Parts;
use http::{HeaderMap, StatusCode, header};
use kelson_kube::User;
use kelson_objects::Object;
use kelson_objects::authentication::{TokenReview, UserInfo};
use kelson_objects::authorization::SubjectAccessReview;
use kelson_objects::core::ConfigMap;
use kelson_wire::kube::{Client, Gvr, Kubeconfig, RestConfig};
use serde_json::{Value, json};

use crate::apiserver::files::content;
use crate::flags::values::FlagValues;

const TOKEN_REVIEWS: Gvr = review("authentication.k8s.io", "tokenreviews", "TokenReview");
const ACCESS_REVIEWS: Gvr = review("authorization.k8s.io", "subjectaccessreviews", "SubjectAccessReview");

const fn review(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: false }
}

/// Decides on requests. Without a client for a review, tokens are not accepted and only `system:masters` is allowed.
pub struct Access {
    authentication: Option<Client>,
    authorization: Option<Client>,
    /// Paths that need no authorization. One that ends with `*` is a prefix.
    open_paths: Vec<String>,
}

impl Access {
    pub fn new(values: &FlagValues) -> Result<Access> {
        let client = |flag: &str| -> Result<Option<Client>> {
            let config = match values.text(flag).as_str() {
                "" => Kubeconfig::in_cluster().ok().map(RestConfig::from),
                file => Some(RestConfig::load(Path::new(file)).with_context(|| format!("--{flag}"))?),
            };
            config.map(|config| kelson_process::client::new(&config, values.program.command)).transpose()
        };
        Ok(Access {
            authentication: client("authentication-kubeconfig")?,
            authorization: client("authorization-kubeconfig")?,
            open_paths: values.list("authorization-always-allow-paths"),
        })
    }

    /// Asks the API server of `client` for both reviews. The health pages are open.
    pub fn delegated_to(client: Client) -> Access {
        let open_paths = ["/healthz", "/livez", "/readyz"].map(String::from).into();
        Access { authentication: Some(client.clone()), authorization: Some(client), open_paths }
    }

    /// Returns the authorities of client certificates: those of the flag, or those that the API server publishes.
    pub async fn client_ca(&self, values: &FlagValues) -> Result<Option<String>> {
        let named = content(values, "client-ca-file")?;
        let looks_up = named.is_none() && !values.switch("authentication-skip-lookup");
        let Some(client) = self.authentication.as_ref().filter(|_| looks_up) else { return Ok(named) };
        match client.get::<ConfigMap>(&Gvr::CONFIG_MAPS, "kube-system", "extension-apiserver-authentication").await {
            Ok(map) => Ok(map.data().get("client-ca-file").filter(|pem| !pem.is_empty()).map(String::from)),
            Err(error) if error.is_not_found() || values.switch("authentication-tolerate-lookup-failure") => {
                tracing::warn!(%error, "client certificates are not accepted; name their CA with --client-ca-file");
                Ok(None)
            }
            Err(error) => Err(error).context("unable to load configmap based client-ca-file"),
        }
    }

    /// Checks a request. `certificate` is the user of the connection.
    ///
    /// # Errors
    /// The status of the response.
    pub async fn check(&self, certificate: Option<Arc<User>>, request: &Parts) -> Result<(), StatusCode> {
        let path = request.uri.path();
        let user = match certificate {
            Some(user) => {
                json!({"username": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra}).into()
            }
            None => self.authenticate(&request.headers).await?,
        };
        let covers = |open: &String| open.strip_suffix('*').map_or(open == path, |prefix| path.starts_with(prefix));
        if user.groups().contains("system:masters") || self.open_paths.iter().any(covers) {
            return Ok(());
        }
        let spec = json!({
            "user": user.username(), "uid": user.uid(), "groups": user.groups(), "extra": user.extra(),
            "nonResourceAttributes": {"path": path, "verb": request.method.as_str().to_ascii_lowercase()},
        });
        let client = self.authorization.as_ref().ok_or(StatusCode::FORBIDDEN)?;
        let review = ask(client, &ACCESS_REVIEWS, spec).await.unwrap_or_default();
        let status = SubjectAccessReview::of(&review).status().present().ok_or(StatusCode::INTERNAL_SERVER_ERROR)?;
        if status.allowed() { Ok(()) } else { Err(StatusCode::FORBIDDEN) }
    }

    /// Returns the user of a request, in the form of a TokenReview.
    async fn authenticate(&self, headers: &HeaderMap) -> Result<UserInfo, StatusCode> {
        let credentials = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let token = credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let (Some((_, token)), Some(client)) = (token, &self.authentication) else {
            return Ok(json!({"username": "system:anonymous", "groups": ["system:unauthenticated"]}).into());
        };
        let review = ask(client, &TOKEN_REVIEWS, json!({"token": token.trim()})).await.unwrap_or_default();
        let status = TokenReview::of(&review).status();
        if status.authenticated() { Ok(status.user().clone()) } else { Err(StatusCode::UNAUTHORIZED) }
    }
}

/// Returns the response to a review. `None` if it fails.
async fn ask(client: &Client, gvr: &Gvr, spec: Value) -> Option<Value> {
    let review = json!({"apiVersion": gvr.api_version(), "kind": gvr.kind, "spec": spec});
    let response = client.create::<Value>(gvr, "", &review).await;
    let response = response.inspect_err(|error| tracing::warn!(%error, "a {} failed", gvr.kind));
    response.ok()
}
