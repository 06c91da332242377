//! Decodes pods. Siblings have the same containers apart from their mounts, so each container is decoded once.

use kelson_common::json::Cursor;
use kelson_common::json::Retention::{self, Keep, Omit};
use kelson_wire::kube::DecodedTexts;

use crate::view::{Container, Pod};

/// By the text without `volumeMounts`, which has the random name of the token's volume.
static CONTAINERS: DecodedTexts<Container> = DecodedTexts::new();

/// Has the result of [`serde_json::from_str`].
pub(crate) fn decode(text: &str) -> serde_json::Result<Pod> {
    from_siblings(text).map_or_else(|| serde_json::from_str(text), Ok)
}

/// `None` if the pod has to be decoded as a whole.
fn from_siblings(text: &str) -> Option<Pod> {
    let (mut init, mut regular) = (Vec::new(), Vec::new());
    let mut cursor = Cursor::new(text);
    cursor.members(|key, cursor| {
        if key != "spec" {
            return cursor.skip(Keep);
        }
        cursor.members(|key, cursor| match key {
            "initContainers" => read_containers(cursor, &mut init),
            "containers" => read_containers(cursor, &mut regular),
            _ => cursor.skip(Keep),
        })?;
        Some(Keep)
    })?;
    let mut pod: Pod = serde_json::from_str(&cursor.into_kept()).ok()?;
    (pod.spec.init_containers, pod.spec.containers) = (init, regular);
    Some(pod)
}

fn read_containers(cursor: &mut Cursor<'_>, to: &mut Vec<Container>) -> Option<Retention> {
    cursor.elements(|cursor| {
        to.push(container(cursor.value()?)?);
        Some(Keep)
    })?;
    Some(Omit)
}

fn container(text: &str) -> Option<Container> {
    let mut volume_mounts = Vec::new();
    let mut cursor = Cursor::new(text);
    cursor.members(|key, cursor| {
        if key != "volumeMounts" {
            return cursor.skip(Keep);
        }
        volume_mounts = serde_json::from_str(cursor.value()?).ok()?;
        Some(Omit)
    })?;
    let shared = CONTAINERS.get(&cursor.into_kept(), |text| serde_json::from_str(text).ok())?;
    Some(Container { volume_mounts, ..Container::clone(&shared) })
}

#[cfg(test)]
mod tests {
    use kelson_kube::schema::{Extreme, kind, sample};
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_remembered_container_is_the_same_as_a_fresh_one() {
        let container = json!({"name": "a", "env": [{"name": "b"}], "volumeMounts": [{"name": "token-1"}]});
        let base =
            json!({"metadata": {"name": "p"}, "spec": {"containers": [container], "initContainers": [container]}});
        assert!(from_siblings(&base.to_string()).is_some());
        for extreme in [Extreme::Largest, Extreme::Smallest] {
            let extremes = sample(kind("", "v1", "Pod").unwrap(), extreme);
            for (field, value) in extremes["spec"]["containers"][0].as_object().unwrap() {
                for (list, value) in [("containers", value), ("initContainers", value), ("containers", &Value::Null)] {
                    let mut pod = base.clone();
                    pod["spec"][list][0][field] = value.clone();
                    for text in [pod.to_string(), pod.to_string(), format!("{pod:#}")] {
                        assert_eq!(decode(&text).unwrap(), serde_json::from_str::<Pod>(&text).unwrap(), "{field}");
                    }
                }
            }
        }
    }
}
