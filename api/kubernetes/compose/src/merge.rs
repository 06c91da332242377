//! The merge rules of the Compose specification, for override files and for `extends`.

use crate::field::{Field, split_pair};
use crate::schema::FileReference;
use crate::yaml::{MergeTag, Node, Value};

/// Merges `from` into `into`. `path` has the keys that lead to both from the top of the file.
pub fn merge(into: &mut Node, mut from: Node, path: &[&str]) {
    let attribute = if let ["services", _, attribute @ ..] = path { attribute } else { &[] };
    // A variable without a value takes that of the caller, so null is a value there.
    let replaces = matches!(attribute, ["command" | "entrypoint"] | ["healthcheck", "test"] | ["environment", _]);
    if replaces || from.tag.is_some() || into.tag == Some(MergeTag::Reset) {
        *into = from;
        return;
    }

    normalize(into, attribute);
    normalize(&mut from, attribute);
    match (&mut into.value, from.value) {
        (_, Value::Null) => {}
        (Value::Map(entries), Value::Map(more)) => {
            for (key, value) in more {
                match entries.iter_mut().find(|(known, _)| *known == key) {
                    Some((_, known)) => merge(known, value, &[path, &[key.as_str()]].concat()),
                    None => entries.push((key, value)),
                }
            }
        }
        (Value::List(items), Value::List(more)) => {
            for item in more {
                let key = identity(&item, attribute);
                match items.iter_mut().find(|known| key.is_some() && identity(known, attribute) == key) {
                    Some(known) => *known = item,
                    None => items.push(item),
                }
            }
        }
        (_, value) => *into = Node::new(from.line, value),
    }
}

/// Removes the values that are tagged `!reset`.
pub fn remove_resets(node: &mut Node) {
    match &mut node.value {
        Value::Map(entries) => {
            entries.retain(|(_, value)| value.tag != Some(MergeTag::Reset));
            entries.iter_mut().for_each(|(_, value)| remove_resets(value));
        }
        Value::List(items) => {
            items.retain(|item| item.tag != Some(MergeTag::Reset));
            items.iter_mut().for_each(remove_resets);
        }
        _ => {}
    }
}

/// Rewrites an attribute that has several syntaxes in the one that is merged. Malformed values are reported later.
fn normalize(node: &mut Node, attribute: &[&str]) {
    let line = node.line;
    node.value = match (attribute, &node.value) {
        (["dns" | "dns_search" | "env_file" | "tmpfs" | "expose"], Value::Scalar { .. }) => {
            Value::List(vec![Node::new(line, node.value.clone())])
        }
        (["extra_hosts"], Value::Map(_)) => {
            let Ok(hosts) = Field::new(node, "").pairs() else { return };
            let hosts = hosts.into_iter().map(|(host, address)| format!("{host}={}", address.unwrap_or_default()));
            Value::List(hosts.map(|text| Node::new(line, Value::text(text))).collect())
        }
        (
            ["environment" | "labels" | "annotations" | "sysctls" | "networks" | "depends_on"] | ["deploy", "labels"],
            Value::List(items),
        ) => {
            let mut entries: Vec<(String, Node)> = Vec::new();
            for item in items {
                let Value::Scalar { text, .. } = &item.value else { return };
                let (key, value) = split_pair(text);
                entries.retain(|(known, _)| *known != key);
                entries.push((key, Node { value: value.map_or(Value::Null, Value::text), ..*item }));
            }
            Value::Map(entries)
        }
        _ => return,
    };
}

/// What makes an item of a list unique: the target of a mount, or else its text.
fn identity(item: &Node, attribute: &[&str]) -> Option<String> {
    let item = FileReference(Field::new(item, ""));
    let text = item.target().or(item.source()).or(item.0.clone()).text().ok()?;
    match attribute {
        ["volumes"] => Some(text.split(':').nth(1).unwrap_or(text).trim_end_matches('/').to_owned()),
        ["tmpfs"] => text.split(':').next().map(str::to_owned),
        ["configs"] => Some(text.trim_start_matches('/').to_owned()),
        ["secrets"] => Some(text.trim_start_matches("/run/secrets/").to_owned()),
        _ => item.text().ok().map(str::to_owned),
    }
}
