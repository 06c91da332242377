//! The settings of an upgrade.

use std::path::PathBuf;
use std::time::Duration;

use kelson_kube::KubernetesVersion;

use crate::remote::ssh::{Destination, SshOptions};

/// Each field is the flag of the same name in `kelson server upgrade --help`.
#[cfg_attr(test, derive(Default))]
pub struct UpgradeOptions {
    pub packages: Vec<PathBuf>,
    pub to_kubernetes: Option<KubernetesVersion>,
    pub dry_run: bool,
    pub kubeconfig: Option<PathBuf>,
    pub context: Option<String>,
    pub server: Option<String>,
    pub skip: Vec<String>,
    pub no_drain: bool,
    pub evict_bare_pods: bool,
    pub drain_timeout: Duration,
    pub ready_timeout: Duration,
    pub no_backup: bool,
    pub restart_command: Option<String>,
    pub host: Vec<(String, Destination)>,
    pub ssh: SshOptions,
}

/// What a drain does if a pod has an `emptyDir` volume.
#[derive(Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EmptyDirs {
    Refuse,
    Delete,
}
