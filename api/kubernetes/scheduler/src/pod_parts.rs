//! Takes from the text or the tree of a pod what its siblings cannot provide.

use kelson_common::json::Retention;
use kelson_tree::Value;
use kelson_wire::kube::PodText;
use serde::Deserialize;

use crate::raw;

/// The parts of a pod. There are none if it has to be decoded as a whole.
pub(crate) struct PodParts<'a> {
    pub pod: PodText<'a>,
    /// Only its scalars.
    pub status: raw::PodStatus<'a>,
    pub conditions: Conditions<'a>,
}

impl<'a> PodParts<'a> {
    pub fn of_text(text: &'a str) -> Option<PodParts<'a>> {
        let mut status = raw::PodStatus::default();
        let mut conditions = Conditions::NONE;
        let pod = PodText::parse(text, |cursor| {
            cursor.members(|key, cursor| {
                match key {
                    "phase" => status.phase = cursor.plain_string()?.into(),
                    "startTime" => status.start_time = Some(cursor.plain_string()?.into()),
                    "nominatedNodeName" => status.nominated_node_name = cursor.plain_string()?.into(),
                    "conditions" => conditions = Conditions::Text(cursor.value()?),
                    "observedGeneration" => status.observed_generation = Some(cursor.value()?.parse().ok()?),
                    "extendedResourceClaimStatus" => return None,
                    _ => return cursor.skip(Retention::Keep),
                }
                Some(Retention::Keep)
            })
        })?;
        Some(PodParts { pod, status, conditions })
    }

    pub fn of_tree(tree: &'a Value) -> Option<PodParts<'a>> {
        let mut status = raw::PodStatus::default();
        let mut conditions = Conditions::NONE;
        for (key, value) in tree.get("status")?.as_object()? {
            match key.as_str() {
                "phase" => status.phase = value.as_str()?.into(),
                "startTime" => status.start_time = Some(value.as_str()?.into()),
                "nominatedNodeName" => status.nominated_node_name = value.as_str()?.into(),
                "conditions" => conditions = Conditions::Tree(value),
                "observedGeneration" => status.observed_generation = Some(value.as_i64()?),
                "extendedResourceClaimStatus" => return None,
                _ => {}
            }
        }
        Some(PodParts { pod: PodText::of_tree(tree)?, status, conditions })
    }
}

/// The conditions of a pod, not yet decoded. Those of a bound pod seldom matter.
#[derive(Clone, Copy)]
pub(crate) enum Conditions<'a> {
    Text(&'a str),
    Tree(&'a Value),
}

impl<'a> Conditions<'a> {
    const NONE: Conditions<'a> = Conditions::Text("[]");

    /// False only if this field does not start with the word in any condition.
    pub fn mention(self, field: &str, word: &str) -> bool {
        match self {
            Conditions::Text(text) => text.contains(word),
            Conditions::Tree(tree) => {
                let mut values = tree.as_array().into_iter().flatten().filter_map(|one| one.get(field)?.as_str());
                values.any(|value| value.starts_with(word))
            }
        }
    }

    pub fn decode(self) -> Option<Vec<raw::Condition<'a>>> {
        match self {
            Conditions::Text(text) => serde_json::from_str(text).ok(),
            Conditions::Tree(tree) => Vec::deserialize(tree).ok(),
        }
    }
}
