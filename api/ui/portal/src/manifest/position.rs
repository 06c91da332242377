//! The line of a field that the API server names.

use kelson_common::yaml::{YamlNode, YamlValue};

/// The line of the field at `path`, or of the nearest one above it that the text has. Paths have the forms
/// `spec.ports[0].name`, `.spec.ports[port=80,protocol="TCP"].name`, `data[key]` and `spec.ports.name`.
pub fn line_of(root: &YamlNode, path: &str) -> usize {
    walk(root, path, root.line).line
}

struct Reached {
    line: usize,
    /// Bytes of the path that were not found.
    left: usize,
}

fn walk(node: &YamlNode, path: &str, line: usize) -> Reached {
    let path = path.strip_prefix('.').unwrap_or(path);
    let bracket = path.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let below = match (&node.value, bracket) {
        _ if path.is_empty() => None,
        (YamlValue::List(items), Some((index, rest))) => {
            let by_key = || items.iter().find(|item| has_keys(item, index));
            index.parse().ok().map_or_else(by_key, |at: usize| items.get(at)).map(|item| walk(item, rest, item.line))
        }
        (YamlValue::List(items), None) => {
            items.iter().map(|item| walk(item, path, line)).min_by_key(|reached| reached.left)
        }
        (YamlValue::Map(entries), Some((name, rest))) => {
            entries.iter().find(|(key, _)| scalar(key) == name).map(|(key, value)| walk(value, rest, key.line))
        }
        // A key may contain dots, so each one that begins the path is tried.
        (YamlValue::Map(entries), None) => {
            let reached = entries.iter().filter_map(|(key, value)| {
                let rest =
                    path.strip_prefix(scalar(key)).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?;
                Some(walk(value, rest, key.line))
            });
            reached.min_by_key(|reached| reached.left)
        }
        (YamlValue::Scalar(_), _) => None,
    };
    below.unwrap_or(Reached { line, left: path.len() })
}

fn scalar(node: &YamlNode) -> &str {
    if let YamlValue::Scalar(scalar) = &node.value { &scalar.text } else { "" }
}

/// Whether an item has the keys `port=80,protocol="TCP"`. Those that it leaves to defaults do not count.
fn has_keys(item: &YamlNode, keys: &str) -> bool {
    let YamlValue::Map(entries) = &item.value else { return false };
    keys.split(',').filter_map(|pair| pair.split_once('=')).all(|(name, wanted)| {
        entries.iter().all(|(key, value)| scalar(key) != name || scalar(value) == wanted.trim_matches('"'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_path_leads_to_its_line() {
        let text =
            "metadata:\n  labels:\n    a: x\n    a.b/c: y\nspec:\n  ports:\n  - port: 80\n  - port: 81\n    nam: z\n";
        let root = kelson_common::yaml::parse(text, 9).unwrap();
        for (path, line) in [
            ("spec.ports[1].nam", 9),
            (r#".spec.ports[port=81,protocol="TCP"].nam"#, 9),
            ("spec.ports.nam", 9),
            ("metadata.labels.a.b/c", 4),
            ("metadata.labels[a.b/c]", 4),
            ("spec.ports[1].name", 8),
            ("spec.ports[7]", 6),
            ("status", 1),
        ] {
            assert_eq!(line_of(&root, path), line, "{path}");
        }
    }
}
