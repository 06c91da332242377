//! The operator of a run: a command with a user of its own, or in the place of a pod.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use async_trait::async_trait;
use kelson_bugfinder::check::{Fork, Operator};
use kelson_bugfinder::faults::Clients;
use kelson_bugfinder::scenario::{OperatorSettings, Scenario};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use super::cluster::{ADMIN, Cluster, OPERATOR};
use super::pod::OperatorPod;
use super::processes::{self, Output, ProcessGroup};
use crate::run::family::Family;

/// Variable that marks the operator's processes, also outside of its process group.
const MARKER: &str = "KELSON_CHECK_OPERATOR";
/// Its home within the folder of the run. Many operators read ~/.kube/config, which leads to a real cluster.
const HOME: &str = "home";
/// Words in the names of variables that hold credentials, such as `AWS_SECRET_ACCESS_KEY`.
const CREDENTIAL_WORDS: [&str; 7] = ["APIKEY", "CERTIFICATE", "CREDENTIALS", "KEY", "PASSWORD", "SECRET", "TOKEN"];

pub(super) struct OperatorProcess<'a> {
    /// The program and its arguments.
    words: &'a [String],
    settings: &'a OperatorSettings,
    namespace: &'a str,
    folder: &'a Path,
    kubeconfig: PathBuf,
    /// False if the operator can reach a cloud without the user having asked for that.
    keeps_credentials: bool,
    pod: Option<OperatorPod>,
    child: Option<(Child, ProcessGroup)>,
    output: Output,
}

impl<'a> OperatorProcess<'a> {
    pub async fn new(
        cluster: &'a Cluster,
        scenario: &'a Scenario,
        words: &'a [String],
        keeps_credentials: bool,
    ) -> Result<OperatorProcess<'a>> {
        let settings = &scenario.operator;
        let namespace = settings.namespace.as_ref().unwrap_or(&scenario.namespace);
        let pod = match &settings.pod {
            Some(name) => {
                Some(OperatorPod::read(cluster.admin(), namespace, name, settings.container.as_deref()).await?)
            }
            None => None,
        };

        let kubeconfig = cluster.write_kubeconfig(if pod.is_some() { ADMIN } else { OPERATOR }, namespace)?;
        let folder = &cluster.folder;
        let usual = folder.join(HOME).join(".kube");
        std::fs::create_dir_all(&usual)?;
        if pod.is_none() {
            std::fs::copy(&kubeconfig, usual.join("config"))?;
        }

        let output = Output::default();
        Ok(OperatorProcess {
            words,
            settings,
            namespace,
            folder,
            kubeconfig,
            keeps_credentials,
            pod,
            child: None,
            output,
        })
    }

    fn command(&self) -> Command {
        let OperatorSettings { pod, container, env, .. } = self.settings;
        let Some(pod) = pod else {
            let mut command = Command::new(&self.words[0]);
            command.args(&self.words[1..]);
            return command;
        };

        let mut command = processes::this_program();
        command.args(["run", pod, "--temp-dir"]).arg(self.folder);
        command.args(env.keys().map(|name| format!("--keep-env={name}")));
        command.args(container.iter().map(|name| format!("--container={name}"))).arg("--").args(self.words);
        command
    }
}

#[async_trait(?Send)]
impl Operator for OperatorProcess<'_> {
    fn clients(&self) -> Clients {
        self.pod.as_ref().map_or(Clients::user(OPERATOR), |pod| Clients::service_account(self.namespace, &pod.account))
    }

    fn start(&mut self) -> Result<()> {
        let mut command = self.command();
        for (name, _) in std::env::vars_os().filter(|_| !self.keeps_credentials) {
            if name.to_string_lossy().split('_').any(|word| CREDENTIAL_WORDS.contains(&word)) {
                command.env_remove(name);
            }
        }
        command.env("HOME", self.folder.join(HOME)).envs(&self.settings.env);
        processes::set_environment(command.env(MARKER, self.folder), self.folder, &self.kubeconfig);
        let child = self.output.spawn(command).context("--operator")?;
        self.child = child.id().map(|id| (child, ProcessGroup::new(id)));
        Ok(())
    }

    async fn kill(&mut self) {
        let Some((mut child, group)) = self.child.take() else { return };
        if let Some(group) = Pid::from_raw(group.id.cast_signed()) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        Family::marked(MARKER, self.folder).kill();
        let _ = child.wait().await;
        self.output.drain().await;
    }

    fn exit_status(&mut self) -> Option<String> {
        Some(self.child.as_mut()?.0.try_wait().ok()??.to_string())
    }

    fn is_runnable(&self) -> bool {
        self.child.as_ref().is_some_and(|(_, group)| group.is_runnable())
    }

    async fn is_ready(&self) -> bool {
        match self.pod.as_ref().and_then(|pod| pod.probe.as_ref()) {
            Some(probe) => probe.succeeds().await,
            None => true,
        }
    }

    fn log(&self) -> String {
        self.output.text()
    }
}
