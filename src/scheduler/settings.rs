//! The settings of a scheduler: from a configuration file and gates, or those that a cluster publishes.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use kelson_scheduler::Settings;
use kelson_scheduler::configuration::{self, Configuration};
use kelson_wire::kube::Client;
use serde_json::{Value, json};

use crate::interval;
use crate::standalone::{scheduler_features, served_gates, with_named_gates};

/// Flags of commands that repeat the decisions of a cluster's scheduler.
#[derive(Args, Default)]
pub struct SettingsFlags {
    /// The KubeSchedulerConfiguration of the cluster's scheduler [default: that of the built-in scheduler].
    #[arg(long, value_name = "FILE")]
    scheduler_config: Option<PathBuf>,
    /// Its feature gates [default: those of the built-in scheduler, or of the cluster's version].
    #[arg(long, value_name = "NAME=BOOL,...")]
    feature_gates: Vec<String>,
}

impl SettingsFlags {
    /// Returns what the cluster publishes, where the flags say nothing else.
    pub async fn settings(&self, client: &Client) -> Result<Settings> {
        let published = match Settings::published(client).await {
            Err(_) if self.scheduler_config.is_some() => None,
            read => read.map_err(anyhow::Error::msg)?,
        };
        let features = match &published {
            Some(published) if self.feature_gates.is_empty() => published.features,
            _ => scheduler_features(with_named_gates(
                served_gates(client).await.unwrap_or_default(),
                &self.feature_gates,
            )?),
        };
        let settings = match &self.scheduler_config {
            Some(file) => configuration(Some(file))?.1,
            None => published.unwrap_or_default(),
        };
        Ok(settings.with_features(features))
    }
}

/// Reads a configuration file; without one everything is kube-scheduler's default.
pub fn configuration(file: Option<&Path>) -> Result<(Configuration, Settings)> {
    let named = file.map_or_else(String::new, |file| format!("--config {}: ", file.display()));
    let read = configuration::read_extended(configuration_tree(file)?, interval::parse_positive);
    let (file, extensions) = read.map_err(|why| anyhow!("{named}{why}"))?;
    let settings = Settings::from_file(&file, extensions);
    Ok((file, settings))
}

/// Returns a KubeSchedulerConfiguration as it is written; without a file, an empty one.
pub fn configuration_tree(file: Option<&Path>) -> Result<Value> {
    Ok(match file {
        None => json!({"apiVersion": configuration::VERSION, "kind": "KubeSchedulerConfiguration"}),
        Some(file) => {
            let named = || format!("--config {}", file.display());
            let converted =
                kelson_common::yaml::to_json(&std::fs::read(file).with_context(named)?).with_context(named)?;
            ensure!(converted.duplicates.is_empty(), "{}: {}", named(), converted.duplicates.join(", "));
            converted.value
        }
    })
}
