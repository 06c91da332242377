//! The requirements of a label selector, merged by key. The cost of a match depends on the labels of the object and
//! hardly on the length of the selector, which therefore needs no limit of its own.

use std::ops::RangeInclusive;

use crate::json_scan;

/// One label requirement.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Label {
    In(String, Vec<String>),
    NotIn(String, Vec<String>),
    Exists(String),
    Absent(String),
    Greater(String, i64),
    Less(String, i64),
}

impl Label {
    fn key(&self) -> &str {
        let (Label::In(key, _)
        | Label::NotIn(key, _)
        | Label::Exists(key)
        | Label::Absent(key)
        | Label::Greater(key, _)
        | Label::Less(key, _)) = self;
        key
    }
}

/// All that a selector says about one key.
#[derive(Clone, Debug, Default, PartialEq)]
struct KeyRule {
    key: String,
    is_required: bool,
    /// Sorted; `None` for any value.
    allowed: Option<Vec<String>>,
    /// Sorted.
    excluded: Vec<String>,
    /// `None` if the value need not be a number.
    numbers: Option<RangeInclusive<i128>>,
}

impl KeyRule {
    /// `requirements` is not empty, and all have the same key.
    fn of(requirements: &[Label]) -> KeyRule {
        let mut rule = KeyRule { key: requirements[0].key().into(), ..KeyRule::default() };
        for requirement in requirements {
            rule.is_required |= !matches!(requirement, Label::NotIn(..) | Label::Absent(_));
            match requirement {
                Label::In(_, values) => rule.allow_only(values),
                Label::NotIn(_, values) => rule.excluded.extend_from_slice(values),
                Label::Exists(_) => {}
                Label::Absent(_) => rule.allow_only(&[]),
                Label::Greater(_, bound) => rule.narrow(i128::from(*bound) + 1, i128::MAX),
                Label::Less(_, bound) => rule.narrow(i128::MIN, i128::from(*bound) - 1),
            }
        }
        rule.excluded.sort_unstable();
        rule
    }

    fn allow_only(&mut self, values: &[String]) {
        let mut values: Vec<String> = values.iter().filter(|value| self.allows(value)).cloned().collect();
        values.sort_unstable();
        self.allowed = Some(values);
    }

    fn narrow(&mut self, least: i128, most: i128) {
        let known = self.numbers.take().unwrap_or(least..=most);
        self.numbers = Some(least.max(*known.start())..=most.min(*known.end()));
    }

    fn allows(&self, value: &str) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| contains(allowed, value))
    }

    fn accepts(&self, value: &str) -> bool {
        let is_within = |numbers: &RangeInclusive<i128>| {
            value.parse::<i64>().is_ok_and(|number| numbers.contains(&i128::from(number)))
        };
        self.allows(value) && !contains(&self.excluded, value) && self.numbers.as_ref().is_none_or(is_within)
    }
}

fn contains(sorted: &[String], value: &str) -> bool {
    sorted.binary_search_by(|one| one.as_str().cmp(value)).is_ok()
}

/// A label selector that is ready for matching.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LabelRules {
    /// Sorted by key.
    rules: Vec<KeyRule>,
    /// Number of the keys that an object must have.
    required: usize,
}

impl LabelRules {
    pub fn new(mut requirements: Vec<Label>) -> LabelRules {
        kelson_common::sort::by(&mut requirements, |one, other| one.key().cmp(other.key()));
        let rules: Vec<_> = requirements.chunk_by(|one, other| one.key() == other.key()).map(KeyRule::of).collect();
        LabelRules { required: rules.iter().filter(|rule| rule.is_required).count(), rules }
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// `labels` is the JSON text of the label object, empty where there is none.
    pub fn matches(&self, labels: &[u8]) -> bool {
        let named = json_scan::members(labels, 0).filter_map(|(key, value)| {
            let at = self.rules.binary_search_by(|rule| rule.key.as_bytes().cmp(key)).ok()?;
            Some((&self.rules[at], json_scan::unquoted(&labels[value])?))
        });
        let mut found = 0;
        for (rule, value) in named.take(self.rules.len()) {
            if !rule.accepts(&value) {
                return false;
            }
            found += usize::from(rule.is_required);
        }
        found == self.required
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const KEYS: [&str; 3] = ["a", "b", "c"];
    const VALUES: [&str; 5] = ["", "x", "1", "2", "3"];

    fn holds(requirement: &Label, labels: &BTreeMap<&str, &str>) -> bool {
        let value = labels.get(requirement.key()).copied();
        let is_among = |values: &[String]| values.iter().any(|one| Some(one.as_str()) == value);
        let number = value.and_then(|value| value.parse::<i64>().ok());
        match requirement {
            Label::In(_, values) => is_among(values),
            Label::NotIn(_, values) => !is_among(values),
            Label::Exists(_) => value.is_some(),
            Label::Absent(_) => value.is_none(),
            Label::Greater(_, bound) => number.is_some_and(|number| number > *bound),
            Label::Less(_, bound) => number.is_some_and(|number| number < *bound),
        }
    }

    fn requirement(random: &mut SmallRng) -> Label {
        let key = KEYS[random.random_range(0..KEYS.len())].to_string();
        let values = (0..3).map(|_| VALUES[random.random_range(0..VALUES.len())].to_string()).collect();
        let bound = [i64::MIN, 1, 2, 3, i64::MAX][random.random_range(0..5_usize)];
        match random.random_range(0..6) {
            0 => Label::In(key, values),
            1 => Label::NotIn(key, values),
            2 => Label::Exists(key),
            3 => Label::Absent(key),
            4 => Label::Greater(key, bound),
            _ => Label::Less(key, bound),
        }
    }

    #[test]
    fn merged_rules_match_if_each_requirement_holds() {
        let mut random = SmallRng::seed_from_u64(1);
        let mut matching = 0;
        for round in 0..10_000 {
            let requirements: Vec<Label> = (0..=round % 4).map(|_| requirement(&mut random)).collect();
            let label = |key| Some((key, *VALUES.get(random.random_range(0..7_usize))?));
            let labels: BTreeMap<&str, &str> = KEYS.into_iter().filter_map(label).collect();

            let expected = requirements.iter().all(|one| holds(one, &labels));
            let rules = LabelRules::new(requirements.clone());
            assert_eq!(rules.matches(&serde_json::to_vec(&labels).unwrap()), expected, "{requirements:?} {labels:?}");
            matching += usize::from(expected);
        }
        assert!(matching > 1_000, "{matching}");
    }
}
