//! The keys of an API server in its store.

use kelson_generic::storage::{GroupResource, ResourceKeys};
use kelson_schema::resources::{self, BuiltinResource};
use kelson_wire::url::format_url;

pub const REGISTRY: &str = "/registry/";
/// Every cluster has this key.
pub const DEFAULT_NAMESPACE: &[u8] = b"/registry/namespaces/default";
/// The bitmaps of allocated addresses and node ports. They are no objects, and both API servers use them.
pub const ALLOCATIONS: &[u8] = b"/registry/ranges/";
/// Where [`KubernetesVersion::of_cluster`](kelson_kube::KubernetesVersion::of_cluster) finds the version.
pub const VERSION_RECORD: &[u8] = b"/kelson/kubernetes-version";

/// Whether a key is about the processes of a control plane. Its successor writes its own.
pub fn is_bookkeeping(key: &[u8]) -> bool {
    const PREFIXES: [&str; 5] = [
        "/kelson/",
        "/registry/masterleases/",
        "/registry/peerserverleases/",
        "/registry/servicenodeports/",
        "compact_rev_key",
    ];
    PREFIXES.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// The prefix that a key shares with all of its kind, such as `/registry/pods/` or `/calico/`.
pub fn folder_of(key: &[u8]) -> String {
    let key = String::from_utf8_lossy(key);
    let segments = match key.strip_prefix(REGISTRY).and_then(|rest| rest.split('/').next()) {
        // A resource follows its group.
        Some(first) if first.contains('.') || first == "services" => 4,
        Some(_) => 3,
        None => 1 + usize::from(key.starts_with('/')),
    };
    key.split_inclusive('/').take(segments).collect()
}

fn name_of(builtin: &BuiltinResource) -> GroupResource<'static> {
    GroupResource { group: builtin.stored_as.unwrap_or(builtin.ty).group(), resource: builtin.plural }
}

/// Knows the built-in resources of all versions.
pub fn resource_keys() -> ResourceKeys {
    let folder = |builtin: &BuiltinResource| builtin.strategy.storage_path.unwrap_or(builtin.plural).to_owned();
    let folders = resources::builtin().iter().map(|builtin| (folder(builtin), name_of(builtin).to_string()));
    ResourceKeys::new(REGISTRY.into(), folders)
}

/// The paths at which an API server can serve a built-in resource. None for a custom one.
pub fn api_paths(resource: GroupResource<'_>) -> Vec<String> {
    let path = |builtin: &BuiltinResource| match builtin.ty.group() {
        "" => format_url!("/api/{}/{}", builtin.ty.version(), builtin.plural),
        group => format_url!("/apis/{}/{}/{}", group, builtin.ty.version(), builtin.plural),
    };
    resources::builtin().iter().filter(|builtin| name_of(builtin) == resource).map(path).collect()
}
