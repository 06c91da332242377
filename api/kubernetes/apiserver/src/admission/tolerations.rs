//! Lists of tolerations: which ones include others. Both operations take linear time, as clients choose the lengths.

use std::collections::HashMap;

use kelson_tree::Value;

/// The taints that a toleration is for, whatever its duration.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Taints<'a> {
    key: &'a str,
    effect: &'a str,
    operator: &'a str,
    value: &'a str,
}

impl<'a> Taints<'a> {
    fn of(toleration: &'a Value) -> Taints<'a> {
        let text = |field: &str| toleration[field].as_str().unwrap_or_default();
        let operator = if text("operator").is_empty() { "Equal" } else { text("operator") };
        let value = if operator == "Exists" { "" } else { text("value") };
        Taints { key: text("key"), effect: text("effect"), operator, value }
    }

    /// These taints, and the larger sets with any value, any key or any effect.
    fn with_supersets(self) -> impl Iterator<Item = Taints<'a>> {
        let any_value = Taints { operator: "Exists", value: "", ..self };
        let sets = [self, any_value, Taints { key: "", ..any_value }];
        sets.into_iter().flat_map(|taints| [taints, Taints { effect: "", ..taints }])
    }
}

/// Seconds for which a toleration holds; `i64::MAX` without a limit.
fn duration(toleration: &Value) -> i64 {
    toleration["tolerationSeconds"].as_i64().filter(|_| toleration["effect"] == "NoExecute").unwrap_or(i64::MAX)
}

/// What a list tolerates: for each set of taints the duration and position of its first longest toleration.
pub struct Tolerated<'a>(HashMap<Taints<'a>, (i64, usize)>);

impl<'a> Tolerated<'a> {
    pub fn by(list: &'a [Value]) -> Tolerated<'a> {
        let mut longest = HashMap::new();
        for (at, toleration) in list.iter().enumerate() {
            let own = (duration(toleration), at);
            let known = longest.entry(Taints::of(toleration)).or_insert(own);
            if own.0 > known.0 {
                *known = own;
            }
        }
        Tolerated(longest)
    }

    /// Whether one toleration of the list tolerates everything that this one does.
    pub fn includes(&self, toleration: &'a Value) -> bool {
        self.includes_except(toleration, None)
    }

    fn includes_except(&self, toleration: &'a Value, position: Option<usize>) -> bool {
        let mut wider = Taints::of(toleration).with_supersets().filter_map(|taints| self.0.get(&taints));
        wider.any(|(seconds, at)| *seconds >= duration(toleration) && Some(*at) != position)
    }
}

/// The tolerations of a pod.
pub fn of(pod: &Value) -> &[Value] {
    pod["spec"]["tolerations"].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Joins two lists, without the tolerations that another one includes.
pub fn merge(first: &[Value], second: &[Value]) -> Vec<Value> {
    let all = [first, second].concat();
    let tolerated = Tolerated::by(&all);
    let needed = all.iter().enumerate().filter(|(at, toleration)| !tolerated.includes_except(toleration, Some(*at)));
    needed.map(|(_, toleration)| toleration.clone()).collect()
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn included_tolerations_are_dropped() {
        let every = json!({"operator": "Exists"});
        let one = json!({"key": "a", "value": "b", "effect": "NoSchedule"});
        let other = json!({"key": "c", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5});
        let longer = json!({"key": "c", "operator": "Exists", "effect": "NoExecute"});
        assert_eq!(merge(&[one.clone(), every.clone()], &[]), std::slice::from_ref(&every));
        assert_eq!(merge(&[one.clone(), one.clone()], &[other, longer.clone()]), [one, longer]);
    }

    #[test]
    fn a_toleration_includes_no_wider_or_longer_one() {
        let list = [json!({"key": "a", "value": "b", "effect": "NoExecute", "tolerationSeconds": 5})];
        for (change, is_included) in [
            (json!({"operator": "Equal", "tolerationSeconds": 4}), true),
            (json!({"tolerationSeconds": 6}), false),
            (json!({"tolerationSeconds": null}), false),
            (json!({"value": "c"}), false),
            (json!({"key": "c"}), false),
            (json!({"effect": ""}), false),
            (json!({"operator": "Exists"}), false),
        ] {
            let mut toleration = list[0].clone();
            toleration.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
            assert_eq!(Tolerated::by(&list).includes(&toleration), is_included, "{change}");
        }
    }
}
