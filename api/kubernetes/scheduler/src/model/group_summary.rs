//! The state of a pod group, for explanations.

use kelson_sched::PodId;
use kelson_wire::kube::Keyed;

use crate::model::Model;
use crate::pod_groups::GroupObstacle;
use crate::pod_groups::messages::shortfall;

impl Model {
    /// Says why the waiting pods of a group are not placed. `None` if there are none, or if they fit: the model places
    /// them then, so it must not be that of a running scheduler.
    pub(crate) fn why_group_waits(&mut self, entry: PodId) -> Option<String> {
        let mut request = match self.prepare_group(entry)? {
            Ok(request) => request,
            Err(GroupObstacle::Gated(why) | GroupObstacle::Incomplete(why) | GroupObstacle::Invalid(why)) => {
                return Some(why);
            }
        };
        self.narrow_to_next_start(entry, &mut request);
        let failure = self.cluster.schedule_group(&request).err()?;
        if self.cluster.group_awaits_victims(&request) {
            return Some("waiting for preempted pods to terminate on its nominated nodes".into());
        }
        let mut why = shortfall(&request, &failure);
        if let Some((id, diagnosis)) = failure.rejected.first() {
            why.extend(self.pods.get(id).map(|pod| format!("; pod {}: {diagnosis}", pod.view.meta().name)));
        }
        Some(why)
    }
}
