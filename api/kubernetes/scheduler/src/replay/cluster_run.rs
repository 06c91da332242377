//! What a cluster has really done with the jobs of a shadow, counted like a run of the scheduler.

use crate::replay::run::Run;

/// The order of the steps of one pod at the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Arrive,
    Bind,
    End,
}

impl Run<'_> {
    pub fn follow_cluster(&mut self, length: u64) {
        let mut steps = Vec::new();
        for (at, job) in self.jobs.iter().enumerate() {
            let Some(observed) = job.observed() else { continue };
            steps.push((job.arrival, Step::Arrive, at));
            steps.extend(observed.bound.as_ref().map(|(time, _)| (*time, Step::Bind, at)));
            steps.extend(observed.ended.map(|time| (time, Step::End, at)));
        }
        steps.sort_unstable();

        for simultaneous in steps.chunk_by(|one, other| one.0 == other.0) {
            for &(time, step, at) in simultaneous {
                self.api.now = time;
                self.take_step(step, at);
            }
            self.samples.push(self.current);
        }
        self.close(length);
    }

    fn take_step(&mut self, step: Step, at: usize) {
        let job = self.jobs[at];
        let Some(observed) = job.observed() else { return };
        match step {
            Step::Arrive => self.count_arrival(at),
            Step::Bind => observed.bound.iter().for_each(|(_, node)| self.count_binding(at, node)),
            Step::End => {
                if observed.was_preempted {
                    self.evictions += 1;
                    self.count_preemption(at);
                }
                self.leave(at);
                // Its controller replaces it by another pod.
                self.records[at].is_displaced = false;
            }
        }
    }
}
