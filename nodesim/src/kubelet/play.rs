//! Gives a local process the setup of a container, and keeps its files up to date.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::StatusCode;
use kelson_wire::spdy::Session;

use super::messages::{Answer, PodRequest};
use super::routes::{RouteClaim, Routes};
use super::service_links;
use super::streams::Upgrade;
use super::tokens::Tokens;
use crate::agents::simulation::LocalStart;
use crate::driver::shared::SimulatorState;
use crate::local_process::protocol::{ContainerSetup, MountedFile, MountedVolume, PROTOCOL, SetupEvent, VolumeMount};
use crate::node::Mode;
use crate::plan::expansion::{BUDGET, expand};
use crate::plan::volumes::VolumeContent;
use crate::pod::environment::{FileContent, ProgramEnvironment, TokenWanted};
use crate::shell::ScriptEnvironment;

/// Interval at which the pod and its volumes are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Longest silence. Traffic keeps proxies from closing the connection, and lets TCP notice a lost machine.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Accepts a local process for a container.
pub(super) fn play(shared: &Arc<SimulatorState>, routes: &Arc<Routes>, request: PodRequest<'_>) -> Answer {
    let missing = |why: &str| (StatusCode::NOT_FOUND, why.to_owned());
    let core = shared.core.lock();
    let found = core.agents.find(request.namespace, request.pod).filter(|(_, node)| node.mode == Mode::Up);
    let (pod, _) = found.ok_or_else(|| missing("its node is down, or has not started it"))?;
    let index = pod.plan.containers.iter().position(|plan| &*plan.name == request.container);
    let index = index.ok_or_else(|| missing("it has no such container"))?;
    let key = pod.key.clone();
    let uid = pod.uid.clone();
    drop(core);

    let claim = routes.claim(request.namespace, uid)?;
    let (response, upgrade) = Upgrade::accept(request.http, &[PROTOCOL])?;
    let mut played =
        PlayedContainer { shared: shared.clone(), key, index, claim, tokens: Tokens::default(), links: None };
    tokio::spawn(async move {
        let Some(session) = upgrade.reversed_session().await else { return };
        tokio::select! {
            _ = played.serve(&session) => {}
            () = session.closed() => {}
        }
    });
    Ok(response)
}

struct PlayedContainer {
    shared: Arc<SimulatorState>,
    key: Arc<str>,
    index: usize,
    claim: RouteClaim,
    tokens: Tokens,
    /// The variables for Services, once they are read.
    links: Option<BTreeMap<String, String>>,
}

impl PlayedContainer {
    /// Sends each change until the pod or the connection ends.
    async fn serve(&mut self, session: &Session) -> Option<()> {
        let stream = session.open(&[]).await.ok()?;
        let mut first = None;
        let mut last = None;
        let mut sent = Instant::now();
        while !matches!(last, Some(SetupEvent::Ended(_))) {
            let event = self.look(&mut first).await;
            if first.is_some() {
                // Before the process starts, so that none of its requests has a webhook skipped.
                self.claim.open(session);
            }

            let is_new = last.as_ref() != Some(&event);
            if is_new || sent.elapsed() >= KEEP_ALIVE {
                let line = if is_new { serde_json::to_string(&event).ok()? } else { String::new() };
                stream.writer.write((line + "\n").into()).await.ok()?;
                sent = Instant::now();
            }
            last = Some(event);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Some(())
    }

    /// The present state. `first` becomes the environment with which the process starts.
    async fn look(&mut self, first: &mut Option<ProgramEnvironment>) -> SetupEvent {
        let found = self.shared.update_agents(|agents, now| {
            agents.local_environment(now, &self.key, &self.claim.uid, self.index, first.is_some())
        });
        let environment = match found.unwrap_or(LocalStart::PodEnded) {
            LocalStart::Ready(environment) => *environment,
            LocalStart::Waiting(why) => return SetupEvent::Waiting(why),
            LocalStart::PodEnded => return SetupEvent::Ended("the pod has ended or was deleted".into()),
        };
        if self.links.is_none() {
            match service_links::read(&self.shared.client, &self.key).await {
                Ok(links) => self.links = Some(links),
                Err(error) => return SetupEvent::Waiting(format!("the node cannot read Services: {error}")),
            }
        }

        let tokens = self.tokens.get(&self.shared, &self.claim.uid, &environment).await;
        let container = &environment.plan.containers[self.index];
        let mut volumes = BTreeMap::new();
        for mount in &container.mounts {
            let name = &environment.plan.volumes[mount.volume].name;
            let content = volume(&environment, mount.volume, &tokens);
            if content.is_none() && first.is_none() {
                return SetupEvent::Waiting(format!("a token, Secret or ConfigMap of the volume {name} is missing"));
            }
            volumes.insert(name.to_string(), content.unwrap_or(MountedVolume::Unchanged));
        }

        match fixed_setup(first.as_ref().unwrap_or(&environment), self.links.clone().unwrap_or_default()) {
            Ok(setup) => {
                first.get_or_insert(environment);
                SetupEvent::Ready(ContainerSetup { volumes, ..setup })
            }
            Err(why) => SetupEvent::Waiting(why),
        }
    }
}

/// The part of a setup that does not change while a container runs.
fn fixed_setup(environment: &ProgramEnvironment, links: BTreeMap<String, String>) -> Result<ContainerSetup, String> {
    let container = &environment.plan.containers[environment.index];
    let mut variables = environment.variables_over(links);
    let mut budget = BUDGET;
    let arguments = container.argv.iter().skip(usize::from(container.has_command));
    let arguments = arguments.map(|text| expand(text, &mut budget, |name| variables.get(name).cloned())).collect();
    variables.entry("HOSTNAME".into()).or_insert_with(|| environment.hostname());

    let mut mounts = Vec::new();
    for mount in &container.mounts {
        let volume = &environment.plan.volumes[mount.volume];
        mounts.push(VolumeMount {
            volume: volume.name.to_string(),
            path: mount.path.to_string(),
            sub_path: environment.sub_path(mount)?,
            is_read_only: mount.is_read_only || matches!(volume.content, VolumeContent::Files(_)),
        });
    }
    Ok(ContainerSetup { arguments, variables, volumes: BTreeMap::new(), mounts })
}

/// `None` if a required source or a token is missing.
fn volume(
    environment: &ProgramEnvironment,
    index: usize,
    tokens: &HashMap<TokenWanted, Vec<u8>>,
) -> Option<MountedVolume> {
    let plan = &environment.plan.volumes[index];
    let mut files = BTreeMap::new();
    for (path, content) in environment.files(index) {
        let content = match content {
            FileContent::Text(content) => content,
            FileContent::Token(wanted) => tokens.get(&wanted)?.clone(),
        };
        let mode = plan.mode(&path);
        files.insert(path, MountedFile { content, mode });
    }

    match &plan.content {
        VolumeContent::EmptyDir => Some(MountedVolume::EmptyDir),
        VolumeContent::Files(sources) => environment.has_all(sources).then_some(MountedVolume::Files(files)),
        _ if files.is_empty() => Some(MountedVolume::NotSimulated),
        _ => Some(MountedVolume::Files(files)),
    }
}
