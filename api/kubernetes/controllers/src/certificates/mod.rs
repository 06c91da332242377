//! CertificateSigningRequests: approval of node certificates, the signers of Kubernetes, and removal of old requests.

mod enrollment;
mod issuer;
mod plan;
mod pod_requests;
mod request;
mod trust_bundle;

pub(crate) use pod_requests::PodRequestCleaner;
pub(crate) use trust_bundle::TrustBundlePublisher;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kelson_objects::authorization::SubjectAccessReview;
use kelson_objects::core;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, timestamp};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::config::SigningAuthority;
use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{CertificateRequest, now_seconds, seconds};
use issuer::Issuer;
use plan::Step;
use request::{NODE_PREFIX, Request};

/// Longest time in seconds after which a request that was not approved is checked again. A younger request waits as
/// long as it has existed, because permissions and addresses often follow shortly.
const MAX_RECHECK: u64 = 60;
/// Time in seconds for which a request may have an IP address that its node does not report.
const ADDRESS_GRACE: i64 = 3;

/// How the names and addresses of a serving certificate relate to those of its node.
enum Addresses {
    Own,
    /// The node does not report one of the IP addresses, as after a change of its address.
    Outdated,
    /// An administrator has to decide.
    Other,
}

/// The parts of the certificates controller that are selected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CertificateDuties {
    pub approves: bool,
    pub signs: bool,
    pub cleans: bool,
}

/// The certificates controller. Its keys are names of requests.
pub(crate) struct Certificates {
    context: Arc<ControllerContext>,
    requests: Arc<Informer<CertificateRequest>>,
    queue: WorkQueue,
    duties: CertificateDuties,
    /// Issuer of all signers that have none of their own.
    issuer: Option<Issuer>,
    own_issuers: BTreeMap<String, Issuer>,
    approves_serving: bool,
}

impl Certificates {
    /// Creates the controller and registers it with the shared informers.
    ///
    /// # Errors
    /// Returns an error if the configured authority is invalid.
    pub(crate) fn new(context: &Arc<ControllerContext>, duties: CertificateDuties) -> Result<Arc<Certificates>, Error> {
        let config = &context.config;
        let issuer_of = |authority: &SigningAuthority| Issuer::new(authority, config.cluster_signing_duration);
        let issuer = config.cluster_signing.as_ref().map(issuer_of).transpose()?;
        let mut own_issuers = BTreeMap::new();
        for (signer, authority) in &config.signers {
            own_issuers.insert(signer.clone(), issuer_of(authority)?);
        }
        let this = Arc::new(Certificates {
            context: context.clone(),
            requests: context.watch(Gvr::CERTIFICATE_REQUESTS),
            queue: WorkQueue::new(Duration::ZERO),
            duties,
            issuer,
            own_issuers,
            approves_serving: duties.approves && config.approve_kubelet_serving,
        });
        this.on_change(&this.requests, |this, delta| this.queue.add(delta.latest().metadata.name.clone()));
        Ok(this)
    }

    /// Asks the API server whether the user of a request may create this subresource.
    async fn is_allowed(&self, object: &CertificateRequest, subresource: &str) -> Result<bool, Error> {
        let spec = &object.spec;
        let review = json!({
            "apiVersion": Gvr::SUBJECT_ACCESS_REVIEWS.api_version(), "kind": Gvr::SUBJECT_ACCESS_REVIEWS.kind,
            "spec": {
                "user": spec.username, "uid": spec.uid, "groups": spec.groups, "extra": spec.extra,
                "resourceAttributes": {
                    "group": Gvr::CERTIFICATE_REQUESTS.group, "version": "*", "resource": Gvr::CERTIFICATE_REQUESTS.resource,
                    "subresource": subresource, "verb": "create",
                },
            },
        });
        match self.context.client.create::<SubjectAccessReview>(&Gvr::SUBJECT_ACCESS_REVIEWS, "", &review).await {
            Ok(review) => Ok(review.status().allowed()),
            // An API server without authorization approves nothing.
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// A kubelet reports its addresses itself, so that of the API server's Service never counts as its own.
    async fn compare_addresses(&self, request: &Request) -> Result<Addresses, Error> {
        let node = request.common_name.strip_prefix(NODE_PREFIX).unwrap_or_default();
        let client = &self.context.manager;
        let Some(node) = self.context.manager_api(&Gvr::NODES).get_live::<core::Node>("", node).await? else {
            return Ok(Addresses::Other);
        };
        let known: Vec<&str> = node.status().addresses().iter().map(core::NodeAddress::address).collect();
        let is_reported = |address: &IpAddr| known.iter().any(|known| known.parse() == Ok(*address));
        if !known.is_empty() && !request.ip_addresses.iter().all(is_reported) {
            return Ok(Addresses::Outdated);
        }
        let service: core::Service = client.get(&Gvr::SERVICES, "default", "kubernetes").await?;
        let api_server = service.spec().cluster_ip().parse::<IpAddr>().ok();
        let is_known = |address: &IpAddr| {
            let is_reserved = address.to_canonical().is_loopback() || Some(address.to_canonical()) == api_server;
            !is_reserved && is_reported(address)
        };
        // Pods find a Service as `NAME.NAMESPACE`, too.
        let is_service = |name: &String| {
            let name = name.trim_end_matches('.').to_ascii_lowercase();
            name.split_once('.').is_some_and(|(_, namespace)| self.context.namespaces.get(namespace).is_some())
        };
        let is_own = request.dns_names.iter().all(|name| known.contains(&name.as_str()) && !is_service(name))
            && request.ip_addresses.iter().all(is_known);
        Ok(if is_own { Addresses::Own } else { Addresses::Other })
    }

    /// Adds a condition, by way of the subresource `approval` or `status`.
    async fn add_condition(
        &self,
        object: &CertificateRequest,
        subresource: &str,
        (kind, reason, message): (&str, &str, &str),
    ) -> Result<(), Error> {
        let meta = &object.metadata;
        let now = timestamp::now();
        let mut conditions = json!(object.status.conditions);
        if let Some(conditions) = conditions.as_array_mut() {
            conditions.push(json!({
                "type": kind, "status": "True", "reason": reason, "message": message,
                "lastUpdateTime": now, "lastTransitionTime": now,
            }));
        }
        let patch = json!({"metadata": control::guard(meta), "status": {"conditions": conditions}});
        self.context.api(&Gvr::CERTIFICATE_REQUESTS).patch_part::<IgnoredAny>(meta, subresource, &patch).await.map(drop)
    }

    async fn approve(&self, object: &CertificateRequest, message: &str) -> Result<(), Error> {
        self.add_condition(object, "approval", ("Approved", "AutoApproved", message)).await
    }

    fn issuer(&self, object: &CertificateRequest) -> Option<&Issuer> {
        self.own_issuers.get(&object.spec.signer_name).or(self.issuer.as_ref()).filter(|_| self.duties.signs)
    }

    async fn issue(&self, object: &CertificateRequest, request: &Request) -> Result<(), Error> {
        let Some(issuer) = self.issuer(object) else { return Ok(()) };
        let spec = &object.spec;
        let meta = &object.metadata;
        let request = enrollment::with_enrollment(object, request);
        // TLS checks certificates in real time.
        let certificate = issuer.issue(&request, &spec.usages, spec.expiration_seconds, SystemTime::now())?;
        let status = json!({"certificate": BASE64_STANDARD.encode(certificate)});
        self.context.api(&Gvr::CERTIFICATE_REQUESTS).set_status_if_unchanged(meta, status).await
    }
}

queued!(Certificates, "certificate signing request");

impl Controller for Certificates {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(object) = self.requests.get(key) else { return Ok(None) };
        let request = request::parse(&object.request_pem());
        let now = now_seconds();
        let age = now.saturating_sub(seconds(object.metadata.creation_timestamp.as_deref()));
        let recheck = Duration::from_secs(u64::try_from(age).unwrap_or(0).clamp(1, MAX_RECHECK));
        let can_issue = self.issuer(&object).is_some();
        let step = match self.duties.cleans {
            true => plan::plan(&object, request.as_ref(), can_issue, self.approves_serving, now),
            false => plan::answer(&object, request.as_ref(), can_issue, self.approves_serving),
        };
        match (step, &request) {
            (Step::Wait(delay), _) => return Ok(delay),
            (Step::Delete, _) => self.context.api(&Gvr::CERTIFICATE_REQUESTS).delete(&object.metadata).await?,
            (Step::Fail(message), _) => {
                self.add_condition(&object, "status", ("Failed", "SignerValidationFailure", &message)).await?;
            }
            (Step::Issue, Ok(request)) => self.issue(&object, request).await?,
            (Step::Approve(options), _) => {
                for (subresource, message) in options.into_iter().filter(|_| self.duties.approves) {
                    if self.is_allowed(&object, subresource).await? {
                        self.approve(&object, message).await?;
                        return Ok(None);
                    }
                }
                return Ok(Some(recheck));
            }
            (Step::ApproveServing, Ok(request)) => match self.compare_addresses(request).await? {
                Addresses::Own => {
                    let message = "Auto approving kubelet serving certificate with the addresses of its node.";
                    self.approve(&object, message).await?;
                }
                // A kubelet that starts with a new address can ask for the old one, and waits 15 minutes for an answer.
                Addresses::Outdated if age >= ADDRESS_GRACE => {
                    let message = "The request has an IP address that its node does not report.";
                    self.add_condition(&object, "approval", ("Denied", "AddressNotReported", message)).await?;
                }
                Addresses::Outdated | Addresses::Other => return Ok(Some(recheck)),
            },
            (Step::Issue | Step::ApproveServing, Err(_)) => {}
        }
        // The written object queues the key again.
        Ok(None)
    }
}

#[cfg(test)]
pub(crate) use issuer::tests::{authority, request as certificate_request};
