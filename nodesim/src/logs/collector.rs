//! Lines that containers print, collected as an agent on each node reads them from its log files.
//!
//! Lines are computed from the program and its start time, so a collector holds only how far each run was read.

use std::collections::HashMap;
use std::sync::Arc;

use crate::Millis;
use crate::driver::handle::Handle;
use crate::logs::reader::{LogNext, LogReader};
use crate::node::Mode;
use crate::pod::environment::ProgramEnvironment;

/// Most lines that one collection returns. Later ones come with the next.
const MAX_LINES: usize = 20_000;

/// Container that printed a line.
#[derive(Debug, PartialEq, Eq)]
pub struct LogSource {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    /// ID of this run, without the name of the runtime.
    pub container_id: String,
    pub node: String,
}

/// Line of a container's output.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// Time of the line in milliseconds since 1970.
    pub time: Millis,
    pub source: Arc<LogSource>,
    pub text: String,
}

/// One run of a container, and how far it was read.
struct Followed {
    started: Millis,
    source: Arc<LogSource>,
    /// `None` if the run prints nothing more.
    reader: Option<LogReader>,
    /// There is no line before this time.
    next: Millis,
    /// Number of the last collection that found the pod.
    round: u64,
}

/// Reads the output of all containers of a simulator, each line once.
pub struct LogCollector {
    /// Lines before this time are not collected.
    since: Millis,
    round: u64,
    /// By UID of the pod and index of the container.
    followed: HashMap<(Arc<str>, usize), Followed>,
}

impl LogCollector {
    /// Creates a collector for lines from `since` on, in milliseconds since 1970.
    pub fn new(since: Millis) -> LogCollector {
        LogCollector { since, round: 0, followed: HashMap::new() }
    }

    /// Returns the lines since the previous call, at most 20,000. Those of one run are in order.
    pub fn collect(&mut self, nodes: &Handle) -> Vec<LogLine> {
        let now = nodes.shared.clock.now();
        self.round += 1;
        let mut lines = Vec::new();
        for mut ended in self.find_runs(nodes, now) {
            ended.read(self.since, now, &mut lines);
        }
        for followed in self.followed.values_mut() {
            if followed.round < self.round
                && let Some(reader) = &mut followed.reader
            {
                // The pod is gone.
                reader.end = reader.end.or(Some(now));
                followed.next = 0;
            }
            if lines.len() < MAX_LINES {
                followed.read(self.since, now, &mut lines);
            }
        }
        self.followed.retain(|_, followed| followed.round == self.round || followed.reader.is_some());
        lines
    }

    /// Follows runs that began since the previous call. Returns those that ended and were replaced by another run.
    fn find_runs(&mut self, nodes: &Handle, now: Millis) -> Vec<Followed> {
        let mut replaced = Vec::new();
        let core = nodes.shared.core.lock();
        let timings = &core.agents.runtime.timings;
        for (pod, node) in core.agents.pods().filter(|(_, node)| node.mode == Mode::Up) {
            for (index, container) in pod.containers.iter().enumerate().filter(|(_, container)| container.has_run()) {
                let exited = container.exited.as_ref().map(|exited| (exited.started, Some(exited.finished)));
                let current = container.running_since().map(|since| (since, None)).or(exited);
                let last = container.last.as_ref().map(|last| (last.started, Some(last.finished)));
                for (is_last, run) in [(true, last), (false, current)] {
                    let Some((started, end)) = run else { continue };
                    let key = (pod.uid.clone(), index);
                    match self.followed.get_mut(&key) {
                        Some(known) if known.started > started => known.round = self.round,
                        Some(known) if known.started == started => {
                            known.round = self.round;
                            if let Some(reader) = known.reader.as_mut().filter(|reader| reader.end != end) {
                                reader.end = end;
                                known.next = 0;
                            }
                        }
                        // A run that ended before the collector began.
                        None if end.is_some_and(|end| end < self.since) => {}
                        _ => {
                            let run = container.restarts.saturating_sub(u32::from(is_last));
                            let pod_key = pod.object_key();
                            let source = Arc::new(LogSource {
                                namespace: pod_key.namespace.into(),
                                pod: pod_key.name.into(),
                                container: pod.plan.containers[index].name.to_string(),
                                container_id: crate::pod::status::container_id(pod, index, run),
                                node: node.name.to_string(),
                            });
                            let environment = ProgramEnvironment::new(pod, index, started, node, timings);
                            let reader = Some(LogReader::new(environment, end));
                            let followed = Followed { started, source, reader, next: 0, round: self.round };
                            if let Some(mut earlier) = self.followed.insert(key, followed) {
                                // Its end is no longer known exactly.
                                if let Some(reader) = &mut earlier.reader {
                                    reader.end = reader.end.or(Some(started.min(now)));
                                }
                                earlier.next = 0;
                                replaced.push(earlier);
                            }
                        }
                    }
                }
            }
        }
        replaced
    }
}

impl Followed {
    /// Adds the lines until `now`.
    fn read(&mut self, since: Millis, now: Millis, lines: &mut Vec<LogLine>) {
        if self.next > now {
            return;
        }
        while let Some(reader) = &mut self.reader {
            match reader.next(now) {
                LogNext::Line(time, text) => {
                    if time >= since {
                        lines.push(LogLine { time, source: self.source.clone(), text });
                    }
                    if lines.len() >= MAX_LINES {
                        return;
                    }
                }
                LogNext::Later(Millis::MAX) | LogNext::End => self.reader = None,
                LogNext::Later(at) => {
                    self.next = at;
                    return;
                }
            }
        }
    }
}
