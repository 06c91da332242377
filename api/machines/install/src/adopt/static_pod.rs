//! The manifest of a static pod, and changes to it that can be undone.
//!
//! An annotation records each change. So the way back keeps what an administrator has edited in the meantime.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kelson_common::yaml;
use kelson_objects::Object;
use kelson_objects::core::{Container, Pod};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::protocol::Program;

/// The folder of the copies of the program.
pub const PROGRAMS: &str = "/opt/kelson";
const ANNOTATION: &str = "kelson.dev/adopted";
const PROGRAM_VOLUME: &str = "kelson-program";
const LOADER_VOLUME: &str = "kelson-loader";
const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

/// The value of the annotation.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Changes {
    /// The first word of the command, if Kelson has taken its place.
    program: Option<String>,
    /// By the present name of a flag, the word that it has replaced.
    flags: BTreeMap<String, Option<String>>,
    /// Whether a later step restarts the pod.
    interim: bool,
    /// Words of the command with their positions, in the order of their removal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    removed_flags: Vec<(usize, String)>,
    /// The same for entries of `env`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    removed_variables: Vec<(usize, Value)>,
}

/// A pod whose first container has a command.
#[derive(Clone, Debug, PartialEq)]
pub struct StaticPod(Pod);

impl StaticPod {
    /// Reads one of kubeadm's four pods. Their flags must have the form `--name=value`.
    pub fn parse(text: &[u8]) -> Result<StaticPod> {
        let pod = StaticPod::parse_any(text)?;
        ensure!(pod.container().args().is_empty(), "move `args` to `command`");
        ensure!(pod.0.spec().host_network(), "the pod needs `hostNetwork`");
        for (position, word) in pod.command().iter().enumerate().skip(1) {
            ensure!(word.starts_with("--"), "write word {position} of the command and its flag as --NAME=VALUE");
        }
        pod.changes()?;
        Ok(pod)
    }

    pub fn parse_any(text: &[u8]) -> Result<StaticPod> {
        let pod = Pod::from(yaml::to_json(text)?.value);
        let container = pod.spec().containers().first().context("the pod has no container")?;
        ensure!(!container.command().is_empty(), "the pod's first container has no `command`");
        Ok(StaticPod(pod))
    }

    pub fn to_yaml(&self) -> Result<Vec<u8>> {
        Ok(yaml::from_json(self.0.json())?)
    }

    pub fn name(&self) -> &str {
        self.0.metadata().name()
    }

    pub fn container(&self) -> &Container {
        &self.0.spec().containers()[0]
    }

    fn container_mut(&mut self) -> &mut Container {
        self.0.spec_mut().containers_mut().iter_mut().next().expect("`parse_any` has seen a container")
    }

    pub fn command(&self) -> Vec<String> {
        self.container().command().iter().map(String::from).collect()
    }

    pub fn set_command(&mut self, words: Vec<String>) {
        *self.container_mut().command_mut() = words.into_iter().collect();
    }

    /// The last value of a flag; empty for a switch without one.
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.container().command().iter().map(split_flag).rfind(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub fn required_flag(&self, name: &str) -> Result<&str> {
        self.flag(name).with_context(|| format!("the pod {} lacks --{name}, which kubeadm sets", self.name()))
    }

    /// The minor version in a tag such as `v1.34.3`.
    pub fn image_minor(&self) -> Result<u32> {
        let image = self.container().image();
        minor_of(self.image_tag()).with_context(|| format!("the image {image} needs a tag with its version"))
    }

    /// The `1.34.3` of a tag such as `v1.34.3-vendor.1`.
    pub fn image_release(&self) -> Result<String> {
        let rest = self.image_tag().split('.').nth(2).unwrap_or_default();
        let patch = rest.split(|letter: char| !letter.is_ascii_digit()).next().and_then(|digits| digits.parse().ok());
        Ok(format!("1.{}.{}", self.image_minor()?, patch.unwrap_or(0_u32)))
    }

    fn image_tag(&self) -> &str {
        self.container().image().split('@').next().and_then(|name| name.rsplit(':').next()).unwrap_or_default()
    }

    /// The value of an environment variable, unless it is empty.
    pub fn variable(&self, name: &str) -> Option<&str> {
        let entry = self.container().env().iter().rfind(|entry| entry.name() == name)?;
        Some(entry.value()).filter(|value| !value.is_empty())
    }

    /// Replaces each `$(NAME)` whose variable has a value in the manifest.
    pub fn expand(&self, text: &str) -> String {
        let known = self.container().env().iter().rev().filter(|entry| !entry.value().is_empty());
        known.fold(text.to_owned(), |text, entry| text.replace(&format!("$({})", entry.name()), entry.value()))
    }

    /// The flags, with the paths that their files have on the machine.
    pub fn host_arguments(&self) -> Vec<String> {
        let translate = |word: String| {
            let (name, value) = split_flag(&word);
            let translated = self.host_path(value).map(|path| format!("--{name}={}", path.display()));
            translated.unwrap_or(word)
        };
        self.command().iter().skip(1).map(|word| translate(self.expand(word))).collect()
    }

    /// Where the machine has a path of the container; `None` outside of the mounted folders.
    pub fn host_path(&self, path: &str) -> Option<PathBuf> {
        let mounts = self.container().volume_mounts().iter();
        let above = mounts.filter(|mount| Path::new(path).starts_with(mount.mount_path()));
        let mount = above.max_by_key(|mount| mount.mount_path().len())?;
        let volume = self.0.spec().volumes().iter().find(|volume| volume.name() == mount.name())?;
        let source = Path::new(volume.host_path().present()?.path()).join(mount.sub_path());
        Some(source.join(Path::new(path).strip_prefix(mount.mount_path()).ok()?).components().collect())
    }

    /// The file or folder of a flag on the machine.
    pub fn host_file(&self, flag: &str) -> Result<PathBuf> {
        let path = self.host_path(self.required_flag(flag)?);
        path.with_context(|| format!("--{flag} of the pod {} must be in a hostPath volume", self.name()))
    }

    pub fn runs_kelson(&self) -> bool {
        self.changes().is_ok_and(|changes| changes.program.is_some())
    }

    fn changes(&self) -> Result<Changes> {
        let text = self.0.metadata().annotations().get(ANNOTATION).unwrap_or("{}");
        serde_json::from_str(text).with_context(|| format!("the annotation {ANNOTATION} is damaged"))
    }

    fn record(&mut self, change: impl FnOnce(&mut Changes)) -> Result<()> {
        let mut changes = self.changes()?;
        change(&mut changes);
        self.0.metadata_mut().annotations_mut().insert(ANNOTATION, serde_json::to_string(&changes)?);
        Ok(())
    }

    /// Makes the manifest differ from its successor. If the same one returns while the kubelet's watch is interrupted,
    /// the kubelet relies on the mirror pod that it has just deleted, and the API lacks the pod for minutes.
    pub fn mark_interim(&mut self) -> Result<()> {
        self.record(|changes| changes.interim = true)
    }

    /// Puts `--name=value` in the place of that flag, or at the end.
    pub fn set_flag(&mut self, name: &str, value: &str) -> Result<()> {
        let mut words = self.command();
        let is_concerned = |word: &String| split_flag(word).0 == name;
        let count = words.iter().filter(|word| is_concerned(word)).count();
        ensure!(count <= 1, "the pod {} has --{name} more than once: leave one", self.name());

        let word = format!("--{name}={value}");
        let replaced = match words.iter().position(is_concerned) {
            Some(position) => Some(std::mem::replace(&mut words[position], word)),
            None => {
                words.push(word);
                None
            }
        };
        self.set_command(words);
        self.record(|changes| {
            changes.flags.entry(name.into()).or_insert(replaced);
        })
    }

    /// Removes the first occurrence of a flag that has not been set.
    pub fn remove_flag(&mut self, name: &str) -> Result<()> {
        let mut words = self.command();
        let Some(position) = words.iter().position(|word| split_flag(word).0 == name) else { return Ok(()) };
        let removed = words.remove(position);
        self.set_command(words);
        self.record(|changes| changes.removed_flags.push((position, removed)))
    }

    /// Removes the first occurrence of an environment variable.
    pub fn remove_variable(&mut self, name: &str) -> Result<()> {
        let Some(position) = self.container().env().iter().position(|entry| entry.name() == name) else {
            return Ok(());
        };
        let mut entries = self.variables();
        let removed = entries.remove(position);
        *self.container_mut().env_mut() = entries.into_iter().collect();
        self.record(|changes| changes.removed_variables.push((position, removed)))
    }

    fn variables(&self) -> Vec<Value> {
        self.container().env().iter().map(|entry| entry.json().clone()).collect()
    }

    /// Runs Kelson under `name`. The image stays, with tools such as `etcdctl`; it need not have a C library.
    pub fn run_kelson(&mut self, program: &Program, name: &str) -> Result<()> {
        let Program { folder, loader } = program;
        let mut words = self.command();
        let replaced = std::mem::replace(&mut words[0], format!("{folder}/{name}"));
        self.set_command(words);

        let own_loader = format!("{folder}/loader");
        let volumes = [(PROGRAM_VOLUME, folder, "Directory", folder), (LOADER_VOLUME, &own_loader, "File", loader)];
        for (name, source, kind, target) in volumes {
            self.0.spec_mut().volumes_mut().push(json!({"name": name, "hostPath": {"path": source, "type": kind}}));
            self.container_mut().volume_mounts_mut().push(json!({"name": name, "mountPath": target, "readOnly": true}));
        }
        self.container_mut().env_mut().push(json!({"name": LIBRARY_PATH, "value": folder}));
        self.record(|changes| changes.program = Some(replaced))
    }

    /// The pod without the recorded changes.
    pub fn original(&self) -> Result<StaticPod> {
        let Changes { program, flags, removed_flags, removed_variables, .. } = self.changes()?;
        let mut pod = self.clone();
        let restore = |word: String| flags.get(split_flag(&word).0).cloned().unwrap_or(Some(word));
        let mut words: Vec<String> = self.command().into_iter().filter_map(restore).collect();
        if let Some(program) = program {
            words[0] = program;
            let is_foreign = |volume: &str| ![PROGRAM_VOLUME, LOADER_VOLUME].contains(&volume);
            pod.0.spec_mut().volumes_mut().retain(|volume| is_foreign(volume.name()));
            let container = pod.container_mut();
            container.volume_mounts_mut().retain(|mount| is_foreign(mount.name()));
            container.env_mut().retain(|entry| entry.name() != LIBRARY_PATH || !entry.value().starts_with(PROGRAMS));
            if container.env().is_empty() {
                remove(container, &["env"]);
            }
        }
        pod.set_command(put_back(words, removed_flags));
        if !removed_variables.is_empty() {
            let entries = put_back(pod.variables(), removed_variables);
            *pod.container_mut().env_mut() = entries.into_iter().collect();
        }

        let metadata = pod.0.metadata_mut();
        metadata.annotations_mut().remove(ANNOTATION);
        if metadata.annotations().is_empty() {
            remove(metadata, &["annotations"]);
        }
        Ok(pod)
    }

    /// A pod of another name that can run beside this one. It has no probes, so a long copy is not interrupted, and no
    /// requests, for which the kubelet would evict other pods.
    pub fn companion(&self, name: &str) -> StaticPod {
        let mut container = self.container().clone();
        container.set_name(name);
        remove(&mut container, &["lifecycle", "livenessProbe", "ports", "readinessProbe", "resources", "startupProbe"]);

        let mut pod = self.0.clone();
        let namespace = self.0.metadata().namespace();
        *pod.metadata_mut() = json!({"name": name, "namespace": namespace, "labels": {"component": name}}).into();
        *pod.spec_mut().containers_mut() = std::iter::once(container).collect();
        remove(pod.spec_mut(), &["initContainers"]);
        StaticPod(pod)
    }

    pub fn pod_mut(&mut self) -> &mut Pod {
        &mut self.0
    }
}

/// The name and the value in `--name=value`. The name is empty for other words.
pub fn split_flag(word: &str) -> (&str, &str) {
    let flag = word.strip_prefix("--").unwrap_or_default();
    flag.split_once('=').unwrap_or((flag, ""))
}

/// The 34 of `v1.34.3`, `1.34` or `kube=1.34`.
pub fn minor_of(version: &str) -> Option<u32> {
    let rest = version.trim_start_matches("kube=").trim_start_matches('v').strip_prefix("1.")?;
    rest.split('.').next()?.parse().ok()
}

fn put_back<T>(mut list: Vec<T>, removed: Vec<(usize, T)>) -> Vec<T> {
    for (position, item) in removed.into_iter().rev() {
        list.insert(position.min(list.len()), item);
    }
    list
}

fn remove(object: &mut impl Object, keys: &[&str]) {
    if let Value::Object(fields) = object.json_mut() {
        fields.retain(|key, _| !keys.contains(&key.as_str()));
    }
}
