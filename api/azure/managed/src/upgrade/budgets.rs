//! The check of disruption budgets before an upgrade of nodes. As in AKS, it covers the budgets on all pools.

use kelson_objects::policy::PodDisruptionBudget;
use kelson_wire::kube::{Gvr, ListParams};

use super::removed_apis::is_forced_now;
use crate::cluster::kubernetes::failed;
use crate::cluster::version::Version;
use crate::cluster::{Cluster, ClusterRecord};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;

/// The budgets with `maxUnavailable: 0`, as `namespace/name`.
#[derive(Default)]
pub(crate) struct StrictBudgets(Vec<String>);

/// Whether a request with this version for a pool upgrades it.
pub(crate) fn is_upgrade(cluster: &Cluster, pool: &str, asked: &str) -> bool {
    let current = cluster.pool(pool).and_then(|record| Version::parse(&record.target_version));
    current.is_some_and(|current| !current.satisfies(asked))
}

impl StrictBudgets {
    pub(crate) async fn read(region: &Region, cluster: &Cluster) -> ArmResult<StrictBudgets> {
        if cluster.is_for_tests() || cluster.stopped {
            return Ok(StrictBudgets::default());
        }
        region.wake(&cluster.key()).await?;
        let Some(kubernetes) = region.kubernetes(cluster)? else { return Ok(StrictBudgets::default()) };

        let all = ListParams::default();
        let list = kubernetes.client.list::<PodDisruptionBudget>(&Gvr::DISRUPTION_BUDGETS, "", &all).await;
        let strict = list.map_err(failed)?.items.into_iter().filter(|budget| {
            let most = budget.spec().max_unavailable();
            *most == 0 || *most == "0%"
        });
        let names = strict.map(|budget| format!("{}/{}", budget.metadata().namespace(), budget.metadata().name()));
        Ok(StrictBudgets(names.collect()))
    }

    /// `cluster` has the settings of the request, which may force the upgrade.
    pub(crate) fn check(&self, cluster: &Cluster) -> ArmResult<()> {
        if self.0.is_empty() || is_forced_now(cluster) {
            return Ok(());
        }
        let message = format!(
            "The upgrade is blocked by PodDisruptionBudgets with maxUnavailable 0: {}. Let them allow a disruption, or \
             set forceUpgrade in upgradeSettings.overrideSettings.",
            self.0.join(", ")
        );
        Err(ArmError::bad("UnsatisfiablePDB", message))
    }
}
