//! Pod failure policy and success policy of a Job.

use std::collections::BTreeSet;

use super::indexes;
use crate::view::{Job, Pod, PodFailurePolicyRule};

/// Effect of a failed pod on its Job.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FailureAction {
    /// The failure counts towards the backoff limits. This is the default.
    Count,
    /// The failure does not count.
    Ignore,
    /// The completion index fails without another attempt.
    FailIndex,
    /// The Job fails with this message.
    FailJob(String),
}

/// Returns the action of the first rule of the pod failure policy that matches a failed pod.
pub(super) fn failure_action(job: &Job, pod: &Pod) -> FailureAction {
    let rules = job.spec.pod_failure_policy.iter().flat_map(|policy| &policy.rules);
    for (index, rule) in rules.enumerate() {
        let Some(cause) = cause(rule, pod) else { continue };
        return match rule.action.as_str() {
            "Count" => FailureAction::Count,
            "Ignore" => FailureAction::Ignore,
            "FailIndex" => FailureAction::FailIndex,
            "FailJob" => {
                let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
                FailureAction::FailJob(match cause {
                    Cause::ExitCode(container, code) => format!(
                        "Container {container} for pod {name} failed with exit code {code} matching FailJob rule at index {index}"
                    ),
                    Cause::Condition(kind) => {
                        format!("Pod {name} has condition {kind} matching FailJob rule at index {index}")
                    }
                })
            }
            _ => continue,
        };
    }
    FailureAction::Count
}

/// Part of a pod that matches a rule.
enum Cause<'a> {
    /// Container name and exit code.
    ExitCode(&'a str, i64),
    /// Type of the condition.
    Condition(&'a str),
}

fn cause<'a>(rule: &PodFailurePolicyRule, pod: &'a Pod) -> Option<Cause<'a>> {
    let failure = pod.failure.as_deref()?;
    let Some(wanted) = &rule.on_exit_codes else {
        let is_wanted = |kind: &str, status: &str| {
            rule.on_pod_conditions.iter().any(|one| {
                let expected = if one.status.is_empty() { "True" } else { &one.status };
                one.kind == kind && expected == status
            })
        };
        let found = failure.conditions.iter().find(|(kind, status)| is_wanted(kind, status));
        return found.map(|(kind, _)| Cause::Condition(kind));
    };
    let matches = |name: &str, code: i64| {
        wanted.container_name.as_deref().is_none_or(|container| container == name)
            && match wanted.operator.as_str() {
                "In" => wanted.values.contains(&code),
                "NotIn" => !wanted.values.contains(&code),
                _ => false,
            }
    };
    let found = failure.exit_codes.iter().find(|(name, code)| matches(name, *code));
    found.map(|(name, code)| Cause::ExitCode(name, *code))
}

/// Returns the first rule of the success policy that the succeeded indexes fulfil, by its position.
pub(super) fn matched_success_rule(job: &Job, completions: u32, succeeded: &BTreeSet<u32>) -> Option<usize> {
    if succeeded.is_empty() {
        return None;
    }
    job.spec.success_policy.as_ref()?.rules.iter().position(|rule| {
        let is_enough = |count: usize| {
            rule.succeeded_count.is_some_and(|wanted| i64::try_from(count).is_ok_and(|count| count >= wanted))
        };
        match &rule.succeeded_indexes {
            Some(text) => {
                let required = indexes::parse(text, completions);
                let count = required.intersection(succeeded).count();
                !required.is_empty() && (count == required.len() || is_enough(count))
            }
            None => is_enough(succeeded.len()),
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn job(spec: serde_json::Value) -> Job {
        serde_json::from_value(json!({ "spec": spec })).unwrap()
    }

    fn failed_pod() -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": "p", "namespace": "n", "ownerReferences":
                [{"apiVersion": "batch/v1", "kind": "Job", "name": "j", "uid": "u", "controller": true}]},
            "status": {
                "phase": "Failed",
                "conditions": [{"type": "DisruptionTarget", "status": "True"}, {"type": "Ready", "status": "False"}],
                "initContainerStatuses": [{"name": "init", "state": {"terminated": {"exitCode": 0}}}],
                "containerStatuses": [
                    {"name": "main", "state": {"terminated": {"exitCode": 42}}},
                    {"name": "side", "state": {"running": {}}},
                ],
            },
        }))
        .unwrap()
    }

    #[test]
    fn the_first_matching_rule_decides() {
        let pod = failed_pod();
        let action =
            |rules: serde_json::Value| failure_action(&job(json!({"podFailurePolicy": {"rules": rules}})), &pod);
        let codes = |action: &str, operator: &str, values: &[i64]| json!({"action": action, "onExitCodes": {"operator": operator, "values": values}});
        assert_eq!(action(json!([])), FailureAction::Count);
        assert_eq!(
            action(json!([codes("Ignore", "In", &[1]), codes("FailIndex", "In", &[42])])),
            FailureAction::FailIndex
        );
        assert_eq!(action(json!([codes("Ignore", "NotIn", &[42])])), FailureAction::Count);
        let message = "Container main for pod n/p failed with exit code 42 matching FailJob rule at index 1";
        let rules = json!([codes("Ignore", "In", &[0]), codes("FailJob", "NotIn", &[1])]);
        assert_eq!(action(rules), FailureAction::FailJob(message.into()));
        let named =
            json!({"action": "Ignore", "onExitCodes": {"containerName": "side", "operator": "NotIn", "values": [0]}});
        assert_eq!(action(json!([named])), FailureAction::Count);
        let disrupted = |action: &str| json!({"action": action, "onPodConditions": [{"type": "DisruptionTarget"}]});
        assert_eq!(action(json!([disrupted("Ignore")])), FailureAction::Ignore);
        let message = "Pod n/p has condition DisruptionTarget matching FailJob rule at index 0";
        assert_eq!(action(json!([disrupted("FailJob")])), FailureAction::FailJob(message.into()));
        let unready = json!({"action": "Ignore", "onPodConditions": [{"type": "Ready", "status": "True"}]});
        assert_eq!(action(json!([unready])), FailureAction::Count);
    }

    #[test]
    fn success_rules_need_indexes_a_count_or_both() {
        let matched = |rules: serde_json::Value, succeeded: &[u32]| {
            let job = job(json!({"successPolicy": {"rules": rules}}));
            matched_success_rule(&job, 10, &succeeded.iter().copied().collect())
        };
        assert_eq!(matched(json!([{"succeededCount": 2}]), &[5]), None);
        assert_eq!(matched(json!([{"succeededCount": 2}]), &[5, 7]), Some(0));
        assert_eq!(matched(json!([{"succeededIndexes": "0-1"}]), &[0, 2]), None);
        assert_eq!(matched(json!([{"succeededIndexes": "9"}, {"succeededIndexes": "0-1"}]), &[0, 1]), Some(1));
        assert_eq!(matched(json!([{"succeededIndexes": "0-4", "succeededCount": 1}]), &[3]), Some(0));
        assert_eq!(matched(json!([{"succeededIndexes": "junk", "succeededCount": 0}]), &[3]), None);
    }
}
