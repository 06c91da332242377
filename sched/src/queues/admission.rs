//! Admission of jobs to the workers. A queue is charged before the workers see its pods, so they share no counter of a
//! queue, and no interleaving of theirs passes a limit.

use crate::queues::jobs::{Jobs, Unit};
use crate::queues::tree::Excess;

/// Returns the bound that keeps a unit from starting now. Terminating pods count until they are gone.
pub(super) fn excess(jobs: &Jobs, unit: &Unit) -> Option<Excess> {
    jobs.tree.excess(unit.queue, unit.request, unit.is_preemptible, |usage| usage.allocated() + usage.terminating)
}

/// Charges a unit to its queue, unless it would pass a bound.
pub(super) fn admit(jobs: &mut Jobs, unit: &Unit) -> bool {
    let is_admitted = excess(jobs, unit).is_none();
    if is_admitted {
        jobs.charge(unit.queue, unit.request, unit.is_preemptible);
    }
    is_admitted
}

/// Takes back the charge of [`admit`], once the workers are done.
pub(super) fn refund(jobs: &mut Jobs, unit: &Unit) {
    jobs.charge(unit.queue, -unit.request, unit.is_preemptible);
}

#[cfg(all(test, loom))]
mod loom_tests {
    use loom::sync::Arc;
    use loom::thread;

    use super::*;
    use crate::nodes::ledger::{ColumnAmount, ResourceLedger};
    use crate::pods::template::PodId;
    use crate::queues::amounts::Amounts;
    use crate::queues::queue::QueueSpec;

    #[test]
    fn two_workers_pass_neither_the_limit_of_a_queue_nor_the_capacity_of_a_node() {
        for (limit, capacity) in [(5, 9), (9, 5)] {
            loom::model(move || {
                let mut jobs = Jobs::default();
                jobs.tree.set(&"a".into(), Some(QueueSpec { limit: Amounts([limit, 0, 0]), ..QueueSpec::default() }));
                let queue = jobs.tree.index(&"a".into());
                let unit = |gpus| Unit {
                    job: PodId(0),
                    queue,
                    pods: Vec::new(),
                    request: Amounts([gpus, 0, 0]),
                    runtime: 0,
                    is_complete: true,
                    is_preemptible: true,
                };
                let mut first: Vec<Unit> =
                    [2, 3, 3].map(unit).into_iter().filter(|one| admit(&mut jobs, one)).collect();
                let second = first.split_off(1);

                let mut ledger = ResourceLedger::default();
                ledger.add_column(None, 0);
                let node = ledger.add_row(|_| Some(capacity));
                let ledger = Arc::new(ledger);
                let workers = [first, second].map(|mut units| {
                    let ledger = ledger.clone();
                    thread::spawn(move || {
                        units.retain(|one| {
                            !ledger.claim(node, &[ColumnAmount { column: 0, amount: one.request.0[0] as i64 }])
                        });
                        units
                    })
                });
                for failed in workers.into_iter().flat_map(|worker| worker.join().unwrap()) {
                    refund(&mut jobs, &failed);
                }
                assert_eq!(ledger.used(0, node), 5);
                assert_eq!(jobs.tree.queues[queue].usage.running, Amounts([5, 0, 0]));
            });
        }
    }
}
