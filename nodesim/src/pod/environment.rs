//! Environment of a container: variables from all sources, and the files of mounted volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, OnceLock};

use kelson_wire::kube::{ObjectKey, quantity};

use crate::Millis;
use crate::config::Timings;
use crate::inline_volume::source_key;
use crate::node::Node;
use crate::node::written_files::WrittenFiles;
use crate::plan::client_call::{ClientCall, FailedCall};
use crate::plan::expansion::{BUDGET, expand};
use crate::plan::resources::ResourceAmounts;
use crate::plan::variables::{DownwardField, EnvObjects, EnvValue};
use crate::plan::volumes::{FileSource, Mount, VolumeContent};
use crate::plan::{ContainerPlan, Plan, RestartPolicy};
use crate::pod::Pod;
use crate::pod::call_log::CallLog;
use crate::pod::container_state::Behavior;
use crate::shell::ScriptEnvironment;
use crate::sources::{Found, SourceKind, SourceTable};

/// Variables with which a client may connect to a proxy in place of its destination.
const PROXY_VARIABLES: [&str; 6] = ["http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"];

/// Content of a mounted file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FileContent {
    Text(Vec<u8>),
    /// Token of the pod's service account, which the API server issues.
    Token(TokenWanted),
}

/// Properties of a service account's token.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TokenWanted {
    /// Empty for the API server.
    pub audience: Box<str>,
    pub expiration_seconds: i64,
}

/// Environment of a container's program.
#[derive(Clone)]
pub(crate) struct ProgramEnvironment {
    pub plan: Arc<Plan>,
    /// Of the container in the plan.
    pub index: usize,
    pub behavior: Option<Arc<Behavior>>,
    /// Set if the calls of the run are checked.
    pub calls: Option<Arc<CallLog>>,
    key: Arc<str>,
    uid: Arc<str>,
    node: Arc<str>,
    address: Arc<str>,
    allocatable: ResourceAmounts,
    ip: Option<Ipv4Addr>,
    ipv6: Option<Ipv6Addr>,
    started: Millis,
    work: Millis,
    objects: Option<EnvObjects>,
    sources: Arc<SourceTable>,
    written: WrittenFiles,
    /// All variables, once one that refers to others was read.
    expanded: OnceLock<BTreeMap<String, String>>,
}

impl ProgramEnvironment {
    /// Returns the environment of a container run that started at `started`.
    pub fn new(pod: &Pod, index: usize, started: Millis, node: &Node, timings: &Timings) -> ProgramEnvironment {
        ProgramEnvironment {
            plan: pod.plan.clone(),
            index,
            behavior: pod.containers[index].behavior.clone(),
            calls: pod.containers[index].calls(),
            key: pod.key.clone(),
            uid: pod.uid.clone(),
            node: node.name.clone(),
            address: node.address.clone(),
            allocatable: node.allocatable(),
            ip: pod.ip,
            ipv6: pod.ip.and_then(|ip| node.options.pod_ipv6(ip)),
            started,
            work: timings.work,
            objects: pod.containers[index].env_objects.clone(),
            sources: node.sources.clone(),
            written: node.written.clone(),
            expanded: OnceLock::new(),
        }
    }

    /// This environment for a process that starts now on the user's machine, where it can listen only on loopback.
    pub fn for_local_process(self, objects: Option<EnvObjects>) -> ProgramEnvironment {
        ProgramEnvironment { objects, ip: Some(Ipv4Addr::LOCALHOST), ipv6: None, ..self }
    }

    fn pod_key(&self) -> ObjectKey<'_> {
        ObjectKey::parse(&self.key)
    }

    fn container(&self) -> &ContainerPlan {
        &self.plan.containers[self.index]
    }

    fn field(&self, field: &DownwardField) -> String {
        match field {
            DownwardField::Text(text) => text.to_string(),
            DownwardField::Path(path) => match &**path {
                "metadata.name" => self.pod_key().name.to_string(),
                "metadata.namespace" => self.pod_key().namespace.to_string(),
                "metadata.uid" => self.uid.to_string(),
                "spec.nodeName" => self.node.to_string(),
                "spec.serviceAccountName" => self.plan.service_account.to_string(),
                "status.hostIP" | "status.hostIPs" => self.address.to_string(),
                "status.podIP" | "status.podIPs" => match (self.ip, self.ipv6) {
                    (Some(ip), Some(ipv6)) if &**path == "status.podIPs" => format!("{ip},{ipv6}"),
                    (ip, _) => ip.map(|ip| ip.to_string()).unwrap_or_default(),
                },
                _ => String::new(),
            },
            DownwardField::Resource { container, resource, divisor } => self.amount(container, resource, divisor),
        }
    }

    /// Returns a request or limit, divided and rounded up. A missing limit is what the node has.
    fn amount(&self, container: &str, resource: &str, divisor: &str) -> String {
        let named = self.plan.containers.iter().find(|plan| *plan.name == *container);
        let resources = &named.unwrap_or_else(|| self.container()).resources;
        let (kind, name) = resource.split_once('.').unwrap_or(("", resource));
        let is_cpu = name == "cpu";
        let parse = |text: &str| if is_cpu { quantity::millis(text) } else { quantity::units(text) };
        let own = if kind == "limits" { resources.limit(name) } else { resources.request(name) };
        let fallback = || match name {
            _ if kind != "limits" => 0,
            "cpu" => self.allocatable.cpu,
            "memory" => self.allocatable.memory,
            "ephemeral-storage" => self.allocatable.storage,
            _ => 0,
        };
        let amount = own.and_then(parse).unwrap_or_else(fallback);
        let unit = if is_cpu { 1000 } else { 1 };
        let divisor = parse(divisor).filter(|divisor| *divisor > 0).unwrap_or(unit);
        (amount / divisor + i64::from(amount % divisor > 0)).to_string()
    }

    /// Returns the content of a key of a loaded object.
    fn key(&self, object: usize, key: &str) -> Option<String> {
        let source = self.objects.as_ref()?.get(object)?.as_ref()?;
        let value = source.data()?.get(key)?;
        Some(String::from_utf8_lossy(value).into_owned())
    }

    fn value(&self, value: &EnvValue, earlier: &BTreeMap<String, String>, budget: &mut usize) -> Option<String> {
        match value {
            EnvValue::Text(text) => Some(text.to_string()),
            EnvValue::Template(text) => Some(expand(text, budget, |name| earlier.get(name).cloned())),
            EnvValue::Field(field) => Some(self.field(field)),
            EnvValue::Key { object, key, .. } => self.key(*object, key),
        }
    }

    /// Adds all variables to those of Services. Later sources replace earlier ones, and single variables replace those
    /// of whole objects.
    pub fn variables_over(&self, mut variables: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let env = &self.container().env;
        for from in &env.from {
            let source = self.objects.as_ref().and_then(|objects| objects.get(from.object)?.clone());
            for (key, value) in source.iter().filter_map(|source| source.data()).flatten() {
                variables.insert(format!("{}{key}", from.prefix), String::from_utf8_lossy(value).into_owned());
            }
        }
        let mut budget = BUDGET;
        for (name, value) in env.variables.iter() {
            let value = self.value(value, &variables, &mut budget);
            variables.extend(value.map(|value| (name.to_string(), value)));
        }
        variables
    }

    /// Returns the path that a mount has in its volume.
    ///
    /// # Errors
    /// The kubelet's message if a variable of `subPathExpr` is empty, or leads out of the volume.
    pub fn sub_path(&self, mount: &Mount) -> Result<String, String> {
        if !mount.is_expression {
            return Ok(mount.sub_path.to_string());
        }
        let mut missing = BTreeSet::new();
        let mut budget = BUDGET;
        let path = expand(&mount.sub_path, &mut budget, |name| {
            let value = self.variable(name).filter(|value| !value.is_empty());
            missing.extend(value.is_none().then(|| name.to_owned()));
            value
        });

        if !missing.is_empty() {
            return Err(format!("missing value for {}", Vec::from_iter(missing).join(", ")));
        }
        if path.starts_with('/') {
            return Err(format!("error SubPath `{path}` must not be an absolute path"));
        }
        if path.split('/').any(|part| part == "..") {
            return Err(format!("unable to provision SubPath `{path}`: must not contain '..'"));
        }
        Ok(path)
    }

    /// Whether the required objects and keys of a volume exist.
    pub fn has_all(&self, sources: &[FileSource]) -> bool {
        sources.iter().all(|source| {
            if let FileSource::TrustBundle(bundle) = source {
                return bundle.content(&self.sources).is_ok();
            }
            let FileSource::Object { kind, name, items, optional } = source else { return true };
            match self.sources.get(*kind, &format!("{}/{name}", self.pod_key().namespace)) {
                Found::Unknown => false,
                Found::Missing => *optional,
                Found::Present(found) => {
                    *optional || found.data().is_some_and(|data| items.iter().all(|(key, _)| data.contains_key(key)))
                }
            }
        })
    }

    /// Returns the index of the mounted volume of a path, and the path within the volume.
    fn mount_of(&self, path: &str) -> Option<(usize, String)> {
        let inside = |mount: &str| {
            let rest = path.strip_prefix(mount.trim_end_matches('/'))?;
            (rest.is_empty() || rest.starts_with('/')).then(|| rest.trim_matches('/'))
        };
        let mounts = self.container().mounts.iter().filter_map(|mount| Some((mount, inside(&mount.path)?)));
        let (mount, rest) = mounts.max_by_key(|(mount, _)| mount.path.len())?;
        let sub_path = self.sub_path(mount).ok()?;
        let parts = [sub_path.as_str(), rest];
        let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        Some((mount.volume, parts.join("/")))
    }

    /// Returns the name under which a node remembers a file, if it is on a writable volume.
    pub fn written_name(&self, path: &str) -> Option<String> {
        let (volume, path) = self.mount_of(path)?;
        let volume = &self.plan.volumes[volume];
        match &volume.content {
            VolumeContent::EmptyDir => Some(format!("{}/{}/{path}", self.uid, volume.name)),
            VolumeContent::HostPath(directory) => Some(format!("{}/{path}", directory.trim_end_matches('/'))),
            _ => None,
        }
    }

    /// Returns the files of a volume by path.
    pub fn files(&self, volume: usize) -> BTreeMap<String, FileContent> {
        let mut files = BTreeMap::new();
        let volume = &self.plan.volumes[volume];
        if matches!(volume.content, VolumeContent::Inline(_))
            && let Found::Present(source) = self.sources.get(SourceKind::Inline, &source_key(&self.uid, &volume.name))
        {
            let published = source.data().into_iter().flatten();
            files.extend(published.map(|(path, bytes)| (path.to_string(), FileContent::Text(bytes.to_vec()))));
        }
        let VolumeContent::Files(sources) = &volume.content else { return files };
        for source in sources {
            match source {
                FileSource::Field { path, field } => {
                    files.insert(path.to_string(), FileContent::Text(self.field(field).into_bytes()));
                }
                FileSource::TrustBundle(bundle) => {
                    let content = bundle.content(&self.sources).ok();
                    files.extend(content.map(|pem| (bundle.path.to_string(), FileContent::Text(pem.into_bytes()))));
                }
                FileSource::Token { path, audience, expiration_seconds } => {
                    let wanted = TokenWanted { audience: audience.clone(), expiration_seconds: *expiration_seconds };
                    files.insert(path.to_string(), FileContent::Token(wanted));
                }
                FileSource::Object { kind, name, items, .. } => {
                    let key = format!("{}/{name}", self.pod_key().namespace);
                    let Found::Present(source) = self.sources.get(*kind, &key) else { continue };
                    for (key, value) in source.data().into_iter().flatten() {
                        let paths = items.iter().filter(|(item, _)| item == key).map(|(_, path)| path);
                        for path in paths.chain(items.is_empty().then_some(key)) {
                            files.insert(path.to_string(), FileContent::Text(value.to_vec()));
                        }
                    }
                }
            }
        }
        files
    }

    /// Returns the tokens on the mounted volumes, each once.
    pub fn tokens(&self) -> Vec<TokenWanted> {
        let mut tokens = Vec::new();
        for mount in &self.container().mounts {
            let VolumeContent::Files(sources) = &self.plan.volumes[mount.volume].content else { continue };
            for source in sources {
                let FileSource::Token { audience, expiration_seconds, .. } = source else { continue };
                let wanted = TokenWanted { audience: audience.clone(), expiration_seconds: *expiration_seconds };
                if !tokens.contains(&wanted) {
                    tokens.push(wanted);
                }
            }
        }
        tokens
    }

    /// Returns namespace, name and UID of the pod.
    pub fn identity(&self) -> (&str, &str, &str) {
        let ObjectKey { namespace, name } = self.pod_key();
        (namespace, name, &self.uid)
    }

    /// Returns a file of a mounted volume. `None` if there is none at this path.
    pub fn file(&self, path: &str) -> Option<FileContent> {
        let (volume, path) = self.mount_of(path)?;
        self.files(volume).remove(&path)
    }
}

impl ScriptEnvironment for ProgramEnvironment {
    fn variable(&self, name: &str) -> Option<String> {
        let env = &self.container().env;
        if let Some((_, value)) = env.variables.iter().rev().find(|(known, _)| &**known == name) {
            return match value {
                EnvValue::Template(_) => {
                    self.expanded.get_or_init(|| self.variables_over(BTreeMap::new())).get(name).cloned()
                }
                value => self.value(value, &BTreeMap::new(), &mut 0),
            };
        }
        env.from.iter().rev().find_map(|from| self.key(from.object, name.strip_prefix(&*from.prefix)?))
    }

    fn started(&self) -> Millis {
        self.started
    }

    fn hostname(&self) -> String {
        match (&*self.plan.hostname, self.plan.host_network) {
            (_, true) => self.node.to_string(),
            ("", false) => self.pod_key().name.to_string(),
            (name, false) => name.to_string(),
        }
    }

    fn is_service(&self) -> bool {
        self.container().restart == RestartPolicy::Always
    }

    fn work(&self) -> Millis {
        self.work
    }

    fn variables(&self) -> Vec<(String, String)> {
        self.variables_over(BTreeMap::new()).into_iter().collect()
    }

    fn read_file(&self, path: &str) -> Option<String> {
        match self.file(path)? {
            FileContent::Text(text) => Some(String::from_utf8_lossy(&text).into_owned()),
            FileContent::Token(_) => None,
        }
    }

    fn directory(&self, path: &str) -> Option<Vec<String>> {
        let (volume, path) = self.mount_of(path)?;
        let prefix = if path.is_empty() { path } else { format!("{path}/") };
        let files = self.files(volume);
        let names = files.keys().filter_map(|file| file.strip_prefix(&prefix)?.split('/').next().map(String::from));
        let mut names: Vec<String> = names.collect();
        names.dedup();
        (!names.is_empty() || prefix.is_empty()).then_some(names)
    }

    fn failed_call(&self, name: &str, args: &[String], offset: Millis) -> Option<FailedCall> {
        let calls = self.calls.as_ref()?;
        let call = ClientCall::parse(name, args)?;
        let is_local = call.host == self.hostname() || call.host == *self.node;
        if is_local || PROXY_VARIABLES.iter().any(|variable| self.variable(variable).is_some()) {
            return None;
        }
        calls.failure(&call, offset, self.pod_key().namespace, &self.sources)
    }

    fn was_written(&self, path: &str) -> Option<bool> {
        let name = self.written_name(path)?;
        // The directory itself exists.
        Some(name.ends_with('/') || self.written.exists(&name, self.started))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::sources::{Source, SourceError, Sources};
    use crate::view;

    /// Kind, name and values of an object that variables come from.
    type SourceObject<'a> = (SourceKind, &'a str, &'a [(&'a str, &'a str)]);

    fn start(spec: Value, objects: &[SourceObject<'_>]) -> Result<ProgramEnvironment, SourceError> {
        let pod: view::Pod = serde_json::from_value(json!({
            "metadata": {"name": "web", "namespace": "n", "uid": "u", "labels": {"app": "web", "tier": "a"}}, "spec": spec,
        }))
        .unwrap();
        let plan = Arc::new(Plan::of(&pod, &Timings::default()));
        let mut sources = Sources::default();
        for (kind, key, data) in objects {
            let data = data.iter().map(|(key, value)| ((*key).into(), value.as_bytes().into())).collect();
            sources.set(*kind, (*key).into(), Some(Source::Data(data)));
        }
        sources.synced(SourceKind::ConfigMap);
        sources.synced(SourceKind::Secret);
        let mut node = Node::new("node-1", &crate::vm::size::CATALOGUE[0], Arc::default(), "".into());
        node.sources = sources.table.clone();
        let mut own = Pod::new("n/web".into(), "u".into(), Default::default(), plan.clone(), 0);
        own.containers[0].env_objects = plan.containers[0].env.load(&own.key, &mut sources)?;
        Ok(ProgramEnvironment::new(&own, 0, 0, &node, &Timings::default()))
    }

    #[test]
    fn variables_come_from_all_sources() {
        let key = |name: &str, key: &str| json!({"name": name, "key": key});
        let container = json!({
            "name": "c", "image": "i", "resources": {"limits": {"cpu": "1500m", "memory": "64Mi"}},
            "envFrom": [{"configMapRef": {"name": "settings"}}, {"prefix": "S_", "secretRef": {"name": "keys"}}],
            "env": [
                {"name": "color", "value": "blue"},
                {"name": "PASSWORD", "valueFrom": {"secretKeyRef": key("keys", "password")}},
                {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
                {"name": "CPUS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
                {"name": "MIB", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}}},
            ],
        });
        let objects: &[SourceObject<'_>] = &[
            (SourceKind::ConfigMap, "n/settings", &[("color", "red"), ("size", "xl")]),
            (SourceKind::Secret, "n/keys", &[("password", "secret")]),
        ];
        let environment = start(json!({"containers": [container]}), objects).unwrap();
        let get = |name: &str| environment.variable(name).unwrap_or_default();
        assert_eq!([get("color"), get("size"), get("S_password"), get("PASSWORD")], ["blue", "xl", "secret", "secret"]);
        assert_eq!([get("NODE"), get("CPUS"), get("MIB"), get("absent")], ["node-1", "2", "64", ""]);
        assert_eq!(environment.variables().len(), 7);
    }

    #[test]
    fn missing_objects_and_keys_have_the_messages_of_the_kubelet() {
        let error = |env: Value, objects: &[SourceObject<'_>]| {
            let container = json!({"name": "c", "image": "i", "env": env["env"], "envFrom": env["envFrom"]});
            match start(json!({"containers": [container]}), objects) {
                Err(SourceError::Failed(message)) => message,
                other => panic!("{:?}", other.map(|environment| environment.variables())),
            }
        };
        let from = json!({"envFrom": [{"configMapRef": {"name": "settings"}}]});
        assert_eq!(error(from, &[]), "configmap \"settings\" not found");
        let reference = json!({"secretKeyRef": {"name": "keys", "key": "a"}});
        let env = json!({"env": [{"name": "A", "valueFrom": reference}]});
        assert!(error(env.clone(), &[]).starts_with("secret \"keys\" not found (simulated pods write no Secrets: "));
        assert_eq!(error(env, &[(SourceKind::Secret, "n/keys", &[])]), "couldn't find key a in Secret n/keys");
        let optional = json!([{"configMapRef": {"name": "settings", "optional": true}}]);
        let container = json!({"name": "c", "image": "i", "envFrom": optional});
        assert!(start(json!({"containers": [container]}), &[]).is_ok());
    }

    #[test]
    fn mounted_volumes_have_files() {
        let sources = json!([
            {"configMap": {"name": "ca", "items": [{"key": "ca.crt", "path": "certs/ca.crt"}]}},
            {"serviceAccountToken": {"path": "token", "expirationSeconds": 3607}},
            {"downwardAPI": {"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
        ]);
        let mounts = json!([
            {"name": "all", "mountPath": "/var/run/all/"}, {"name": "all", "mountPath": "/one", "subPath": "labels"},
        ]);
        let spec = json!({
            "containers": [{"name": "c", "image": "i", "volumeMounts": mounts}],
            "volumes": [{"name": "all", "projected": {"sources": sources}}],
        });
        let environment = start(spec, &[(SourceKind::ConfigMap, "n/ca", &[("ca.crt", "pem"), ("x", "y")])]).unwrap();
        assert_eq!(environment.read_file("/var/run/all/certs/ca.crt").as_deref(), Some("pem"));
        assert_eq!(environment.read_file("/one").as_deref(), Some("app=\"web\"\ntier=\"a\""));
        assert!(matches!(
            environment.file("/var/run/all/token"),
            Some(FileContent::Token(TokenWanted { expiration_seconds: 3607, .. }))
        ));
        assert_eq!(environment.directory("/var/run/all").unwrap(), ["certs", "labels", "token"]);
        assert_eq!(environment.directory("/var/run/all/certs").unwrap(), ["ca.crt"]);
        assert_eq!((environment.read_file("/etc/passwd"), environment.directory("/etc")), (None, None));
    }
}
