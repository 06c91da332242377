//! The manager of a request, and the entries after a create, an update or a patch.

use std::sync::LazyLock;

use http::{Method, header};
use kelson_kinds::validate;
use kelson_kinds::versions::since;
use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;

use super::compare::{Changes, compare};
use super::managed::{MAX_NAME, ManagedFields, Manager, entries, is_printable, is_reset, put_entries, take_entries};
use super::reset::{self, ResetFields};
use super::set::FieldSet;
use super::typed::TypeRef;
use super::versions::{VersionSource, Versions};
use crate::nesting;
use crate::registry::{Resource, Subresource};
use crate::request::{ApiRequest, negotiation};
use crate::status::ApiResult;

/// The manager of the API server's own writes.
const API_SERVER: &str = "kube-apiserver";

/// Fields that no manager has.
pub(crate) static SERVER_FIELDS: LazyLock<FieldSet> = LazyLock::new(|| {
    let top = ["apiVersion", "kind", "metadata"].map(|name| FieldSet::of_field(&[name]));
    let metadata = [
        "clusterName",
        "creationTimestamp",
        "generation",
        "managedFields",
        "name",
        "namespace",
        "resourceVersion",
        "selfLink",
        "uid",
    ];
    let mut set = FieldSet::default();
    top.into_iter().chain(metadata.map(|name| FieldSet::of_field(&["metadata", name]))).for_each(|one| set.add(one));
    set
});

/// Whether a request applies a configuration.
pub(crate) fn is_apply(request: &ApiRequest<'_>) -> bool {
    request.parts.method == Method::PATCH
        && negotiation::content_type(&request.parts.headers) == "application/apply-patch+yaml"
}

/// The option `fieldManager`, or else the product in the user agent.
fn manager_name(request: &ApiRequest<'_>) -> String {
    let option = request.query.get("fieldManager");
    if !option.is_empty() {
        return option.into();
    }
    let Some(agent) = request.parts.headers.get(header::USER_AGENT) else {
        return if request.internal && request.user.name == "system:apiserver" { API_SERVER } else { "unknown" }.into();
    };
    let product = agent.as_bytes().split(|byte| *byte == b'/').next().unwrap_or_default();
    if (1..=MAX_NAME).contains(&product.len()) && product.iter().all(u8::is_ascii_graphic) {
        return String::from_utf8_lossy(product).into_owned();
    }
    let mut name = String::new();
    for character in String::from_utf8_lossy(agent.as_bytes()).chars().filter(|character| is_printable(*character)) {
        if character == '/' || name.len() + character.len_utf8() > MAX_NAME {
            break;
        }
        name.push(character);
    }
    if name.is_empty() { "unknown".into() } else { name }
}

/// Keeps the entries for the writes of one manager to one endpoint. Objects are in the version of that endpoint.
pub(crate) struct FieldManager<'a> {
    pub manager: Manager,
    pub(super) kind: &'a str,
    pub ty: TypeRef<'a>,
    pub reset: ResetFields,
    /// `None` if the kind has one version.
    pub(super) source: Option<VersionSource<'a>>,
}

impl<'a> FieldManager<'a> {
    pub fn of(request: &'a ApiRequest<'a>) -> FieldManager<'a> {
        let served = &*request.target.served;
        let mut own = FieldManager::new(&served.resource, request.target.subresource, manager_name(request));
        own.manager.applies = is_apply(request);
        own.source = Some(VersionSource { cluster: request.cluster, served });
        own
    }

    fn new(resource: &'a Resource, subresource: Option<Subresource>, name: String) -> FieldManager<'a> {
        let manager = Manager {
            name,
            applies: false,
            api_version: resource.api_version(),
            subresource: subresource.map_or("", Subresource::name).into(),
        };
        let reset = reset::fields(resource, subresource);
        FieldManager { manager, kind: &resource.kind, ty: TypeRef::of(resource), reset, source: None }
    }

    /// Sets the entries of an object that has its defaults. `live` is `None` for a new object.
    ///
    /// A client may replace the entries, except through a subresource; absent or malformed ones count as unchanged.
    /// If a conversion fails, the write succeeds with the stored entries; before 1.37 without any.
    pub fn update(&self, live: Option<&Value>, new: &mut Value) {
        let stored = live.and_then(entries);
        let sent = take_entries(new).filter(|sent| self.manager.subresource.is_empty() && Some(sent) != stored);
        let read = |list: Option<&Value>| ManagedFields::parse(list).ok().filter(|managed| !managed.0.is_empty());
        let managed =
            if sent.as_ref().is_some_and(is_reset) { None } else { read(sent.as_ref()).or_else(|| read(stored)) };
        let recorded = match (live, managed) {
            (Some(_), None) => return,
            (Some(live), Some(managed)) => self.record(&self.manager, managed, live, new),
            (None, managed) => self.record(&self.manager, managed.unwrap_or_default(), &self.empty_object(), new),
        };
        match recorded {
            Ok(managed) => managed.write(new),
            Err(error) => {
                tracing::warn!(kind = self.kind, error = error.message(), "managedFields are not updated");
                put_entries(new, stored.filter(|_| since(37)).cloned());
            }
        }
        // Entries are some levels deeper than their fields, which may be at the limit.
        if entries(new).is_some_and(|list| list.depth() + 2 > nesting::MAX_STORED) {
            take_entries(new);
        }
    }

    /// Gives the fields in which two objects differ to a manager that updates.
    pub(super) fn record(
        &self,
        manager: &Manager,
        mut managed: ManagedFields,
        old: &Value,
        new: &Value,
    ) -> ApiResult<ManagedFields> {
        let versions = self.versions(&mut managed);
        for version in versions.names().filter(|version| *version != manager.api_version) {
            managed.release(version, &self.changes(&versions, version, old, new)?);
        }
        let mut changes = self.changes(&versions, &manager.api_version, old, new)?;
        managed.release(&manager.api_version, &changes);
        changes.written.subtract(&SERVER_FIELDS);
        managed.assign(manager, changes.written, Some(timestamp::now()));
        managed.limit();
        Ok(managed)
    }

    pub(super) fn versions(&self, managed: &mut ManagedFields) -> Versions<'a> {
        Versions::resolve(managed, &self.manager.api_version, self.ty, self.source)
    }

    /// The differences between two objects as they appear in a version.
    pub(super) fn changes(
        &self,
        versions: &Versions<'_>,
        version: &str,
        old: &Value,
        new: &Value,
    ) -> ApiResult<Changes> {
        let own = &self.manager.api_version;
        let old = versions.convert(old, own, version)?;
        let new = versions.convert(new, own, version)?;
        let Changes { written, removed } = compare(&old, &new, versions.ty(version));
        // For a custom resource itself, kube-apiserver knows the reset fields only in the version of the request.
        // Before 1.35, the same holds for its status.
        let is_converted = version != own && matches!(self.ty, TypeRef::CustomRoot(_));
        if is_converted && (self.manager.subresource.is_empty() || !since(35)) {
            return Ok(Changes { written, removed });
        }
        Ok(Changes { written: self.without_reset(written), removed: self.without_reset(removed) })
    }

    pub fn without_reset(&self, mut set: FieldSet) -> FieldSet {
        self.reset.iter().for_each(|path| set.remove_field(path));
        set
    }

    /// The state of an object before its creation. Structures that are always present belong to no manager.
    pub fn empty_object(&self) -> Value {
        let mut object = json!({"apiVersion": self.manager.api_version, "kind": self.kind});
        if let Some(ty) = self.ty.structure() {
            // Two strings are a valid object of every kind.
            let _ = validate::decode(&mut object, ty);
        }
        object
    }
}

/// Updates the entries of an object whose status the API server writes to the store itself.
pub(crate) fn record_own_status(resource: &Resource, old: &Value, new: &mut Value) {
    FieldManager::new(resource, Some(Subresource::Status), API_SERVER.into()).update(Some(old), new);
}

/// Sets the entry of a new object that the API server writes to the store itself.
pub(crate) fn record_bootstrap(resource: &Resource, object: &mut Value) {
    FieldManager::new(resource, None, API_SERVER.into()).update(None, object);
}
