//! kube-apiserver stores CustomResourceDefinitions as JSON of the version `v1beta1`, which it no longer serves. That
//! form has what all versions share only once.

use std::sync::LazyLock;

use bytes::Bytes;
use kelson_tree::{Map, Value, json};
use memchr::memmem::Finder;

use crate::{defaults, schema, validate};

const BETA: &str = "apiextensions.k8s.io/v1beta1";
/// Bytes at the start of an object in which its `apiVersion` is looked for.
const HEAD: usize = 112;
/// The fields of `spec` that hold for all versions, with their names in a version.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// The text of such a definition in the version `v1`. `None` for all other objects.
pub(super) fn to_v1(stored: &[u8]) -> Option<Bytes> {
    // Every stored object passes here, and building a searcher costs more than the search.
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(BETA));
    FINDER.find(&stored[..stored.len().min(HEAD)])?;
    let mut definition: Value = serde_json::from_slice(stored).ok()?;
    if definition["apiVersion"] != BETA || definition["kind"] != "CustomResourceDefinition" {
        return None;
    }
    definition["apiVersion"] = "apiextensions.k8s.io/v1".into();
    convert_spec(definition.get_mut("spec")?.as_object_mut()?);
    let ty = schema::kind("apiextensions.k8s.io", "v1", "CustomResourceDefinition")?;
    validate::decode(&mut definition, ty).ok()?;
    defaults::apply(&mut definition, ty);
    Some(definition.to_string().into())
}

fn convert_spec(spec: &mut Map) {
    spec.retain(|_, value| !value.is_null() && *value != "" && *value != json!([]));
    spec.entry("scope").or_insert("Namespaced".into());
    spec.entry("preserveUnknownFields").or_insert(true.into());
    if let Some(name) = spec.remove("version") {
        spec.entry("versions").or_insert(json!([{"name": name, "served": true, "storage": true}]));
    }
    let shared = SHARED.map(|(beta, name)| (name, spec.remove(beta)));
    let versions = spec.get_mut("versions").and_then(Value::as_array_mut).into_iter().flatten();
    for version in versions.filter_map(Value::as_object_mut) {
        version.extend(shared.iter().filter_map(|(name, part)| Some((name.to_string(), part.clone()?))));
        let columns = version.get_mut("additionalPrinterColumns").and_then(Value::as_array_mut).into_iter().flatten();
        for column in columns.filter_map(Value::as_object_mut) {
            let path = column.remove("JSONPath");
            column.extend(path.map(|path| ("jsonPath".to_string(), path)));
        }
    }
    if let Some(Value::Object(conversion)) = spec.get_mut("conversion")
        && let Some(client) = conversion.remove("webhookClientConfig")
    {
        let versions = conversion.remove("conversionReviewVersions").unwrap_or(json!(["v1beta1"]));
        conversion.insert("webhook".into(), json!({"clientConfig": client, "conversionReviewVersions": versions}));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_that_kube_apiserver_stored_is_read_as_v1() {
        let stored = br#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1beta1",
            "metadata":{"name":"as.b.c"},"spec":{"group":"b.c","version":"v1","names":{"plural":"as","kind":"A"},
            "validation":{"openAPIV3Schema":{"type":"object"}},"preserveUnknownFields":false,
            "additionalPrinterColumns":[{"name":"N","type":"string","JSONPath":".n"}],
            "versions":[{"name":"v1","served":true,"storage":true},{"name":"v2","served":true,"storage":false}],
            "conversion":{"strategy":"Webhook","webhookClientConfig":{"url":"https://a"}}}}"#;
        let definition: Value = serde_json::from_slice(&to_v1(stored).unwrap()).unwrap();
        let spec = &definition["spec"];
        assert_eq!(definition["apiVersion"], "apiextensions.k8s.io/v1");
        assert_eq!(spec["versions"][1]["schema"], json!({"openAPIV3Schema": {"type": "object"}}));
        assert_eq!(spec["versions"][1]["additionalPrinterColumns"][0]["jsonPath"], ".n");
        let webhook = json!({"clientConfig": {"url": "https://a"}, "conversionReviewVersions": ["v1beta1"]});
        assert_eq!(spec["conversion"]["webhook"], webhook);
        assert_eq!((&spec["scope"], spec.get("preserveUnknownFields")), (&json!("Namespaced"), None));
        assert_eq!(to_v1(definition.to_string().as_bytes()), None);
    }
}
