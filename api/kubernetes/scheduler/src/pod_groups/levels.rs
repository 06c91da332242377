//! The topology levels that a group tries.

use std::sync::Arc;

use kelson_objects::json_view;
use kelson_sched::GroupRequest;

use crate::raw;

/// Most levels of a topology.
pub const MAX_LEVELS: usize = 16;

/// A topology constraint in the terms of KAI. Empty strings are not set.
#[json_view]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyConstraint {
    /// Name of a Topology.
    pub topology: String,
    /// Node label of the largest domain that the group may have.
    #[serde(rename = "requiredTopologyLevel")]
    pub required: String,
    /// Node label of the first level to try.
    #[serde(rename = "preferredTopologyLevel")]
    pub preferred: String,
}

impl TopologyConstraint {
    pub fn of(annotations: &raw::Annotations<'_>) -> Option<TopologyConstraint> {
        let constraint = TopologyConstraint {
            topology: annotations.topology.to_string(),
            required: annotations.required_level.to_string(),
            preferred: annotations.preferred_level.to_string(),
        };
        Some(constraint).filter(TopologyConstraint::is_set)
    }

    pub fn is_set(&self) -> bool {
        *self != TopologyConstraint::default()
    }
}

/// Sets the levels of a request: from the preferred one, or the smallest, up to the required one. `hierarchy` begins
/// with the largest domains. `key` is the constraint of Kubernetes' API, which need not be in the hierarchy.
///
/// # Errors
/// Returns why the constraint does not match the hierarchy.
pub fn set_levels(
    request: &mut GroupRequest,
    hierarchy: &[Arc<str>],
    constraint: &TopologyConstraint,
    key: Option<&Arc<str>>,
) -> Result<(), String> {
    if hierarchy.len() > MAX_LEVELS {
        return Err(format!("the topology has more than {MAX_LEVELS} levels: remove some"));
    }
    let mut levels: Vec<Arc<str>> = hierarchy.iter().rev().cloned().collect();
    levels.extend(key.filter(|key| !hierarchy.contains(key)).cloned());
    let position = |label: &str| match levels.iter().position(|level| **level == *label) {
        None if !label.is_empty() => Err(format!("{label:?} is not a level of the topology: use one of {hierarchy:?}")),
        found => Ok(found),
    };
    let of_key = position(key.map_or("", |key| key))?;
    let required = position(&constraint.required)?.into_iter().chain(of_key).min();
    let preferred = position(&constraint.preferred)?.unwrap_or(0);

    request.is_confined = required.is_some();
    request.outer_levels = levels.split_off(required.map_or(levels.len(), |at| at + 1));
    request.levels = levels.split_off(preferred.min(required.unwrap_or(preferred)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(required: &str, preferred: &str, key: Option<&str>) -> Result<String, String> {
        let mut request = GroupRequest::new(Vec::new(), 0);
        let constraint =
            TopologyConstraint { required: required.into(), preferred: preferred.into(), ..<_>::default() };
        let hierarchy = ["zone", "block", "rack"].map(Into::into);
        set_levels(&mut request, &hierarchy, &constraint, key.map(Into::into).as_ref())?;
        Ok(format!("{}|{}|{}", request.levels.join(" "), request.outer_levels.join(" "), request.is_confined))
    }

    #[test]
    fn levels_reach_from_the_preferred_to_the_required_one() {
        assert_eq!(levels("", "", None).unwrap(), "rack block zone||false");
        assert_eq!(levels("", "block", None).unwrap(), "block zone||false");
        assert_eq!(levels("block", "", None).unwrap(), "rack block|zone|true");
        assert_eq!(levels("zone", "zone", Some("block")).unwrap(), "block|zone|true");
        assert_eq!(levels("", "zone", Some("fabric")).unwrap(), "zone fabric||true");
        assert!(levels("row", "", None).unwrap_err().starts_with("\"row\" is not a level"));
    }
}
