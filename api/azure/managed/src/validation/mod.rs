//! Mistakes that Azure refuses although a region could run with them, so that a script that works here works there.
//! `docs/reference/cloud-rules.md` has the source of each rule.
//!
//! A request is refused only for a violation that the stored cluster does not have, so the clusters of earlier releases
//! stay manageable. Test clusters have none of these rules.

mod in_use;
mod settings;
mod subnets;
mod violation;
mod windows;

use crate::cluster::Cluster;
use crate::error::ArmResult;
use crate::region::Region;
use violation::Violation;

pub(crate) use in_use::{check_deletion, check_group_deletion, check_network_change};
pub(crate) use windows::check_password;

/// Checks a cluster after a change, by itself and in its network.
pub(crate) fn check(region: &Region, cluster: &Cluster, before: Option<&Cluster>) -> ArmResult<()> {
    check_settings(cluster, before)?;
    refuse_new(cluster, before, &|one| subnets::violations(region, one, before))
}

/// The part of [`check`] that needs no other resource. A template may have yet to create these.
pub(crate) fn check_settings(cluster: &Cluster, before: Option<&Cluster>) -> ArmResult<()> {
    refuse_new(cluster, before, &settings::violations)?;
    refuse_new(cluster, before, &windows::violations)
}

fn refuse_new(
    cluster: &Cluster,
    before: Option<&Cluster>,
    violations: &dyn Fn(&Cluster) -> Vec<Violation>,
) -> ArmResult<()> {
    if cluster.is_for_tests() {
        return Ok(());
    }
    let stored = before.map(violations).unwrap_or_default();
    let new = violations(cluster).into_iter().find(|new| !stored.iter().any(|old| old.subject == new.subject));
    new.map_or(Ok(()), |violation| Err(violation.error))
}
