//! One broken rule, and the comparisons that several rules share.

use kelson_common::cidr::{Ipv4Net, parse_ipv4};

use crate::error::ArmError;

/// Ranges that AKS keeps for itself.
const RESERVED_RANGES: [&str; 4] = ["169.254.0.0/16", "172.30.0.0/16", "172.31.0.0/16", "192.0.2.0/24"];

pub(super) struct Violation {
    /// The same for as long as the same rule is broken in the same place.
    pub subject: String,
    pub error: ArmError,
}

impl Violation {
    pub fn new(code: &str, target: &str, message: String) -> Violation {
        Violation {
            subject: message.clone(),
            error: ArmError { target: target.into(), ..ArmError::bad(code, message) },
        }
    }

    pub fn of_cluster(target: &str, rule: &str) -> Violation {
        Violation::new("InvalidParameter", target, format!("The parameter {target} is invalid: {rule}."))
    }

    pub fn of_pool(pool: &str, target: &str, rule: &str) -> Violation {
        let message = format!("The parameter {target} of agent pool {pool} is invalid: {rule}.");
        Violation::new("InvalidParameter", target, message)
    }

    /// For a message with numbers that change while the violation lasts.
    pub fn about(self, subject: &str) -> Violation {
        Violation { subject: subject.into(), ..self }
    }
}

pub(super) fn overlap(one: Ipv4Net, other: Ipv4Net) -> bool {
    one.contains(&other) || other.contains(&one)
}

pub(super) fn in_reserved_range(target: &str, range: Ipv4Net) -> Option<Violation> {
    let reserved = RESERVED_RANGES.into_iter().filter_map(parse_ipv4).find(|reserved| overlap(*reserved, range))?;
    let rule = format!("{range} overlaps with {reserved}, which AKS reserves. Choose another range");
    Some(Violation::of_cluster(target, &rule))
}
