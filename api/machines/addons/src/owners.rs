//! Which clients have written the fields of an object, by its `managedFields`.

use serde_json::Value;

const OWN_MANAGERS: [&str; 2] = ["kelson-addons", "kelson-manifests"];
const LAST_APPLIED: &str = "/f:metadata/f:annotations/f:kubectl.kubernetes.io~1last-applied-configuration";

/// The managers of a field or of anything below it. `field` is a JSON pointer into `fieldsV1`, such as `/f:spec`.
pub fn managers<'a>(object: &'a Value, field: &'a str) -> impl Iterator<Item = &'a str> {
    let entries = object.pointer("/metadata/managedFields").and_then(Value::as_array).into_iter().flatten();
    entries.filter_map(move |entry| {
        entry.get("fieldsV1")?.pointer(field)?;
        entry.get("manager")?.as_str()
    })
}

/// Whether another client than the add-ons has set a field.
pub fn is_edited(object: &Value, field: &str) -> bool {
    managers(object, field).any(|manager| !OWN_MANAGERS.contains(&manager))
}

/// The client that has recreated an object or taken it over, so that it no longer belongs to its manifest.
pub fn new_owner(object: &Value) -> Option<&str> {
    const HELM_RELEASE: &str = "/f:metadata/f:annotations/f:meta.helm.sh~1release-name";
    if !managers(object, "").any(|manager| OWN_MANAGERS.contains(&manager)) {
        // A manifest with only a name manages no field, and controllers may have added metadata or a status.
        let content = ["/f:spec", "/f:data", "/f:rules", "/f:roleRef", "/f:provisioner", "/f:webhooks", LAST_APPLIED];
        if let Some(manager) = content.into_iter().find_map(|field| managers(object, field).next()) {
            return Some(manager);
        }
    }
    managers(object, HELM_RELEASE).find(|manager| !OWN_MANAGERS.contains(manager))
}
