//! A Kubernetes client over raw JSON: paths, verbs, errors. Types are the caller's own views.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http::{Method, Request, StatusCode, header};
use http_body_util::BodyExt;
use kelson_objects::json_view;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::failure_cause::FailureCause;
use super::transport::{Body, BoxError, BriefResponse, Transport};
use super::tree_channel::TreeChannel;
use crate::clock::activity::Busy;
use crate::url::{self, Escaped, InvalidUrl, push_segment};

/// Media type of what is sent and asked for.
const JSON: &str = "application/json";

/// Header with which a watch declares that it has no use for `metadata.managedFields`, about half of a pod's text.
/// Kelson's API server then leaves them out where that is cheap, and other servers ignore it.
pub const OMIT_MANAGED_FIELDS: &str = "kelson-omit-managed-fields";

/// Longest response that is read whole, in bytes.
const MAX_RESPONSE: usize = 1 << 30;

/// One resource: where its objects are served and what they are called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Gvr {
    /// API group, empty for the core group.
    pub group: &'static str,
    pub version: &'static str,
    /// Plural, lower case: the path segment.
    pub resource: &'static str,
    pub kind: &'static str,
    pub namespaced: bool,
}

macro_rules! resources {
    ($($name:ident = $group:literal $version:literal $resource:literal $kind:literal $namespaced:literal;)*) => {
        impl Gvr {
            $(#[doc = concat!("`", $resource, "`")] pub const $name: Gvr = Gvr {
                group: $group, version: $version, resource: $resource, kind: $kind, namespaced: $namespaced,
            };)*
        }
    };
}

resources! {
    NAMESPACES = "" "v1" "namespaces" "Namespace" false;
    NODES = "" "v1" "nodes" "Node" false;
    PODS = "" "v1" "pods" "Pod" true;
    SERVICES = "" "v1" "services" "Service" true;
    ENDPOINTS = "" "v1" "endpoints" "Endpoints" true;
    CONFIG_MAPS = "" "v1" "configmaps" "ConfigMap" true;
    SECRETS = "" "v1" "secrets" "Secret" true;
    SERVICE_ACCOUNTS = "" "v1" "serviceaccounts" "ServiceAccount" true;
    EVENTS = "" "v1" "events" "Event" true;
    ENDPOINT_SLICES = "discovery.k8s.io" "v1" "endpointslices" "EndpointSlice" true;
    LEASES = "coordination.k8s.io" "v1" "leases" "Lease" true;
    DEPLOYMENTS = "apps" "v1" "deployments" "Deployment" true;
    REPLICA_SETS = "apps" "v1" "replicasets" "ReplicaSet" true;
    DAEMON_SETS = "apps" "v1" "daemonsets" "DaemonSet" true;
    CONTROLLER_REVISIONS = "apps" "v1" "controllerrevisions" "ControllerRevision" true;
    JOBS = "batch" "v1" "jobs" "Job" true;
    VOLUME_CLAIMS = "" "v1" "persistentvolumeclaims" "PersistentVolumeClaim" true;
    VOLUMES = "" "v1" "persistentvolumes" "PersistentVolume" false;
    REPLICATION_CONTROLLERS = "" "v1" "replicationcontrollers" "ReplicationController" true;
    RESOURCE_QUOTAS = "" "v1" "resourcequotas" "ResourceQuota" true;
    CUSTOM_RESOURCE_DEFINITIONS = "apiextensions.k8s.io" "v1" "customresourcedefinitions" "CustomResourceDefinition" false;
    API_SERVICES = "apiregistration.k8s.io" "v1" "apiservices" "APIService" false;
    STATEFUL_SETS = "apps" "v1" "statefulsets" "StatefulSet" true;
    SUBJECT_ACCESS_REVIEWS = "authorization.k8s.io" "v1" "subjectaccessreviews" "SubjectAccessReview" false;
    AUTOSCALERS = "autoscaling" "v2" "horizontalpodautoscalers" "HorizontalPodAutoscaler" true;
    CRON_JOBS = "batch" "v1" "cronjobs" "CronJob" true;
    CERTIFICATE_REQUESTS = "certificates.k8s.io" "v1" "certificatesigningrequests" "CertificateSigningRequest" false;
    TRUST_BUNDLES = "certificates.k8s.io" "v1" "clustertrustbundles" "ClusterTrustBundle" false;
    POD_CERTIFICATE_REQUESTS = "certificates.k8s.io" "v1" "podcertificaterequests" "PodCertificateRequest" true;
    IP_ADDRESSES = "networking.k8s.io" "v1" "ipaddresses" "IPAddress" false;
    NETWORK_POLICIES = "networking.k8s.io" "v1" "networkpolicies" "NetworkPolicy" true;
    SERVICE_CIDRS = "networking.k8s.io" "v1" "servicecidrs" "ServiceCIDR" false;
    RUNTIME_CLASSES = "node.k8s.io" "v1" "runtimeclasses" "RuntimeClass" false;
    DISRUPTION_BUDGETS = "policy" "v1" "poddisruptionbudgets" "PodDisruptionBudget" true;
    CLUSTER_ROLES = "rbac.authorization.k8s.io" "v1" "clusterroles" "ClusterRole" false;
    DEVICE_CLASSES = "resource.k8s.io" "v1" "deviceclasses" "DeviceClass" false;
    DEVICE_TAINT_RULES = "resource.k8s.io" "v1" "devicetaintrules" "DeviceTaintRule" false;
    RESOURCE_CLAIMS = "resource.k8s.io" "v1" "resourceclaims" "ResourceClaim" true;
    RESOURCE_CLAIM_TEMPLATES = "resource.k8s.io" "v1" "resourceclaimtemplates" "ResourceClaimTemplate" true;
    RESOURCE_SLICES = "resource.k8s.io" "v1" "resourceslices" "ResourceSlice" false;
    PRIORITY_CLASSES = "scheduling.k8s.io" "v1" "priorityclasses" "PriorityClass" false;
    POD_GROUPS = "scheduling.k8s.io" "v1beta1" "podgroups" "PodGroup" true;
    CSI_DRIVERS = "storage.k8s.io" "v1" "csidrivers" "CSIDriver" false;
    CSI_NODES = "storage.k8s.io" "v1" "csinodes" "CSINode" false;
    STORAGE_CAPACITIES = "storage.k8s.io" "v1" "csistoragecapacities" "CSIStorageCapacity" true;
    STORAGE_CLASSES = "storage.k8s.io" "v1" "storageclasses" "StorageClass" false;
    VOLUME_ATTACHMENTS = "storage.k8s.io" "v1" "volumeattachments" "VolumeAttachment" false;
    ATTRIBUTES_CLASSES = "storage.k8s.io" "v1" "volumeattributesclasses" "VolumeAttributesClass" false;
    STORAGE_MIGRATIONS = "storagemigration.k8s.io" "v1" "storageversionmigrations" "StorageVersionMigration" false;
}

impl Gvr {
    /// `v1` or `apps/v1`.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.to_string() } else { format!("{}/{}", self.group, self.version) }
    }

    /// Path of the collection, or of one object, or of its subresource. An empty namespace means all of them.
    ///
    /// All parts are escaped. If one cannot be a [segment](Escaped::Segment), requests for the path fail unsent.
    pub fn path(&self, namespace: &str, name: &str, subresource: &str) -> String {
        let parts = [self.group, self.version, namespace, self.resource, name, subresource];
        let mut path =
            String::with_capacity("/apis///namespaces////".len() + parts.map(str::len).iter().sum::<usize>());
        if self.group.is_empty() {
            path.push_str("/api");
        } else {
            path.push_str("/apis");
            push_segment(&mut path, self.group);
        }
        push_segment(&mut path, self.version);
        if self.namespaced && !namespace.is_empty() {
            path.push_str("/namespaces");
            push_segment(&mut path, namespace);
        }
        push_segment(&mut path, self.resource);
        // A subresource must not take the place of a missing name.
        if !name.is_empty() || !subresource.is_empty() {
            push_segment(&mut path, name);
        }
        // The subresource `proxy` is followed by a path.
        for segment in subresource.split_terminator('/') {
            push_segment(&mut path, segment);
        }
        if subresource.ends_with('/') {
            path.push('/');
        }
        path
    }
}

/// The four kinds of patch, which requests name by media type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchKind {
    /// RFC 6902.
    Json,
    /// RFC 7386.
    Merge,
    /// Kubernetes strategic merge: lists merge by key.
    Strategic,
}

impl PatchKind {
    /// The `Content-Type` of such a patch.
    pub fn media_type(self) -> &'static str {
        match self {
            PatchKind::Json => "application/json-patch+json",
            PatchKind::Merge => "application/merge-patch+json",
            PatchKind::Strategic => "application/strategic-merge-patch+json",
        }
    }
}

/// Options of a server-side apply.
#[derive(Clone, Copy, Debug)]
pub struct ApplyOptions<'a> {
    pub manager: &'a str,
    /// Whether fields of other managers are taken over.
    pub force: bool,
}

/// Options of a list or watch; empty strings and zeros are left out of the query.
#[derive(Clone, Debug, Default)]
pub struct ListParams {
    pub label_selector: String,
    pub field_selector: String,
    pub limit: usize,
    pub continue_token: String,
    pub resource_version: String,
}

/// A list response.
#[derive(Clone, Debug, Deserialize)]
pub struct List<T> {
    pub metadata: ListMeta,
    #[serde(deserialize_with = "super::meta::null_default", bound(deserialize = "T: Deserialize<'de>"))]
    pub items: Vec<T>,
}

/// `metadata` of a list.
#[json_view]
#[derive(Clone, Debug)]
pub struct ListMeta {
    pub resource_version: String,
    #[serde(rename = "continue")]
    pub continue_token: String,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// The server answered with a failure `Status`. Its message is what Events and conditions of controllers contain.
    #[error("{message}")]
    Status { code: u16, reason: String, message: String },
    /// No response, or half of one: whether a write took place is unknown.
    #[error("{0}")]
    Transport(BoxError),
    /// The response was not what the caller's type expects.
    #[error("unexpected response: {0}")]
    Decode(#[from] serde_json::Error),
}

impl From<InvalidUrl> for ApiError {
    fn from(error: InvalidUrl) -> ApiError {
        match error {
            InvalidUrl::Name(_) => {
                ApiError::Status { code: 400, reason: "BadRequest".into(), message: error.to_string() }
            }
            InvalidUrl::Syntax(error) => ApiError::Transport(error.into()),
        }
    }
}

impl ApiError {
    /// The HTTP status; 0 without a response.
    pub fn code(&self) -> u16 {
        if let ApiError::Status { code, .. } = self { *code } else { 0 }
    }

    fn reason_is(&self, wanted: &str) -> bool {
        matches!(self, ApiError::Status { reason, .. } if reason == wanted)
    }

    /// 404.
    pub fn is_not_found(&self) -> bool {
        self.code() == 404
    }

    /// The object changed since it was read: 409, or the 422 of a patch with the uid of an object that was replaced.
    pub fn is_conflict(&self) -> bool {
        self.reason_is("Conflict") || self.is_replaced()
    }

    /// The object that a patch names by its uid does not exist any more: 404, or another object has its name.
    pub fn is_gone(&self) -> bool {
        self.is_not_found() || self.is_replaced()
    }

    fn is_replaced(&self) -> bool {
        self.failure_cause() == Some(FailureCause::Replaced)
    }

    /// A creation failed because the namespace is terminating. It must not be retried.
    pub fn is_namespace_terminating(&self) -> bool {
        self.failure_cause() == Some(FailureCause::NamespaceTerminating)
    }

    /// The store has reached its quota. An immediate retry would only add load.
    pub fn is_store_full(&self) -> bool {
        self.failure_cause() == Some(FailureCause::StoreFull)
    }

    /// The cause that the message of a `Status` gives, if it is a known one.
    pub fn failure_cause(&self) -> Option<FailureCause<'_>> {
        let ApiError::Status { code, message, .. } = self else { return None };
        FailureCause::of(*code, message)
    }

    /// 409 because the name is taken.
    pub fn is_already_exists(&self) -> bool {
        self.reason_is("AlreadyExists")
    }

    /// 410: the resource version is too old to read or watch from.
    pub fn is_expired(&self) -> bool {
        self.code() == 410
    }
}

/// A request in flight. Boxed, so that it is not compiled again for each caller and each type of response.
type Fetch<'a> = BoxFuture<'a, Result<Bytes, ApiError>>;

/// What a caller needs of the response to a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Whole,
    /// At most the fields of a [`BriefResponse`].
    Brief,
}

impl Detail {
    /// A type without content, such as `IgnoredAny`, needs no field.
    fn of<T>() -> Detail {
        if size_of::<T>() == 0 { Detail::Brief } else { Detail::Whole }
    }
}

/// A client: one transport, shared by its clones.
#[derive(Clone)]
pub struct Client {
    transport: Arc<dyn Transport>,
    user_agent: http::HeaderValue,
    /// Where the name starts in the user agent.
    name_at: usize,
    omits_managed_fields: bool,
}

impl Client {
    /// A client that calls itself `user_agent` (visible ASCII; anything else is replaced by `kelson`).
    pub fn new(transport: Arc<dyn Transport>, user_agent: &str) -> Client {
        let user_agent =
            http::HeaderValue::from_str(user_agent).unwrap_or_else(|_| http::HeaderValue::from_static("kelson"));
        Client { transport, user_agent, name_at: 0, omits_managed_fields: false }
    }

    /// What the client calls itself.
    pub fn name(&self) -> &str {
        let agent = self.user_agent.to_str().unwrap_or_default();
        &agent[self.name_at.min(agent.len())..]
    }

    /// The same client, whose writes `managedFields` attributes to `manager`. Its user agent is `manager/name`.
    #[must_use]
    pub fn with_field_manager(self, manager: &str) -> Client {
        match http::HeaderValue::from_str(&format!("{manager}/{}", self.name())) {
            Ok(user_agent) if manager.is_ascii() => Client { user_agent, name_at: manager.len() + 1, ..self },
            _ => self,
        }
    }

    /// The same client, whose watches may get objects without `managedFields`.
    #[must_use]
    pub fn without_managed_fields(self) -> Client {
        Client { omits_managed_fields: true, ..self }
    }

    /// Reads one object.
    pub async fn get<T: DeserializeOwned>(&self, gvr: &Gvr, namespace: &str, name: &str) -> Result<T, ApiError> {
        decode(&self.read(gvr.path(namespace, name, ""), JSON).await?)
    }

    /// Reads a path that belongs to no resource, such as one of a metrics API. Values of the query are escaped.
    pub async fn get_path<T: DeserializeOwned>(&self, path: &str, query: &[(&str, &str)]) -> Result<T, ApiError> {
        let path = with_query(path.to_string(), &ListParams::default(), query);
        decode(&self.read(path, JSON).await?)
    }

    /// Gets the aggregated discovery of `/apis`, which has the resources of all API servers of the cluster.
    pub async fn aggregated_discovery<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
        decode(&self.read("/apis".into(), accept).await?)
    }

    /// Lists a collection; an empty namespace means all of them.
    pub async fn list<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        params: &ListParams,
    ) -> Result<List<T>, ApiError> {
        let path = with_query(gvr.path(namespace, "", ""), params, &[]);
        decode(&self.read(path, JSON).await?)
    }

    /// Lists a collection as a `Table`, and returns the bytes.
    pub async fn table(&self, gvr: &Gvr, namespace: &str) -> Result<Bytes, ApiError> {
        self.table_page(gvr, namespace, &ListParams::default()).await
    }

    /// Lists a part of a collection as a `Table`, as `kubectl get` does, and returns the bytes.
    pub async fn table_page(&self, gvr: &Gvr, namespace: &str, params: &ListParams) -> Result<Bytes, ApiError> {
        let accept = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";
        let path = with_query(gvr.path(namespace, "", ""), params, &[]);
        self.read(path, accept).await
    }

    /// Creates an object; `apiVersion` and `kind` must be in the body.
    pub async fn create<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        object: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(object)?.into();
        decode(&self.write(Method::POST, gvr.path(namespace, "", ""), JSON, body, Detail::of::<T>()).await?)
    }

    /// Like [`Client::create`], for a `T` that needs only the fields of a [`BriefResponse`].
    pub async fn create_brief<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        object: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(object)?.into();
        decode(&self.write(Method::POST, gvr.path(namespace, "", ""), JSON, body, Detail::Brief).await?)
    }

    /// Like [`Client::create`], but returns only the name, for objects with `generateName`.
    pub async fn create_named(&self, gvr: &Gvr, namespace: &str, object: &impl Serialize) -> Result<String, ApiError> {
        let body = serde_json::to_vec(object)?.into();
        Ok(name_of(&self.write(Method::POST, gvr.path(namespace, "", ""), JSON, body, Detail::Brief).await?)?)
    }

    /// Posts to a subresource (`binding`, `eviction`).
    pub async fn create_sub<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        subresource: &str,
        object: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(object)?.into();
        decode(&self.write(Method::POST, gvr.path(namespace, name, subresource), JSON, body, Detail::of::<T>()).await?)
    }

    /// Replaces an object, or its subresource if that is not empty (`status`).
    pub async fn update<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        subresource: &str,
        object: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(object)?.into();
        decode(&self.write(Method::PUT, gvr.path(namespace, name, subresource), JSON, body, Detail::of::<T>()).await?)
    }

    /// Replaces an object, for a `T` that needs only the fields of a [`BriefResponse`].
    pub async fn update_brief<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        object: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(object)?.into();
        decode(&self.write(Method::PUT, gvr.path(namespace, name, ""), JSON, body, Detail::Brief).await?)
    }

    /// Patches an object, or its subresource if that is not empty.
    pub async fn patch<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        subresource: &str,
        kind: PatchKind,
        patch: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(patch)?.into();
        let path = gvr.path(namespace, name, subresource);
        decode(&self.write(Method::PATCH, path, kind.media_type(), body, Detail::of::<T>()).await?)
    }

    /// Patches the object or subresource at a [`Gvr::path`] under the name of a field manager.
    pub async fn patch_as(
        &self,
        path: &str,
        manager: &str,
        kind: PatchKind,
        patch: &impl Serialize,
    ) -> Result<(), ApiError> {
        let path = with_query(path.into(), &ListParams::default(), &[("fieldManager", manager)]);
        let body = serde_json::to_vec(patch)?.into();
        self.write(Method::PATCH, path, kind.media_type(), body, Detail::Brief).await.map(drop)
    }

    /// Server-side apply to the object or subresource at a [`Gvr::path`]. The response is not read.
    pub async fn apply(&self, path: &str, options: ApplyOptions<'_>, object: &impl Serialize) -> Result<(), ApiError> {
        let query = [("fieldManager", options.manager), ("force", "true")];
        let path = with_query(path.into(), &ListParams::default(), &query[..=usize::from(options.force)]);
        let body = serde_json::to_vec(object)?.into();
        self.write(Method::PATCH, path, "application/apply-patch+yaml", body, Detail::Brief).await.map(drop)
    }

    /// Patches the status of an object. The response is not read.
    pub async fn patch_status(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        kind: PatchKind,
        patch: &impl Serialize,
    ) -> Result<(), ApiError> {
        let body = serde_json::to_vec(patch)?.into();
        let path = gvr.path(namespace, name, "status");
        self.write(Method::PATCH, path, kind.media_type(), body, Detail::Brief).await.map(drop)
    }

    /// Checks whether the API server would accept [`Client::create_sub`], without changing anything.
    pub async fn dry_run_create_sub(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        subresource: &str,
        object: &impl Serialize,
    ) -> Result<(), ApiError> {
        let body = serde_json::to_vec(object)?.into();
        let path = format!("{}?dryRun=All", gvr.path(namespace, name, subresource));
        self.write(Method::POST, path, JSON, body, Detail::Brief).await.map(drop)
    }

    /// Returns what an object would be after a patch, without changing it.
    pub async fn dry_run_patch<T: DeserializeOwned>(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        kind: PatchKind,
        patch: &impl Serialize,
    ) -> Result<T, ApiError> {
        let body = serde_json::to_vec(patch)?.into();
        let path = format!("{}?dryRun=All", gvr.path(namespace, name, ""));
        decode(&self.write(Method::PATCH, path, kind.media_type(), body, Detail::of::<T>()).await?)
    }

    /// Deletes an object with `DeleteOptions` (`serde_json::json!({})` for none).
    pub async fn delete(
        &self,
        gvr: &Gvr,
        namespace: &str,
        name: &str,
        options: &serde_json::Value,
    ) -> Result<(), ApiError> {
        let body = serde_json::to_vec(options)?.into();
        self.write(Method::DELETE, gvr.path(namespace, name, ""), JSON, body, Detail::Brief).await.map(drop)
    }

    /// Opens a watch; the body carries one JSON event a line.
    pub async fn watch(
        &self,
        gvr: &Gvr,
        namespace: &str,
        params: &ListParams,
        extra: &[(&str, &str)],
    ) -> Result<Body, ApiError> {
        self.watch_with(gvr, namespace, params, extra, None).await
    }

    /// Like [`Client::watch`]. With a channel, the objects of events can be placeholders.
    pub(super) fn watch_with(
        &self,
        gvr: &Gvr,
        namespace: &str,
        params: &ListParams,
        extra: &[(&str, &str)],
        trees: Option<TreeChannel>,
    ) -> BoxFuture<'_, Result<Body, ApiError>> {
        self.open_watch(with_query(gvr.path(namespace, "", ""), params, extra), JSON, trees)
    }

    /// Opens a watch of all namespaces whose events are in protobuf, if the resource has that encoding.
    pub async fn watch_protobuf(
        &self,
        gvr: &Gvr,
        params: &ListParams,
        extra: &[(&str, &str)],
    ) -> Result<Body, ApiError> {
        let accept = "application/vnd.kubernetes.protobuf,application/json";
        self.open_watch(with_query(gvr.path("", "", ""), params, extra), accept, None).await
    }

    #[inline(never)]
    fn open_watch(
        &self,
        path: String,
        accept: &'static str,
        trees: Option<TreeChannel>,
    ) -> BoxFuture<'_, Result<Body, ApiError>> {
        Box::pin(async move {
            let _busy = self.busy(&Method::GET, &path);
            let mut request = self.request(Method::GET, path, accept, "", Bytes::new())?;
            if self.omits_managed_fields {
                request.headers_mut().insert(OMIT_MANAGED_FIELDS, http::HeaderValue::from_static("true"));
            }
            if let Some(trees) = trees {
                request.extensions_mut().insert(trees);
            }
            self.send(request).await
        })
    }

    fn read(&self, path: String, accept: &'static str) -> Fetch<'_> {
        self.fetch(Method::GET, path, accept, "", Bytes::new(), Detail::Whole)
    }

    fn write(&self, method: Method, path: String, media_type: &'static str, body: Bytes, detail: Detail) -> Fetch<'_> {
        self.fetch(method, path, JSON, media_type, body, detail)
    }

    /// Sends a request, and returns the body of a successful response.
    #[inline(never)]
    fn fetch(
        &self,
        method: Method,
        path: String,
        accept: &'static str,
        media_type: &'static str,
        body: Bytes,
        detail: Detail,
    ) -> Fetch<'_> {
        Box::pin(async move {
            let _busy = self.busy(&method, &path);
            let mut request = self.request(method, path, accept, media_type, body)?;
            if detail == Detail::Brief {
                request.extensions_mut().insert(BriefResponse);
            }
            collect(self.send(request).await?).await
        })
    }

    /// Makes an advance of the clock wait for a request.
    fn busy(&self, method: &Method, path: &str) -> Busy {
        Busy::new(|| [self.name(), ": ", method.as_str(), " ", path].concat())
    }

    /// Returns the body of a successful response.
    async fn send(&self, request: Request<Bytes>) -> Result<Body, ApiError> {
        let response = self.transport.call(request).await.map_err(ApiError::Transport)?;
        let status = response.status();
        let body = response.into_body();
        if status.is_success() {
            return Ok(body);
        }
        Err(failure(status, &collect(body).await?))
    }

    fn request(
        &self,
        method: Method,
        path: String,
        accept: &'static str,
        media_type: &'static str,
        body: Bytes,
    ) -> Result<Request<Bytes>, ApiError> {
        let mut request = Request::builder()
            .method(method)
            .uri(url::parse(path)?)
            .header(header::ACCEPT, http::HeaderValue::from_static(accept))
            .header(header::USER_AGENT, self.user_agent.clone());
        if !media_type.is_empty() {
            request = request.header(header::CONTENT_TYPE, http::HeaderValue::from_static(media_type));
        }
        request.body(body).map_err(|error| ApiError::Transport(error.into()))
    }
}

async fn collect(mut body: Body) -> Result<Bytes, ApiError> {
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(ApiError::Transport)?.into_data() else { continue };
        if first.is_empty() {
            first = data;
            continue;
        }
        if rest.is_empty() {
            rest.extend_from_slice(&first);
        }
        if rest.len() + data.len() > MAX_RESPONSE {
            return Err(ApiError::Transport("the response is larger than 1 GiB".into()));
        }
        rest.extend_from_slice(&data);
    }
    // The usual response is one frame and is not copied.
    Ok(if rest.is_empty() { first } else { rest.freeze() })
}

/// A type without content, such as `IgnoredAny`, does not need the members of an object.
fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    if size_of::<T>() == 0
        && body.starts_with(b"{")
        && let Ok(nothing) = serde_json::from_str("{}")
    {
        return Ok(nothing);
    }
    // Watches decode from `str`. With `from_slice` here, the parser of each view would be compiled twice.
    Ok(serde_json::from_str(&utf8(body))?)
}

/// Returns a response as text. Invalid UTF-8 is replaced, as in Go, so that one object cannot fail a whole list.
fn utf8(body: &[u8]) -> Cow<'_, str> {
    // `from_utf8` is faster for valid text.
    std::str::from_utf8(body).map_or_else(|_| String::from_utf8_lossy(body), Cow::Borrowed)
}

/// Returns the name of an object. Compact text is read only up to there.
fn name_of(body: &[u8]) -> serde_json::Result<String> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Named {
        metadata: super::meta::ObjectMeta,
    }
    let scan = || {
        let mut cursor = kelson_common::json::Cursor::new(std::str::from_utf8(body).ok()?);
        cursor.enter("metadata")?;
        cursor.enter("name")?;
        cursor.plain_string()
    };
    match scan() {
        Some(name) => Ok(name.to_string()),
        None => Ok(serde_json::from_str::<Named>(&utf8(body))?.metadata.name.to_string()),
    }
}

fn failure(status: StatusCode, body: &[u8]) -> ApiError {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Status {
        message: String,
        reason: String,
        code: u16,
    }
    let parsed: Status = serde_json::from_slice(body)
        .unwrap_or_else(|_| Status { message: String::from_utf8_lossy(body).into_owned(), ..Status::default() });
    let code = if parsed.code == 0 { status.as_u16() } else { parsed.code };
    let message = if parsed.message.is_empty() { status.to_string() } else { parsed.message };
    ApiError::Status { code, reason: parsed.reason, message }
}

fn with_query(mut path: String, params: &ListParams, extra: &[(&str, &str)]) -> String {
    let limit = if params.limit == 0 { String::new() } else { params.limit.to_string() };
    let named = [
        ("labelSelector", params.label_selector.as_str()),
        ("fieldSelector", params.field_selector.as_str()),
        ("limit", limit.as_str()),
        ("continue", params.continue_token.as_str()),
        ("resourceVersion", params.resource_version.as_str()),
    ];
    let mut separator = '?';
    for (name, value) in named.iter().chain(extra).filter(|(_, value)| !value.is_empty()) {
        path.push(separator);
        path.push_str(name);
        path.push('=');
        path.push_str(&Escaped::Component(value).to_string());
        separator = '&';
    }
    path
}

#[cfg(test)]
mod tests;
