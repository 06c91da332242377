//! The optional fields of the forms for a new cluster and a new pool, and the properties that they stand for.

use maud::{Html, html};
use serde_json::{Map, Value};

use crate::query::Query;
use crate::reply::Failure;

#[derive(Clone, Copy)]
enum Input {
    Choice(&'static [&'static str]),
    Number,
    /// These four have an example.
    Text(&'static str),
    List(&'static str),
    Pairs(&'static str),
    /// Properties of the API, for all that have no field.
    Json(&'static str),
}
use Input::{Choice, Json, List, Number, Pairs, Text};

/// The path of a property, which is also the name of its field, its label, and its input.
pub struct Setting(&'static str, &'static str, Input);

pub const CLUSTER: &[Setting] = &[
    Setting("kubernetesVersion", "Kubernetes version", Text("1.35")),
    Setting("networkProfile.networkPlugin", "Network plugin", Choice(&["azure", "kubenet", "none"])),
    Setting("networkProfile.networkPolicy", "Network policy", Choice(&["azure", "calico"])),
    Setting(
        "autoUpgradeProfile.upgradeChannel",
        "Upgrade channel",
        Choice(&["patch", "stable", "rapid", "node-image"]),
    ),
    Setting("cluster-json", "Other properties of the cluster", Json(r#"{"oidcIssuerProfile": {"enabled": true}}"#)),
];

/// What the first pool of a cluster cannot choose.
pub const FURTHER_POOL: &[Setting] = &[
    Setting("mode", "Mode", Choice(&["User", "System"])),
    Setting("osType", "Operating system", Choice(&["Linux", "Windows"])),
    Setting("scaleSetPriority", "Priority", Choice(&["Regular", "Spot"])),
    Setting("orchestratorVersion", "Kubernetes version", Text("1.35")),
];

pub const POOL: &[Setting] = &[
    Setting("minCount", "Autoscaler minimum", Number),
    Setting("maxCount", "Autoscaler maximum", Number),
    Setting("availabilityZones", "Zones", List("1, 2, 3")),
    Setting("osSKU", "OS image", Text("AzureLinux")),
    Setting("maxPods", "Pods per node", Number),
    Setting("nodeLabels", "Labels", Pairs("team=web, stage=test")),
    Setting("nodeTaints", "Taints", List("gpu=true:NoSchedule")),
    Setting("upgradeSettings.maxSurge", "Max surge", Text("33%")),
    Setting("tags.kelson-vms", "VMs", Choice(&["simulated", "real"])),
    Setting("pool-json", "Other properties of the pool", Json(r#"{"scaleDownMode": "Deallocate"}"#)),
];

pub fn fields(settings: &[Setting], query: &Query) -> Html {
    html! { @for Setting(name, label, input) in settings {
        @let value = query.get(name);
        p.field {
            label for=(name) { (label) }
            @match input {
                Choice(choices) => {
                    select id=(name) name=(name) {
                        option value="" { "Default" }
                        @for choice in *choices { option selected[*choice == value] { (choice) } }
                    }
                }
                Number => { input id=(name) name=(name) type="number" min="0" value=(value); }
                Text(example) | List(example) | Pairs(example) | Json(example) => {
                    input id=(name) name=(name) value=(value) autocomplete="off" spellcheck="false";
                    span.muted { "For example " code { (example) } }
                }
            }
        }
    } }
}

/// The values that a page is made for.
pub fn values(settings: &[Setting], query: &Query) -> Vec<(&'static str, String)> {
    settings.iter().map(|Setting(name, ..)| (*name, query.get(name).into())).collect()
}

/// Adds the fields that are filled in to `properties`.
pub fn apply(settings: &[Setting], form: &Query, properties: &mut Value) -> Result<(), Failure> {
    for Setting(name, label, input) in settings {
        let text = form.get(name).trim();
        if text.is_empty() {
            continue;
        }
        let invalid = |expected: &str| Failure::Invalid(format!("{label}: enter {expected}."));
        let items = text.split([',', ' ']).filter(|item| !item.is_empty());
        let value = match input {
            Choice(_) | Text(_) => text.into(),
            Number => text.parse::<u32>().map_err(|_| invalid("a whole number"))?.into(),
            List(_) => items.collect(),
            Pairs(_) => {
                items.map(|item| item.split_once('=')).collect::<Option<Value>>().ok_or_else(|| invalid("KEY=VALUE"))?
            }
            Json(_) => {
                merge(properties, serde_json::from_str(text).map_err(|_| invalid("a JSON object"))?)?;
                continue;
            }
        };
        *name.split('.').fold(&mut *properties, |object, key| &mut object[key]) = value;
    }
    Ok(())
}

/// No property replaces a field, whose value the page has shown the cost of.
fn merge(properties: &mut Value, others: Map<String, Value>) -> Result<(), Failure> {
    for (key, value) in others {
        match (&mut properties[key.as_str()], value) {
            (known @ Value::Object(_), Value::Object(inner)) => merge(known, inner)?,
            (unset @ Value::Null, value) => *unset = value,
            _ => return Err(Failure::Invalid(format!("The form sets {key}. Remove it from the other properties."))),
        }
    }
    Ok(())
}

/// Adds the fields of a new pool to `pool`.
pub fn complete_pool(form: &Query, mut pool: Value) -> Result<Value, Failure> {
    apply(FURTHER_POOL, form, &mut pool)?;
    apply(POOL, form, &mut pool)?;
    if let Some(fields) =
        pool.as_object_mut().filter(|fields| fields.contains_key("minCount") || fields.contains_key("maxCount"))
    {
        fields.insert("enableAutoScaling".into(), true.into());
    }
    Ok(pool)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_become_properties_and_mistakes_are_refused() {
        let pool = |form: &str| complete_pool(&Query::parse(form), json!({"count": 1})).ok();
        let form = r#"osType=&maxCount=3&availabilityZones=1,+2&nodeLabels=a=b&tags.kelson-vms=real&pool-json={"tags":{"c":"d"}}"#;
        let expected = json!({
            "count": 1, "maxCount": 3, "enableAutoScaling": true, "availabilityZones": ["1", "2"],
            "nodeLabels": {"a": "b"}, "tags": {"kelson-vms": "real", "c": "d"},
        });
        assert_eq!(pool(form), Some(expected));
        for wrong in ["maxPods=many", "nodeLabels=a", "pool-json=[]", r#"pool-json={"count":9}"#] {
            assert_eq!(pool(wrong), None, "{wrong}");
        }
    }
}
