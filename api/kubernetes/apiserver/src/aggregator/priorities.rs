//! Order of groups and versions in discovery, as in kube-apiserver.

/// Priority of each built-in group.
const GROUPS: &[(&str, i64)] = &[
    ("", 18000),
    ("apps", 17800),
    ("events.k8s.io", 17750),
    ("authentication.k8s.io", 17700),
    ("authorization.k8s.io", 17600),
    ("autoscaling", 17500),
    ("batch", 17400),
    ("certificates.k8s.io", 17300),
    ("networking.k8s.io", 17200),
    ("policy", 17100),
    ("rbac.authorization.k8s.io", 17000),
    ("storage.k8s.io", 16800),
    ("admissionregistration.k8s.io", 16700),
    ("apiextensions.k8s.io", 16700),
    ("scheduling.k8s.io", 16600),
    ("coordination.k8s.io", 16500),
    ("node.k8s.io", 16300),
    ("discovery.k8s.io", 16200),
    ("resource.k8s.io", 16200),
    ("flowcontrol.apiserver.k8s.io", 16100),
    ("storagemigration.k8s.io", 15800),
];

/// Priorities of versions that differ from [`STABLE`] and [`UNSTABLE`].
const VERSIONS: &[(&str, &str, i64)] = &[
    ("", "v1", 1),
    ("autoscaling", "v2", 30),
    ("admissionregistration.k8s.io", "v1beta1", 12),
    ("coordination.k8s.io", "v1beta1", 13),
    ("flowcontrol.apiserver.k8s.io", "v1", 21),
    ("resource.k8s.io", "v1", 21),
    ("resource.k8s.io", "v1beta2", 15),
];
const STABLE: i64 = 15;
const UNSTABLE: i64 = 9;

/// Priorities of the group versions of CustomResourceDefinitions.
pub(super) const CUSTOM: (i64, i64) = (1000, 100);

/// Priorities of a built-in group version; `None` for others.
pub(super) fn builtin(group: &str, version: &str) -> Option<(i64, i64)> {
    let (_, of_group) = GROUPS.iter().find(|(name, _)| *name == group)?;
    let special = VERSIONS.iter().find(|(name, other, _)| (*name, *other) == (group, version));
    let is_stable = !version.contains("alpha") && !version.contains("beta");
    Some((*of_group, special.map_or(if is_stable { STABLE } else { UNSTABLE }, |(_, _, priority)| *priority)))
}

/// Priority of a group that this server has itself.
pub(super) fn group_priority(group: &str) -> i64 {
    // The aggregator's own group has no APIService.
    if group == "apiregistration.k8s.io" { i64::MAX } else { builtin(group, "v1").unwrap_or(CUSTOM).0 }
}
