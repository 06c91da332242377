//! The policy in a namespace's labels.

use std::collections::BTreeMap;
use std::fmt;

use kelson_tree::Value;

use crate::status::Cause;

/// A Pod Security Standard, the most lenient first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Privileged,
    Baseline,
    Restricted,
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Level::Privileged => "privileged",
            Level::Baseline => "baseline",
            Level::Restricted => "restricted",
        })
    }
}

/// A standard as of a minor version of Kubernetes; `u32::MAX` for the latest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standard {
    pub level: Level,
    pub version: u32,
}

pub(super) const LATEST: u32 = u32::MAX;

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            LATEST => write!(f, "{}:latest", self.level),
            version => write!(f, "{}:v1.{version}", self.level),
        }
    }
}

/// What a namespace refuses, writes to the audit log, and warns of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub enforce: Standard,
    pub audit: Standard,
    pub warn: Standard,
}

impl Policy {
    /// Reads the `defaults` of the plugin's configuration.
    ///
    /// # Errors
    /// The first value that is no level or no version.
    pub fn of_defaults(defaults: &BTreeMap<String, String>) -> Result<Policy, String> {
        let open = Standard { level: Level::Privileged, version: LATEST };
        let mut labels = kelson_tree::json!({"pod-security.kubernetes.io/warn": "privileged"});
        defaults
            .iter()
            .for_each(|(name, value)| labels[format!("pod-security.kubernetes.io/{name}")] = value.as_str().into());
        let (policy, errors) = Policy::parse(&labels, Policy { enforce: open, audit: open, warn: open });
        errors.first().map_or(Ok(policy), |cause| Err(format!("defaults of PodSecurity: {}", cause.message)))
    }

    /// Reads the labels of a namespace, with a cause for each that is invalid. `policy` holds where there are none.
    pub fn parse(labels: &Value, mut policy: Policy) -> (Policy, Vec<Cause>) {
        let mut errors = Vec::new();
        let mut read = |name: &str, standard: &mut Standard, on_error: Level| {
            let text = |suffix: &str| labels[format!("pod-security.kubernetes.io/{name}{suffix}")].as_str();
            let level = text("");
            let version = text("-version");
            let mut refuse = |suffix: &str, value: &str, detail: &str| {
                let field = format!("metadata.labels[pod-security.kubernetes.io/{name}{suffix}]");
                errors.push(Cause::invalid(&field, &format!("{value:?}: {detail}")));
            };
            let mut is_valid = false;
            if let Some(text) = level {
                standard.level = match text {
                    "privileged" => Level::Privileged,
                    "baseline" => Level::Baseline,
                    "restricted" => Level::Restricted,
                    _ => {
                        refuse("", text, "must be one of privileged, baseline, restricted");
                        on_error
                    }
                };
                is_valid = text == standard.level.to_string();
            }
            if let Some(text) = version {
                standard.version = parse_version(text).unwrap_or_else(|| {
                    refuse("-version", text, "must be \"latest\" or \"v1.x\"");
                    LATEST
                });
            }
            (is_valid, level.is_some(), version.is_some())
        };
        let (enforces, ..) = read("enforce", &mut policy.enforce, Level::Restricted);
        read("audit", &mut policy.audit, Level::Privileged);
        let (_, has_warn, has_warn_version) = read("warn", &mut policy.warn, Level::Privileged);
        if !has_warn && enforces && policy.enforce.level > policy.warn.level {
            policy.warn.level = policy.enforce.level;
            if !has_warn_version {
                policy.warn.version = policy.enforce.version;
            }
        }
        (policy, errors)
    }

    /// Whether the policy allows everything.
    pub fn is_privileged(&self) -> bool {
        [self.enforce, self.audit, self.warn].iter().all(|standard| standard.level == Level::Privileged)
    }
}

fn parse_version(text: &str) -> Option<u32> {
    if text == "latest" {
        return Some(LATEST);
    }
    let digits = text.strip_prefix("v1.")?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit()) && (digits == "0" || !digits.starts_with('0'));
    digits.parse().ok().filter(|_| is_number)
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    fn parse(labels: &[(&str, &str)]) -> (Policy, Vec<Cause>) {
        let labels = labels.iter().map(|(name, value)| (format!("pod-security.kubernetes.io/{name}"), json!(value)));
        Policy::parse(&Value::Object(labels.collect()), Policy::of_defaults(&BTreeMap::new()).unwrap())
    }

    #[test]
    fn warnings_follow_what_is_enforced() {
        let (policy, errors) = parse(&[("enforce", "restricted"), ("enforce-version", "v1.25")]);
        assert_eq!((policy.warn.to_string().as_str(), errors.len()), ("restricted:v1.25", 0));
        let (policy, _) = parse(&[("enforce", "baseline"), ("warn", "privileged")]);
        assert_eq!((policy.enforce.to_string(), policy.warn.level), ("baseline:latest".into(), Level::Privileged));
        assert!(parse(&[]).0.is_privileged());
    }

    #[test]
    fn invalid_labels_are_strict_and_reported() {
        let (policy, errors) = parse(&[("enforce", "strict"), ("audit-version", "1.2")]);
        assert_eq!((policy.enforce.level, policy.warn.level), (Level::Restricted, Level::Privileged));
        let fields: Vec<_> = errors.iter().map(|error| error.field.as_str()).collect();
        assert_eq!(
            fields,
            [
                "metadata.labels[pod-security.kubernetes.io/enforce]",
                "metadata.labels[pod-security.kubernetes.io/audit-version]"
            ]
        );
    }
}
