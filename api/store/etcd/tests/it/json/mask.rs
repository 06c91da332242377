//! Masks the parts of a response that depend on the store, and normalizes the rest.

use serde_json::Value;

/// Fields whose values depend on the store or the time.
const OWN: [&str; 17] = [
    "cluster_id",
    "member_id",
    "raft_term",
    "raftTerm",
    "raftIndex",
    "raftAppliedIndex",
    "dbSize",
    "dbSizeInUse",
    "leader",
    "hash",
    "name",
    "peerURLs",
    "clientURLs",
    "cmdline",
    "memstats",
    "raft.status",
    "file_descriptor_limit",
];

/// Returns the masked body of a response.
pub fn masked(body: &str) -> String {
    match serde_json::from_str::<Value>(body) {
        Ok(mut value @ (Value::Object(_) | Value::Array(_))) => {
            mask(&mut value);
            value.to_string()
        }
        _ => body.trim_end().replace('\n', " | "),
    }
}

fn mask(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for name in ["alarms", "errors"] {
                // etcd returns them in any order.
                if let Some(Value::Array(list)) = fields.get_mut(name) {
                    list.sort_by_key(Value::to_string);
                }
            }
            for (name, value) in fields.iter_mut() {
                match (name.as_str(), &mut *value) {
                    // Only the number of addresses is compared.
                    ("peerURLs" | "clientURLs", Value::Array(urls)) => urls.fill("~".into()),
                    ("message", Value::String(message)) => *message = words(message),
                    ("errors", Value::Array(errors)) => errors.iter_mut().for_each(single_spaces),
                    // Ids of members are large. Ids of leases are chosen by the scenario.
                    ("ID" | "memberID", Value::String(id)) if id.len() > 15 => *id = "~".into(),
                    (name, now) if OWN.contains(&name) && !(name == "leader" && now.is_object()) => *value = "~".into(),
                    _ => mask(value),
                }
            }
        }
        Value::Array(values) => values.iter_mut().for_each(mask),
        _ => {}
    }
}

/// Go's JSON decoder has other error texts and uses two kinds of spaces.
fn words(message: &str) -> String {
    match message.strip_prefix("proto:") {
        Some(_) => "proto: ~".to_owned(),
        None => message.replace('\u{a0}', " "),
    }
}

/// Go's text format of protobuf puts one or two spaces between fields. A hash of the program's file decides.
fn single_spaces(error: &mut Value) {
    if let Value::String(text) = error {
        *text = text.replace("  ", " ");
    }
}
