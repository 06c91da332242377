use std::fmt::Write;

use serde_json::{Value, json};

use super::*;
use crate::cluster::Cluster;
use crate::cluster::tests::merged;
use crate::error::ArmResult;

const PAGE: &str = "../../../docs/reference/cloud-properties.md";
/// The page is written from here on.
const FIRST_HEADING: &str = "## Top level of a cluster";
const SECTIONS: [(Section, &str); 3] = [
    (Section::Envelope, FIRST_HEADING),
    (Section::Cluster, "## `properties` of a cluster"),
    (Section::Pool, "## `properties` of a pool"),
];

/// A value of the property's type that is none of the accepted ones.
fn sample(property: &Property) -> Value {
    let other = property.values().find(|value| !property.accepted.split(' ').any(|accepted| accepted == *value));
    match property.kind.as_str() {
        "bool" => json!(property.accepted != "true"),
        "int" | "number" => json!(7),
        "text" if property.path.ends_with("time") => json!("7m"),
        "text" if property.path.ends_with("node-groups") => json!("true"),
        "text" => json!("7"),
        "texts" => json!(["7"]),
        "map" => json!({"a": "b"}),
        kind if kind.starts_with('[') => json!([other]),
        _ => json!(other),
    }
}

/// Creates a cluster with the sample of one property. Returns the JSON pointer of the value in its document.
fn create_with(property: &Property) -> (String, ArmResult<Cluster>) {
    let nested = property.path.rsplit('.').fold(sample(property), |inner, key| match key.strip_suffix("[]") {
        Some(key) => json!({key: [inner]}),
        None => json!({key: inner}),
    });
    let mut body = json!({"properties": {"agentPoolProfiles": [{"name": "a"}]}});
    let place = ["", "/properties", "/properties/agentPoolProfiles/0"][property.section as usize];
    body.pointer_mut(place).unwrap().as_object_mut().unwrap().extend(nested.as_object().unwrap().clone());
    (format!("{place}/{}", property.path.replace("[]", "/0").replace('.', "/")), merged(None, body))
}

#[test]
fn recorded_properties_come_back_and_refused_ones_are_named() {
    for property in SECTIONS.iter().flat_map(|(section, _)| all(*section)) {
        match (property.state, create_with(property)) {
            // It needs a spot pool.
            (State::Recorded, _) if property.path == "spotMaxPrice" => {}
            (State::Recorded, (pointer, created)) => {
                let document = created.unwrap_or_else(|error| panic!("{}: {error}", property.path)).document();
                let expected = (!property.is("secret")).then(|| sample(property));
                assert_eq!(document.pointer(&pointer), expected.as_ref(), "{}", property.path);
            }
            // It needs the data plane of Cilium.
            (State::Unenforced, _) if property.path == "networkProfile.networkPolicy" => {}
            (State::Unenforced, (pointer, created)) => {
                let mut cluster = created.unwrap_or_else(|error| panic!("{}: {error}", property.path));
                let document = cluster.document();
                assert_eq!(document.pointer(&pointer), Some(&sample(property)), "{}", property.path);
                let shown = document["properties"]["kelsonNotEnforced"][0]["property"].as_str();
                assert!(shown.is_some_and(|shown| shown.ends_with(&property.path)), "{}", property.path);

                cluster.pools[0].is_real = true;
                assert_eq!(cluster.check_real_restrictions(None).unwrap_err().target, property.path);
            }
            (State::Refused, (_, created)) => {
                let error = created.err().unwrap_or_else(|| panic!("{} is accepted", property.path));
                assert!(property.path.starts_with(&error.target) && error.message.contains(&property.note), "{error}");
            }
            _ => {}
        }
    }
}

#[test]
fn names_and_types_are_checked_and_respelled() {
    let accepted = |mut request: Value, stored: Value| {
        accept(Section::Cluster, request.as_object_mut().unwrap(), &stored).map(|()| request)
    };
    let request = json!({
        "NetworkProfile": {"loadbalancersku": "Standard", "networkPolicy": "", "podCidr": null}, "fqdn": "x",
        "nodeResourceGroup": "", "addonProfiles": {"omsAgent": {"Enabled": true, "config": {"a": true}}},
    });
    let expected = json!({
        "networkProfile": {"loadBalancerSku": "standard"},
        "addonProfiles": {"omsAgent": {"enabled": true, "config": {"a": "true"}}},
    });
    assert_eq!(accepted(request, Value::Null), Ok(expected));
    for (request, message) in [
        (json!({"enableRBCA": true}), "Did you mean enableRBAC?"),
        (json!({"autoUpgradeProfile": {"upgradeChannel": "stabel"}}), "one of rapid, stable"),
        (json!({"linuxProfile": {"ssh": {"publicKeys": [{"keyData": 1}]}}}), "publicKeys[0].keyData is invalid"),
        (json!({"linuxProfile": []}), "an object"),
        (json!({"upgradeSettings": {"overrideSettings": {"until": "soon"}}}), "a time"),
    ] {
        let error = accepted(request.clone(), Value::Null).unwrap_err();
        assert!(error.message.contains(message), "{error}");
        assert_eq!(accepted(request.clone(), request.clone()), Ok(request), "a stored value may be repeated");
    }
    let changed = accepted(json!({"dnsPrefix": "b"}), json!({"dnsPrefix": "a"}));
    assert_eq!(changed.unwrap_err().code, "PropertyChangeNotAllowed");
}

/// The state and the note of a property on the page.
fn cells(property: &Property) -> String {
    let state = format!("{:?}", property.state).to_lowercase();
    let accepted: Vec<String> = property.accepted.split_whitespace().map(|value| format!("`{value}`")).collect();
    let except = if accepted.is_empty() { String::new() } else { format!(" except {}", accepted.join(", ")) };
    let note = if property.is("fixed") { "cannot change" } else { &property.note };
    format!("{state}{except} | {note}")
}

/// One row for each property, or for each object whose properties all have the same cells.
fn tables() -> String {
    let mut text = String::new();
    for (section, heading) in SECTIONS {
        let shown: Vec<&Property> = all(section).filter(|property| property.state != State::ReadOnly).collect();
        let mut rows: Vec<String> = Vec::new();
        for property in &shown {
            let mut prefixes = property.path.match_indices('.').map(|(at, _)| &property.path[..=at]);
            let uniform = prefixes.find(|prefix| {
                let below: Vec<_> = shown.iter().filter(|other| other.path.starts_with(prefix)).collect();
                below.len() > 1 && below.iter().all(|other| cells(other) == cells(property))
            });
            let path = uniform.map_or(property.path.as_str(), |prefix| prefix.trim_end_matches('.'));
            rows.push(format!("| `{path}` | {} |", cells(property)).replace("|  |", "| |"));
        }
        rows.dedup();
        writeln!(text, "{heading}\n\n| property | state | note |\n|---|---|---|\n{}\n", rows.join("\n")).unwrap();
    }
    format!("{}\n", text.trim_end())
}

#[test]
fn the_manual_shows_the_table() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let expected = format!("{}{}", page.split(FIRST_HEADING).next().unwrap(), tables());
    if std::env::var_os("KELSON_PROPERTIES_WRITE").is_some() {
        std::fs::write(PAGE, &expected).unwrap();
    } else {
        assert!(page == expected, "{PAGE} is outdated: run this test with KELSON_PROPERTIES_WRITE=1");
    }
}
