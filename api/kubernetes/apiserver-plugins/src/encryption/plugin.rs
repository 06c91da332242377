//! Calls to a KMS plugin, and their messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kelson_wire::grpc;
use prost::Message;

use super::config::KmsSpec;
use crate::metrics::{Metric, Registry};
use crate::traces::Span;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);
static LATENCY: Metric = Metric::histogram(
    "apiserver_envelope_encryption_kms_operations_latency_seconds",
    &["grpc_status_code", "method_name", "provider_name"],
    &[0.0001, 0.0004, 0.0016, 0.0064, 0.0256, 0.1024, 0.4096, 1.6384, 6.5536, 26.2144],
    "Time for a call to a KMS plugin.",
);

/// A server that encrypts keys with a key that it does not reveal.
pub(super) struct Plugin {
    pub name: String,
    socket: String,
    timeout: Duration,
    pub registry: Arc<Registry>,
}

impl Plugin {
    pub fn new(spec: &KmsSpec, registry: Arc<Registry>) -> Plugin {
        let timeout = spec.timeout.unwrap_or(DEFAULT_TIMEOUT);
        Plugin { name: spec.name.clone(), socket: spec.socket().into(), timeout, registry }
    }

    pub async fn call<M: Message + Default>(&self, method: &str, request: impl Message) -> Result<M, String> {
        let started = Instant::now();
        let request = grpc::frame(&request);
        let span = Span::rpc(method);
        let result = grpc::unary(&self.socket, method, request, self.timeout).await;
        span.into_iter().filter(|_| result.is_err()).for_each(|mut span| span.fail());
        let code = result.as_ref().map_or_else(|error| error.code, |_| "OK");
        self.registry.observe(&LATENCY, &[code, method, &self.name], started.elapsed().as_secs_f64());
        result.map_err(|error| error.to_string())
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct StatusResponse {
    #[prost(string, tag = "1")]
    pub version: String,
    #[prost(string, tag = "2")]
    pub healthz: String,
    #[prost(string, tag = "3")]
    pub key_id: String,
}

/// `EncryptRequest` and `DecryptRequest` of KMS v2. The first has no key and no annotations.
#[derive(Clone, PartialEq, Message)]
pub(super) struct KeyRequest {
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
    #[prost(string, tag = "2")]
    pub uid: String,
    #[prost(string, tag = "3")]
    pub key_id: String,
    #[prost(btree_map = "string, bytes", tag = "4")]
    pub annotations: BTreeMap<String, Vec<u8>>,
}

/// `EncryptResponse` and `DecryptResponse` of both versions. Only the first of v2 has a key and annotations.
#[derive(Clone, PartialEq, Message)]
pub(super) struct KeyResponse {
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
    #[prost(string, tag = "2")]
    pub key_id: String,
    #[prost(btree_map = "string, bytes", tag = "3")]
    pub annotations: BTreeMap<String, Vec<u8>>,
}

/// `VersionRequest`, `EncryptRequest` and `DecryptRequest` of KMS v1.
#[derive(Clone, PartialEq, Message)]
pub(super) struct VersionedRequest {
    #[prost(string, tag = "1")]
    pub version: String,
    #[prost(bytes = "vec", tag = "2")]
    pub data: Vec<u8>,
}
