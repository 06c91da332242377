//! Settings of a running scheduler.

use std::sync::Arc;
use std::time::Duration;

use kelson_sched::{MAX_WORKERS, QueueConfig};

use crate::configuration::{Configuration, Extensions, ProfileSettings};
use crate::features::Features;
use crate::metrics::Metrics;

/// kube-scheduler's default of `parallelism`.
const DEFAULT_PARALLELISM: usize = 16;

/// Returns one worker for each core that the CPU affinity and the quota of the cgroup allow, up to `parallelism`.
fn workers_for(parallelism: Option<usize>) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    cores.min(parallelism.unwrap_or(DEFAULT_PARALLELISM))
}

/// Scheduler settings. The defaults are those of `kelson dev`.
#[derive(Clone, Debug)]
pub struct Config {
    /// Profiles by scheduler name. Pods with another `spec.schedulerName` are ignored.
    pub profiles: Vec<ProfileSettings>,
    /// Number of threads that evaluate pods, at least 1. By default one for each core, up to 16.
    pub workers: usize,
    /// Maximum number of pods per batch. Further pods wait for the next batch.
    pub batch: usize,
    /// Maximum number of concurrent binding requests. Further placed pods wait.
    pub bindings_in_flight: usize,
    /// Maximum number of concurrent status reports of unschedulable pods. An eighth of it applies while bindings wait.
    pub reports_in_flight: usize,
    /// Maximum number of concurrent evictions.
    pub evictions_in_flight: usize,
    /// Waiting times of the scheduling queue.
    pub waits: QueueConfig,
    /// Time after which the scheduler reads a bound pod whose binding did not appear in the watch.
    pub confirm_within: Duration,
    /// Seed for the choice among nodes with equal scores.
    pub seed: u64,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            profiles: vec![ProfileSettings::default()],
            workers: workers_for(None),
            batch: 4096,
            bindings_in_flight: 128,
            reports_in_flight: 64,
            evictions_in_flight: 128,
            waits: QueueConfig::default(),
            confirm_within: Duration::from_secs(30),
            seed: rand::random(),
        }
    }
}

/// Everything that decides what a scheduler does.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Settings {
    pub config: Config,
    pub features: Features,
    pub extensions: Extensions,
}

impl Settings {
    /// Returns the settings of a file, as [`configuration::read_extended`] returns it, with the default features.
    pub fn from_file(file: &Configuration, extensions: Extensions) -> Settings {
        let workers = workers_for(extensions.parallelism);
        let config = Config { profiles: file.profiles.clone(), workers, waits: file.waits, ..Config::default() };
        Settings { config, features: Features::default(), extensions }
    }

    /// Returns these settings for another version of Kubernetes or other feature gates.
    #[must_use]
    pub fn with_features(self, features: Features) -> Settings {
        Settings { features, ..self }
    }

    /// Applies the flag `--workers`. 0 keeps the number that follows the cores.
    ///
    /// # Errors
    /// Returns a message if the number is out of range.
    pub fn set_workers(&mut self, workers: i64) -> Result<(), String> {
        match usize::try_from(workers) {
            Ok(0) => {}
            Ok(workers @ 1..=MAX_WORKERS) => self.config.workers = workers,
            _ => return Err(format!("--workers {workers}: give 1 to {MAX_WORKERS}, or 0 for one on each core")),
        }
        Ok(())
    }

    /// Creates metrics with a series for each profile.
    pub fn new_metrics(&self) -> Arc<Metrics> {
        Metrics::of(self.config.profiles.iter().map(|profile| &*profile.core.name))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::configuration::{VERSION, read_extended};

    fn with_parallelism(parallelism: usize) -> Settings {
        let file = json!({"apiVersion": VERSION, "kind": "KubeSchedulerConfiguration", "parallelism": parallelism});
        let (file, extensions) = read_extended(file, |_| Ok(Duration::ZERO)).unwrap();
        Settings::from_file(&file, extensions)
    }

    #[test]
    fn workers_follow_the_cores_up_to_parallelism_and_the_flag_overrides_both() {
        let cores = std::thread::available_parallelism().unwrap().get();
        assert_eq!(Config::default().workers, cores.min(16));
        assert_eq!(with_parallelism(cores + 1).config.workers, cores);

        let mut settings = with_parallelism(1);
        for (flag, is_valid, workers) in [(0, true, 1), (-1, false, 1), (65, false, 1), (64, true, 64)] {
            assert_eq!(settings.set_workers(flag).is_ok(), is_valid, "{flag}");
            assert_eq!(settings.config.workers, workers, "{flag}");
        }
    }
}
