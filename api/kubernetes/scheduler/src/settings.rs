//! Settings of a running scheduler.

use std::sync::Arc;
use std::time::Duration;

use kelson_sched::QueueConfig;

use crate::configuration::{Configuration, Extensions, ProfileSettings};
use crate::features::Features;
use crate::metrics::Metrics;

/// Scheduler settings. The defaults are those of `kelson dev`.
#[derive(Clone, Debug)]
pub struct Config {
    /// Profiles by scheduler name. Pods with another `spec.schedulerName` are ignored.
    pub profiles: Vec<ProfileSettings>,
    /// Number of threads that place large batches, at least 1.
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
            workers: 1,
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
        let config = Config { profiles: file.profiles.clone(), waits: file.waits, ..Config::default() };
        Settings { config, features: Features::default(), extensions }
    }

    /// Returns these settings for another version of Kubernetes or other feature gates.
    #[must_use]
    pub fn with_features(self, features: Features) -> Settings {
        Settings { features, ..self }
    }

    /// Creates metrics with a series for each profile.
    pub fn new_metrics(&self) -> Arc<Metrics> {
        Metrics::of(self.config.profiles.iter().map(|profile| &*profile.core.name))
    }
}
