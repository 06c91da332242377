//! What a scheduler needs of its cluster, and which of it is missing. Readiness follows from this.
//!
//! The rights are asked for, so a standby and an idle leader know them before a request fails.

use std::time::Duration;

use futures_util::future::BoxFuture;
use kelson_objects::coordination::Lease;
use kelson_objects::json_view;
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams};
use kelson_wire::url::format_url;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::binding::DEFAULT_SCHEDULER;
use crate::kinds::{QUEUED_GROUPS, QUEUES, TOPOLOGIES};
use crate::settings::Settings;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Most rights that one message names.
const MAX_NAMED_RIGHTS: usize = 12;
const ACCESS_REVIEWS: Gvr =
    Gvr { resource: "selfsubjectaccessreviews", kind: "SelfSubjectAccessReview", ..Gvr::SUBJECT_ACCESS_REVIEWS };

/// A resource, its subresource, and verbs.
type Rule = (Gvr, &'static str, &'static [&'static str]);

const READ: &[&str] = &["list", "watch"];
/// No scheduler works without these.
const BASIC_RULES: &[Rule] = &[
    (Gvr::NODES, "", READ),
    (Gvr::NAMESPACES, "", READ),
    (Gvr::PODS, "", &["get", "list", "watch", "delete"]),
    (Gvr::PODS, "binding", &["create"]),
    (Gvr::PODS, "status", &["patch"]),
];
/// The owners of pods are not among these: a pod whose owner cannot be read waits with that reason.
const QUEUE_RULES: &[Rule] = &[
    (QUEUES, "", READ),
    (QUEUES, "status", &["patch"]),
    (QUEUED_GROUPS, "", &["get", "list", "watch", "create", "update"]),
    (QUEUED_GROUPS, "status", &["patch"]),
    (Gvr::PODS, "", &["patch"]),
    (Gvr::PRIORITY_CLASSES, "", READ),
    (Gvr::JOBS, "", READ),
    (Gvr::STORAGE_CLASSES, "", READ),
    (Gvr::CSI_DRIVERS, "", READ),
    (Gvr::CSI_NODES, "", READ),
    (Gvr::STORAGE_CAPACITIES, "", READ),
    (Gvr::VOLUME_ATTACHMENTS, "", READ),
    (Gvr::VOLUMES, "", &["list", "watch", "patch"]),
    (Gvr::VOLUME_CLAIMS, "", &["list", "watch", "patch"]),
    (Gvr::RESOURCE_SLICES, "", READ),
    (Gvr::DEVICE_CLASSES, "", READ),
    (Gvr::RESOURCE_CLAIMS, "", &["list", "watch", "patch"]),
    (Gvr::RESOURCE_CLAIMS, "status", &["patch"]),
];

#[derive(Clone, Debug)]
struct Right {
    gvr: Gvr,
    subresource: &'static str,
    verb: &'static str,
    /// Empty for all.
    namespace: String,
    name: String,
}

impl Right {
    fn describe(&self) -> String {
        let mut text = format!("{} {}", self.verb, qualified(&self.gvr));
        if !self.subresource.is_empty() {
            text.extend(["/", self.subresource]);
        }
        if !self.name.is_empty() {
            text.extend([" ", self.name.as_str()]);
        }
        if !self.namespace.is_empty() {
            text.extend([" in ", self.namespace.as_str()]);
        }
        text
    }
}

#[derive(Clone, Debug)]
enum Requirement {
    Right(Right),
    Kind(Gvr),
    /// No other scheduler holds the lease. That one would not place the pods of `profile`.
    OwnLease {
        namespace: String,
        name: String,
        profile: String,
    },
}

#[json_view]
struct AccessReview {
    status: AccessStatus,
}

#[json_view]
struct AccessStatus {
    allowed: bool,
}

/// The rights, kinds and lease that a scheduler with some settings needs.
#[derive(Debug)]
pub struct Requirements {
    all: Vec<Requirement>,
    /// Those that the last check has not found to be met.
    open: Vec<Requirement>,
    /// The first profile that kube-scheduler does not have.
    own_profile: Option<String>,
}

impl Requirements {
    /// Returns those of a scheduler without an election.
    pub fn new(settings: &Settings) -> Requirements {
        let mut rules = BASIC_RULES.to_vec();
        let mut kinds = Vec::new();
        if settings.extensions.queues().is_some() {
            rules.extend(QUEUE_RULES);
            kinds.extend([QUEUES, QUEUED_GROUPS]);
            if settings.extensions.profiles.iter().any(|profile| profile.topology_levels.is_some()) {
                rules.push((TOPOLOGIES, "", READ));
                kinds.push(TOPOLOGIES);
            }
        }

        let mut all: Vec<Requirement> = kinds.into_iter().map(Requirement::Kind).collect();
        for (gvr, subresource, verbs) in rules {
            let right = |verb| Right { gvr, subresource, verb, namespace: String::new(), name: String::new() };
            all.extend(verbs.iter().copied().map(right).map(Requirement::Right));
        }
        if let Some(sharing) = settings.extensions.queues().and_then(|queues| queues.gpu_sharing.as_ref()) {
            let namespace = sharing.namespace.clone();
            let reserve = Right { gvr: Gvr::PODS, subresource: "", verb: "create", namespace, name: String::new() };
            all.push(Requirement::Right(reserve));
        }

        let mut profiles = settings.config.profiles.iter().map(|profile| &*profile.core.name);
        let own_profile = profiles.find(|name| *name != DEFAULT_SCHEDULER).map(String::from);
        Requirements { open: all.clone(), all, own_profile }
    }

    /// Adds those of a candidate for a lease.
    #[must_use]
    pub fn with_lease(mut self, namespace: &str, name: &str) -> Requirements {
        // A creation is authorized before the object's name is known.
        for (verb, name) in [("get", name), ("update", name), ("create", "")] {
            let right =
                Right { gvr: Gvr::LEASES, subresource: "", verb, namespace: namespace.into(), name: name.into() };
            self.all.push(Requirement::Right(right));
        }
        if let Some(profile) = self.own_profile.clone() {
            self.all.push(Requirement::OwnLease { namespace: namespace.into(), name: name.into(), profile });
        }
        self.reset();
        self
    }

    /// Makes the next check cover all requirements.
    pub fn reset(&mut self) {
        self.open.clone_from(&self.all);
    }

    /// Checks the requirements that were not met before, with one request after the other. Returns a line for each
    /// problem, with its remedy.
    #[inline(never)]
    pub fn check<'a>(&'a mut self, client: &'a Client) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let mut unmet = Vec::new();
            for requirement in &self.open {
                match tokio::time::timeout(REQUEST_TIMEOUT, requirement.is_met(client)).await {
                    Ok(Ok(true)) => {}
                    Ok(Ok(false)) => unmet.push(requirement.clone()),
                    Ok(Err(error)) => return vec![format!("a request to the API server has failed: {error}")],
                    Err(_) => return vec!["the API server does not answer".into()],
                }
            }
            self.open = unmet;
            problems(&self.open)
        })
    }
}

impl Requirement {
    async fn is_met(&self, client: &Client) -> Result<bool, ApiError> {
        match self {
            Requirement::Right(right) => Ok(is_allowed(client, right).await? || !is_served(client, &right.gvr).await?),
            Requirement::Kind(gvr) => {
                let page = ListParams { limit: 1, ..ListParams::default() };
                match client.list::<IgnoredAny>(gvr, "", &page).await {
                    Ok(_) => Ok(true),
                    Err(ApiError::Status { code: 404, .. }) => Ok(false),
                    Err(ApiError::Status { code: 403, .. }) => is_served(client, gvr).await,
                    Err(error) => Err(error),
                }
            }
            Requirement::OwnLease { namespace, name, .. } => {
                match client.get::<Lease>(&Gvr::LEASES, namespace, name).await {
                    Ok(lease) => Ok(!is_upstream_identity(lease.spec().holder_identity().unwrap_or_default())),
                    Err(ApiError::Status { code: 403 | 404, .. }) => Ok(true),
                    Err(error) => Err(error),
                }
            }
        }
    }
}

/// The identity of kube-scheduler is a host name and a UUID. Kelson's ends with a process ID.
fn is_upstream_identity(identity: &str) -> bool {
    identity.rsplit_once('_').is_some_and(|(_, end)| uuid::Uuid::try_parse(end).is_ok())
}

async fn is_allowed(client: &Client, right: &Right) -> Result<bool, ApiError> {
    let attributes = json!({
        "group": right.gvr.group, "resource": right.gvr.resource, "subresource": right.subresource,
        "verb": right.verb, "namespace": right.namespace, "name": right.name,
    });
    let review = json!({
        "apiVersion": ACCESS_REVIEWS.api_version(), "kind": ACCESS_REVIEWS.kind,
        "spec": {"resourceAttributes": attributes},
    });
    match client.create::<AccessReview>(&ACCESS_REVIEWS, "", &review).await {
        Ok(review) => Ok(review.status.allowed),
        // A cluster that takes this question from its users must not keep a working scheduler from being ready.
        Err(ApiError::Status { code: 403 | 404, .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Whether the cluster has the API version of a resource. A request without the right gets 403 in either case.
async fn is_served(client: &Client, gvr: &Gvr) -> Result<bool, ApiError> {
    if gvr.group.is_empty() {
        return Ok(true);
    }
    match client.get_path::<IgnoredAny>(&format_url!("/apis/{}/{}", gvr.group, gvr.version), &[]).await {
        Ok(_) | Err(ApiError::Status { code: 403, .. }) => Ok(true),
        Err(ApiError::Status { code: 404, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the name of a resource as kubectl takes it.
fn qualified(gvr: &Gvr) -> String {
    if gvr.group.is_empty() { gvr.resource.into() } else { format!("{}.{}", gvr.resource, gvr.group) }
}

fn problems(unmet: &[Requirement]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut kinds = Vec::new();
    let mut rights = Vec::new();
    for requirement in unmet {
        match requirement {
            Requirement::Kind(gvr) => kinds.push(format!("{} ({})", qualified(gvr), gvr.version)),
            Requirement::Right(right) => rights.push(right.describe()),
            Requirement::OwnLease { namespace, name, profile } => problems.push(format!(
                "another scheduler holds the lease {namespace}/{name}, so the pods of {profile} are not scheduled. To \
                 run beside kube-scheduler, remove the profile {DEFAULT_SCHEDULER} and do not name that lease"
            )),
        }
    }

    if !kinds.is_empty() {
        let kinds = kinds.join(", ");
        problems.push(format!("the cluster lacks {kinds}; run `kelson scheduler --print-crds | kubectl apply -f -`"));
    }
    if !rights.is_empty() {
        let further = rights.drain(rights.len().min(MAX_NAMED_RIGHTS)..).count();
        rights.extend((further > 0).then(|| format!("and {further} more")));
        let rights = rights.join(", ");
        problems.push(format!("the scheduler's user is forbidden to {rights}; bind a role with these rights to it"));
    }
    problems
}
