//! The minimum and the subgroups of a PodGroup.

use std::ops::Range;

use kelson_objects::meta::ObjectMeta;
use kelson_objects::{Map, json_object};
use serde_json::{Value, json};

use crate::grouper::terms::{self, Refusal};
use crate::grouper::workload::Workload;

/// Most subgroups of a group. KAI has this bound for segments.
const MAX_SUBGROUPS: i64 = 10_000;

/// A template of pods or Jobs.
#[json_object]
pub struct Template {
    metadata: ObjectMeta,
}

impl Template {
    /// An empty value is not set.
    pub fn annotation(&self, key: &str) -> Option<&str> {
        let annotations: &Map<String> = self.metadata().annotations();
        annotations.get(key).filter(|value| !value.is_empty())
    }
}

/// Reads a count of a spec, which is `default` if it is not set.
pub fn count(field: Option<i64>, default: i64) -> i64 {
    field.unwrap_or(default).clamp(0, i32::MAX.into())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Minimum {
    Pods(i64),
    SubGroups(i64),
}

impl Minimum {
    /// Returns the field of a PodGroup or subgroup, and its value.
    fn field(self) -> (String, Value) {
        let (key, count) = match self {
            Minimum::Pods(count) => ("minMember", count),
            Minimum::SubGroups(count) => ("minSubGroup", count),
        };
        (key.into(), count.min(i32::MAX.into()).into())
    }
}

/// Returns a `topologyConstraint`, or `None` if nothing is set.
pub fn constraint(topology: Option<&str>, required: Option<&str>, preferred: Option<&str>) -> Option<Value> {
    let fields = [("topology", topology), ("requiredTopologyLevel", required), ("preferredTopologyLevel", preferred)];
    let set: serde_json::Map<String, Value> =
        fields.into_iter().filter_map(|(key, value)| Some((key.into(), value?.into()))).collect();
    (!set.is_empty()).then(|| set.into())
}

/// Returns the constraint of the subgroup of a template. The name of a topology alone is none.
pub fn template_constraint(template: &Template) -> Option<Value> {
    let required = template.annotation(terms::REQUIRED_LEVEL);
    let preferred = template.annotation(terms::PREFERRED_LEVEL);
    required.or(preferred)?;
    constraint(template.annotation(terms::TOPOLOGY), required, preferred)
}

/// Where the terms of segments are set, in the order of precedence.
pub struct SegmentTerms<'a> {
    pub pod: &'a Workload,
    pub workers: &'a Template,
    /// The workload, and those that wrap it.
    pub workloads: &'a [&'a Workload],
}

impl<'a> SegmentTerms<'a> {
    pub fn of_workload(&self, key: &str) -> Option<&'a str> {
        self.workloads.iter().find_map(|workload| workload.annotation(key))
    }

    pub fn get(&self, key: &str) -> Option<&'a str> {
        self.pod.annotation(key).or_else(|| self.workers.annotation(key)).or_else(|| self.of_workload(key))
    }

    pub fn constraint(&self) -> Option<Value> {
        let required = self.get(terms::SEGMENT_REQUIRED_LEVEL);
        let preferred = self.get(terms::SEGMENT_PREFERRED_LEVEL);
        required.or(preferred)?;
        constraint(self.get(terms::TOPOLOGY), required, preferred)
    }

    /// Refuses a placement of segments in a workload that has none.
    pub fn check_unsegmented(&self) -> Result<(), Refusal> {
        match self.constraint() {
            Some(_) => Err(Refusal(format!("segments have a placement but no size; set {}", terms::SEGMENT_SIZE))),
            None => Ok(()),
        }
    }
}

/// One subgroup, or a series of equal ones. A series is expanded only when its PodGroup is written, so that the cost
/// for each pod does not grow with the size of its gang.
#[derive(Debug)]
pub struct SubGroups {
    /// In a series, the part before the hyphen and the number.
    pub name: String,
    pub numbers: Option<Range<i64>>,
    pub parent: Option<String>,
    pub minimum: Minimum,
    pub constraint: Option<Value>,
}

impl SubGroups {
    pub fn new(name: &str, minimum: Minimum) -> SubGroups {
        SubGroups { name: name.into(), numbers: None, parent: None, minimum, constraint: None }
    }

    pub fn numbered(self, numbers: Range<i64>) -> SubGroups {
        SubGroups { numbers: Some(numbers), ..self }
    }

    pub fn under(self, parent: &str) -> SubGroups {
        SubGroups { parent: Some(parent.into()), ..self }
    }

    pub fn within(self, constraint: Option<Value>) -> SubGroups {
        SubGroups { constraint, ..self }
    }

    fn len(&self) -> i64 {
        self.numbers.as_ref().map_or(1, |numbers| (numbers.end - numbers.start).max(0))
    }

    fn has_leaf(&self, name: &str) -> bool {
        let has_name = match (&self.numbers, name.rsplit_once('-')) {
            (None, _) => self.name == name,
            (Some(numbers), Some((stem, number))) => {
                stem == self.name && number.parse().is_ok_and(|number: i64| numbers.contains(&number))
            }
            (Some(_), None) => false,
        };
        has_name && matches!(self.minimum, Minimum::Pods(_))
    }

    fn entry(&self, name: String) -> Value {
        let mut entry = serde_json::Map::from_iter([("name".to_string(), json!(name)), self.minimum.field()]);
        entry.extend(self.parent.as_ref().map(|parent| ("parent".into(), json!(parent))));
        entry.extend(self.constraint.clone().map(|constraint| ("topologyConstraint".into(), constraint)));
        entry.into()
    }
}

/// The gang of a workload, and the place of one pod in it.
#[derive(Debug)]
pub struct Shape {
    pub minimum: Minimum,
    pub subgroups: Vec<SubGroups>,
    /// The subgroup of the pod.
    pub own: Option<String>,
}

impl Shape {
    pub fn flat(pods: i64) -> Shape {
        Shape { minimum: Minimum::Pods(pods), subgroups: Vec::new(), own: None }
    }

    /// Refuses too many subgroups, and a pod that is in none of them.
    pub fn nested(minimum: Minimum, subgroups: Vec<SubGroups>, own: String) -> Result<Shape, Refusal> {
        if subgroups.iter().map(SubGroups::len).sum::<i64>() > MAX_SUBGROUPS {
            return Err(Refusal(format!("it has more than {MAX_SUBGROUPS} subgroups; use fewer and larger ones")));
        }
        if !subgroups.iter().any(|series| series.has_leaf(&own)) {
            return Err(Refusal(format!("its spec has no place for a pod of {own}; scale it up, or delete the pod")));
        }
        Ok(Shape { minimum, subgroups, own: Some(own) })
    }

    pub fn is_gang(&self) -> bool {
        !self.subgroups.is_empty() || self.size() > 1
    }

    /// Returns the minimum at the root.
    pub fn size(&self) -> i64 {
        let (Minimum::Pods(count) | Minimum::SubGroups(count)) = self.minimum;
        count
    }

    /// Returns the fields of the PodGroup's spec.
    pub fn fields(&self) -> serde_json::Map<String, Value> {
        let mut entries = Vec::new();
        for series in &self.subgroups {
            match series.numbers.clone() {
                Some(numbers) => entries.extend(numbers.map(|at| series.entry(format!("{}-{at}", series.name)))),
                None => entries.push(series.entry(series.name.clone())),
            }
        }
        let mut fields = serde_json::Map::from_iter([self.minimum.field()]);
        if !entries.is_empty() {
            fields.insert("subGroups".into(), entries.into());
        }
        fields
    }
}
