//! Values that clients write and never read: passwords, client secrets and the like. They are dropped before a resource
//! is stored. Only key vaults keep values, in records of their own.

use kelson_objects::Object;
use serde_json::{Map, Value};

use crate::resource::documents::Resource;

/// Endings, in lower case, of the keys of secret texts: `adminPassword`, `secret`, `serverAppSecret`.
const SECRET_ENDINGS: [&str; 6] = ["password", "secret", "secretkey", "privatekey", "accountkey", "securevalue"];
/// Keys of secret values of any type.
const SECRET_KEYS: [&str; 3] = ["protectedsettings", "configurationprotectedsettings", "customdata"];
/// Keys of maps whose own keys are chosen by users.
const FREE_MAPS: [&str; 2] = ["tags", "podlabels"];

/// Removes the secrets at any depth.
pub(crate) fn remove(fields: &mut Map<String, Value>) {
    fields.retain(|key, value| {
        let key = key.to_ascii_lowercase();
        if !FREE_MAPS.contains(&key.as_str()) {
            remove_below(value);
        }
        let is_secret_text = value.is_string() && SECRET_ENDINGS.iter().any(|ending| key.ends_with(ending));
        !is_secret_text && !SECRET_KEYS.contains(&key.as_str())
    });
}

fn remove_below(value: &mut Value) {
    match value {
        Value::Object(fields) => remove(fields),
        Value::Array(items) => items.iter_mut().for_each(remove_below),
        _ => {}
    }
}

/// Removes the secrets of a resource that is stored as it is, also those that only its `type` marks.
pub(crate) fn remove_from_resource(resource: &mut Value) {
    let kind = Resource::of(resource).r#type().to_ascii_lowercase();
    if let Some(Value::Object(properties)) = resource.get_mut("properties") {
        match kind.as_str() {
            "microsoft.keyvault/vaults/secrets" => drop(properties.remove("value")),
            "microsoft.resources/deployments" => remove_from_deployment(properties),
            _ => {}
        }
    }
    remove_below(resource);
}

/// Removes the template, which the service does not return, and the values of parameters that may be secure.
fn remove_from_deployment(properties: &mut Map<String, Value>) {
    let template = properties.remove("template").unwrap_or_default();
    let Some(Value::Object(parameters)) = properties.get_mut("parameters") else { return };
    for (name, parameter) in parameters {
        let Some(parameter) = parameter.as_object_mut() else { continue };
        // The type of a stored parameter is in the parameter itself.
        let kind = template["parameters"][name.as_str()].get("type").or_else(|| parameter.get("type")).cloned();
        if kind.as_ref().and_then(Value::as_str).is_none_or(|kind| kind.to_ascii_lowercase().starts_with("secure")) {
            parameter.remove("value");
        }
        parameter.extend(kind.map(|kind| ("type".to_owned(), kind)));
    }
}
