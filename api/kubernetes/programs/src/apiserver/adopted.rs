//! `--adopted-version`: the API server of a kubeadm cluster that `kelson adopt` has taken over.

use std::sync::Arc;

use anyhow::{Context, Result};
use http::request::Parts;
use http::{Response, StatusCode, header};
use kelson_kube::interceptor::{ApiFailure, InterceptedRequest, Interceptor};
use kelson_kube::{KubernetesVersion, User};
use kelson_wire::kube::Body;
use kelson_wire::store::Store;

use crate::envtest::version::Version;
use crate::flags::values::FlagValues;

const FLAG: &str = "adopted-version";

/// The release that `/version` reports, if the flag names one. It is never older than the emulated version.
pub fn version(values: &FlagValues, emulated_minor: u32) -> Result<Option<(u32, u32, u32)>> {
    let Some(text) = values.optional(FLAG) else { return Ok(None) };
    let named = Version::parse(&text).filter(|version| version.is_served());
    let named = named.with_context(|| format!("--{FLAG} must be X.Y.Z, a release of {}", Version::served_range()))?;
    if named.minor < emulated_minor {
        return Ok(KubernetesVersion::of_minor(emulated_minor).map(KubernetesVersion::numbers));
    }
    Ok(Some((named.major, named.minor, named.patch)))
}

pub fn guard(values: &FlagValues) -> Option<Arc<dyn Interceptor>> {
    values.optional(FLAG).map(|_| Arc::new(KubeadmGuard) as Arc<dyn Interceptor>)
}

/// Stops kubeadm before its first change. An upgrade begins by reading the API server's mirror pod, and a machine that
/// joins the control plane by downloading the keys. `kubeadm reset` and workers read neither.
///
/// This prevents a mistake, and is not access control.
struct KubeadmGuard;

#[async_trait::async_trait]
impl Interceptor for KubeadmGuard {
    fn wrap_store(&self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        store
    }

    fn selects(&self, request: InterceptedRequest<'_>) -> bool {
        let is_first_step = match (request.verb(), request.namespace(), request.resource()) {
            ("get", "kube-system", "pods") => request.name().starts_with("kube-apiserver-"),
            ("get", "kube-system", "secrets") => request.name() == "kubeadm-certs",
            _ => false,
        };
        is_first_step
            && request
                .parts()
                .headers
                .get(header::USER_AGENT)
                .is_some_and(|agent| agent.as_bytes().starts_with(b"kubeadm"))
    }

    async fn intercept(&self, request: InterceptedRequest<'_>) -> Result<Response<Body>, ApiFailure> {
        let message =
            "kubeadm cannot upgrade or join a control plane that runs Kelson: run `kelson adopt --revert` first";
        // kubeadm retries for minutes before it prints an error, but prints a warning at once.
        request.warn(message);
        Err(ApiFailure::new(StatusCode::FORBIDDEN, "Forbidden", message))
    }

    async fn answer_path(&self, _: &User, _: &Parts) -> Option<Result<Response<Body>, ApiFailure>> {
        None
    }
}
