//! State of one container.

use std::sync::Arc;

use crate::Millis;
use crate::plan::probe::{Probe, ProbeKind, ProbeState};
use crate::plan::program::Program;
use crate::plan::variables::EnvObjects;
use crate::pod::call_log::CallLog;
use crate::shell::FileChange;

/// Result of a finished container run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Termination {
    pub started: Millis,
    pub finished: Millis,
    pub code: i32,
    pub reason: &'static str,
}

/// How a run differs from its plan: the settings state its result, that is guessed, or it depends on Services.
#[derive(Debug, Default)]
pub(crate) struct Behavior {
    /// Replaces the program of the plan.
    pub program: Option<Program>,
    /// Lines at the start of the log.
    pub log: Arc<[String]>,
    /// The message about a guess, for status and log.
    pub guess: Option<Box<str>>,
    pub calls: Option<Arc<CallLog>>,
}

/// Stage of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Waits for earlier containers.
    #[default]
    Waiting,
    Pulling {
        until: Millis,
    },
    /// The image is not available. `reason` is reported until `at`, when the back-off or the next attempt begins.
    PullFailed {
        reason: &'static str,
        at: Millis,
    },
    Creating {
        until: Millis,
    },
    Running(Running),
    /// Stopped from outside. It exits at this time with this code.
    Killing {
        since: Millis,
        at: Millis,
        code: i32,
    },
    /// Waits for a ConfigMap or Secret.
    ConfigError,
    /// Finished, and waits to be restarted.
    BackOff {
        until: Millis,
    },
    /// Finished permanently.
    Ended,
}

/// Running container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Running {
    pub since: Millis,
    /// Time and exit code if the program exits by itself.
    pub exit: Option<(Millis, i32)>,
    /// Whether the exit is caused by a lack of memory.
    pub oom: bool,
    /// Exit code after SIGTERM. `None` if the program ignores it.
    pub on_term: Option<i32>,
    /// Time at which the postStart hook completes.
    pub post_start_done: Millis,
}

/// Container of a pod.
#[derive(Clone, Default)]
pub(crate) struct Container {
    pub stage: Stage,
    pub restarts: u32,
    /// Latest result, if the container has not been restarted since.
    pub exited: Option<Box<Termination>>,
    /// Result of the previous run.
    pub last: Option<Box<Termination>>,
    /// Number of consecutive crashes or failed pulls. It determines the back-off.
    pub level: u8,
    pub started: bool,
    pub ready: bool,
    /// The image was changed, so the container is restarted regardless of the restart policy.
    pub restart_requested: bool,
    pub probe_states: Box<[ProbeState]>,
    pub files: Box<[FileChange]>,
    /// ConfigMaps and Secrets of the environment, as they were at the start.
    pub env_objects: Option<EnvObjects>,
    /// An earlier process has started it, and those objects are not loaded yet.
    pub lacks_env_objects: bool,
    /// Message of the stage [`Stage::ConfigError`].
    pub error: Option<Box<str>>,
    /// Of the latest run. `None` if the plan says all.
    pub behavior: Option<Arc<Behavior>>,
}

impl Container {
    /// Starts the startup probe if `is_starting`, and otherwise the others. The rest waits.
    pub fn start_probes(&mut self, probes: &[Probe], is_starting: bool, since: Millis, now: Millis) {
        let start = |probe: &Probe| match (probe.kind == ProbeKind::Startup) == is_starting {
            true => ProbeState::start(probe, since, now),
            false => ProbeState::waiting(),
        };
        self.probe_states = probes.iter().map(start).collect();
    }

    /// The message if the result of the latest run is not known.
    pub fn guess(&self) -> Option<&str> {
        self.behavior.as_ref()?.guess.as_deref()
    }

    /// The decisions about the calls of the latest run, if they are checked.
    pub fn calls(&self) -> Option<Arc<CallLog>> {
        self.behavior.as_ref()?.calls.clone()
    }

    /// Whether the strict setting fails the latest run.
    pub fn is_refused(&self) -> bool {
        self.behavior.as_ref().is_some_and(|behavior| behavior.guess.is_some() && behavior.program.is_some())
    }

    /// Whether the container is running or being stopped.
    pub fn is_up(&self) -> bool {
        matches!(self.stage, Stage::Running(_) | Stage::Killing { .. })
    }

    /// Whether the container is finished and will not be restarted when its pod stops.
    pub fn is_down(&self) -> bool {
        matches!(self.stage, Stage::Waiting | Stage::Ended)
    }

    /// Whether a start is under way or will be tried again.
    pub fn is_starting(&self) -> bool {
        !self.is_up() && !self.is_down()
    }

    /// Whether the container has run at least once.
    pub fn has_run(&self) -> bool {
        self.is_up() || self.exited.is_some() || self.last.is_some()
    }

    /// Returns the start time of the current run.
    pub fn running_since(&self) -> Option<Millis> {
        match self.stage {
            Stage::Running(running) => Some(running.since),
            Stage::Killing { since, .. } => Some(since),
            _ => None,
        }
    }

    /// Returns the error that keeps the container from starting.
    pub fn waiting_error(&self) -> Option<&'static str> {
        match self.stage {
            Stage::PullFailed { reason: "ErrImagePull" | "ImagePullBackOff", .. } => {
                Some("trying and failing to pull image")
            }
            Stage::PullFailed { reason, .. } => Some(reason),
            Stage::ConfigError if self.error.is_some() => Some("CreateContainerConfigError"),
            _ => None,
        }
    }

    /// Returns the exit code of a container that is finished permanently.
    pub fn final_code(&self) -> Option<i32> {
        (self.stage == Stage::Ended).then(|| self.exited.as_ref().map(|ended| ended.code)).flatten()
    }

    /// Returns the time of the next change, or [`Millis::MAX`].
    pub fn next_change(&self) -> Millis {
        match self.stage {
            Stage::Waiting | Stage::ConfigError | Stage::Ended => Millis::MAX,
            Stage::Pulling { until } | Stage::Creating { until } | Stage::BackOff { until } => until,
            Stage::PullFailed { at, .. } | Stage::Killing { at, .. } => at,
            Stage::Running(running) => {
                let exit = running.exit.map_or(Millis::MAX, |(at, _)| at);
                let hook = if self.started { Millis::MAX } else { running.post_start_done };
                // Probes start after the postStart hook.
                let probes = self.probe_states.iter().map(|probe| probe.next).min().unwrap_or(Millis::MAX);
                exit.min(if hook == Millis::MAX || self.probe_states.is_empty() {
                    hook.min(probes)
                } else {
                    probes.max(hook)
                })
            }
        }
    }
}
