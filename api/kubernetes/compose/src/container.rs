//! The pod of a service and its container.

use std::path::Path;

use kelson_objects::core::{Container, EnvVar, PodSpec, PodTemplateSpec};
use kelson_objects::meta::ObjectMeta;
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::dotenv::{Variables, interpolate_env_file, raw_env_file};
use crate::error::{ComposeError, Result};
use crate::field::{Field, split_pair, texts};
use crate::names::{SERVICE_LABEL, STACK_LABEL, dns_label};
use crate::ports::{Port, add_ports};
use crate::schema::{Device, EnvFile, Resource, Resources, Service};

/// The period of `cpu_quota`, in microseconds.
const DEFAULT_CPU_PERIOD: u64 = 100_000;

/// Templates of Swarm whose value a pod knows, too.
const TEMPLATES: &[(&str, &str)] = &[
    ("{{.Node.Hostname}}", "spec.nodeName"),
    ("{{.Node.ID}}", "spec.nodeName"),
    ("{{.Task.Name}}", "metadata.name"),
    ("{{.Task.ID}}", "metadata.uid"),
];

/// A word as Kubernetes hands it on: `$(NAME)` would be a variable, and `$$` one dollar.
fn literal(word: &str) -> String {
    if word.contains("$$") { word.replace('$', "$$") } else { word.replace("$(", "$$(") }
}

impl Converter<'_> {
    /// The template of the pods, and ConfigMaps for files that it mounts.
    pub fn pod(&self, name: &str, service: &Service, ports: &[Port]) -> Result<(PodTemplateSpec, Vec<Json>)> {
        let image =
            service.image().present().ok_or_else(|| service.error("needs an image; build alone is not enough"))?;
        let mut container = Container::from(json!({"name": name, "image": image.text()?}));
        self.process(service, &mut container)?;
        self.environment(service, &mut container)?;
        add_ports(&mut container, ports);
        self.probes(&service.healthcheck(), &mut container)?;
        self.resources(service, &mut container)?;

        let mut pod = PodSpec::from(json!({"enableServiceLinks": false}));
        self.security(service, &mut container, &mut pod)?;
        let files = self.volumes(name, service, &mut container, &mut pod)?;
        self.host(service, &mut pod)?;
        pod.containers_mut().push(container);

        let mut metadata = ObjectMeta::from(json!({"labels": {STACK_LABEL: self.options.stack, SERVICE_LABEL: name}}));
        self.annotate(&service.labels(), &mut metadata)?;
        Ok((json!({"metadata": metadata, "spec": pod}).into(), files))
    }

    /// What the container runs, and when its image is pulled.
    fn process(&self, service: &Service, container: &mut Container) -> Result<()> {
        if let Some(entrypoint) = service.entrypoint().present() {
            *container.command_mut() = entrypoint.words()?.iter().map(|word| literal(word)).collect();
        }
        if let Some(command) = service.command().present() {
            *container.args_mut() = command.words()?.iter().map(|word| literal(word)).collect();
        }
        // An empty entrypoint removes that of the image, whereas an empty command of a container keeps it.
        if service.entrypoint().present().is_some() && container.command().is_empty() {
            let arguments = std::mem::replace(container.args_mut(), json!([]).into());
            *container.command_mut() = arguments;
        }
        if let Some(folder) = service.working_dir().present() {
            container.set_working_dir(folder.text()?);
        }
        container.set_tty(service.tty().is_on()?.then_some(true));
        container.set_stdin(service.stdin_open().is_on()?.then_some(true));

        let Some(policy) = service.pull_policy().present() else { return Ok(()) };
        match policy.text()? {
            "always" => container.set_image_pull_policy("Always"),
            "never" => container.set_image_pull_policy("Never"),
            "missing" | "if_not_present" => container.set_image_pull_policy("IfNotPresent"),
            other => self.note_at(&policy, format!("{other} has no equivalent")),
        }
        Ok(())
    }

    /// Adds Docker's labels as annotations: they hold values that labels of Kubernetes may not have.
    pub fn annotate(&self, labels: &Field, metadata: &mut ObjectMeta) -> Result<()> {
        for (key, value) in labels.pairs()? {
            let (prefix, name) = key.rsplit_once('/').unwrap_or(("", &key));
            let is_legal = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.');
            let is_edge = |letter: Option<char>| letter.is_some_and(|letter| letter.is_ascii_alphanumeric());
            let is_name = name.len() <= 63 && name.chars().all(is_legal);
            let is_prefix =
                prefix.is_empty() && !key.starts_with('/') || prefix == dns_label(prefix) && !prefix.is_empty();
            if !(is_name && is_prefix && is_edge(name.chars().next()) && is_edge(name.chars().next_back())) {
                self.note_at(labels, format!("{key} is left out: Kubernetes does not allow it as a name"));
                continue;
            }
            metadata.annotations_mut().insert(key, value.unwrap_or_default());
        }
        Ok(())
    }

    /// `env_file` first; `environment` wins.
    pub fn variables(&self, service: &Service) -> Result<Variables> {
        let own = service.environment().pairs()?;
        let mut pairs = Variables::new();
        for file in service.env_file().items_or_one()?.into_iter().map(EnvFile) {
            let path = file.path().or(file.0.clone());
            let name = path.text()?;
            let content = match (self.options.read)(Path::new(name)) {
                Err(_) if file.required().present().is_some_and(|required| required.is_on() == Ok(false)) => continue,
                read => read.map_err(|error| path.error(format!("{name}: {error}")))?,
            };
            let text = kelson_common::text::decode(&content).map_err(|why| path.error(format!("{name}: {why}")))?;
            let lookup = |name: &str| {
                let known = || pairs.iter().chain(&own).rfind(|(known, _)| known == name)?.1.clone();
                (self.options.environment)(name).or_else(known)
            };
            let mut unset = Vec::new();
            let read = match file.format().text_or("")? {
                "" => interpolate_env_file(&text, &lookup, &mut unset),
                "raw" => Ok(raw_env_file(&text)),
                other => return Err(file.error(format!("unknown format {other:?}; use raw or leave it out"))),
            };
            pairs.extend(read.map_err(|error| path.error(format!("{name}: {error}")))?);
            self.note_unset(&unset);
        }
        // A bare name also hides the value in a file.
        pairs.retain(|(name, _)| !own.iter().any(|(known, value)| known == name && value.is_none()));
        pairs.extend(own);
        Ok(pairs)
    }

    fn environment(&self, service: &Service, container: &mut Container) -> Result<()> {
        for (name, value) in self.variables(service)? {
            // A bare name takes the value of the caller, and is left out if there is none.
            let Some(value) = value.or_else(|| (self.options.environment)(&name)) else { continue };
            let value = self.with_valid_host(service, &name, value);
            let template = TEMPLATES.iter().find(|(template, _)| *template == value);
            let variable = EnvVar::from(match template {
                Some((_, field)) => json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": field}}}),
                None => json!({"name": name, "value": literal(&value)}),
            });
            if template.is_none() && value.contains("{{.") {
                self.note_at(service, format!("the template in {name} is not filled in"));
            }
            let known = container.env_mut().iter_mut().find(|known| known.name() == name);
            match known {
                Some(known) => *known = variable,
                None => container.env_mut().push(variable),
            }
        }
        Ok(())
    }

    /// `deploy.resources`, and the older keys of the service itself.
    fn resources(&self, service: &Service, container: &mut Container) -> Result<()> {
        let resources = service.deploy().resources();
        resources.check_keys(Resources::KEYS)?;
        if let Some(quota @ 1..) = service.cpu_quota().optional_number::<i32>()? {
            let period = service.cpu_period().optional_number::<u64>()?.filter(|period| *period > 0);
            let millis = (u64::from(quota.unsigned_abs()) * 1000).div_ceil(period.unwrap_or(DEFAULT_CPU_PERIOD));
            container.resources_mut().limits_mut().insert("cpu", format!("{millis}m"));
        }
        let limits = resources.limits();
        limits.check_keys(Resource::KEYS)?;
        for (name, amount) in amounts(&limits.cpus().or(service.cpus()), &limits.memory().or(service.mem_limit()))? {
            container.resources_mut().limits_mut().insert(name, amount);
        }
        self.devices(&limits, container)?;

        let reserved = resources.reservations();
        reserved.check_keys(Resource::KEYS)?;
        for (name, amount) in amounts(&reserved.cpus(), &reserved.memory().or(service.mem_reservation()))? {
            container.resources_mut().requests_mut().insert(name, amount);
        }
        self.devices(&reserved, container)
    }

    fn devices(&self, resource: &Resource, container: &mut Container) -> Result<()> {
        self.note_ignored(resource, &["pids", "generic_resources"]);
        for device in resource.devices().items()?.into_iter().map(Device) {
            let count = device.count().text_or("1")?;
            if device.driver().text_or("nvidia") != Ok("nvidia") {
                self.note_at(&device, "only nvidia devices have an equivalent");
                continue;
            }
            if count == "all" {
                self.note_at(&device, "all GPUs of a node cannot be asked for; the service gets one");
            }
            container.resources_mut().limits_mut().insert("nvidia.com/gpu", if count == "all" { "1" } else { count });
        }
        Ok(())
    }

    fn security(&self, service: &Service, container: &mut Container, pod: &mut PodSpec) -> Result<()> {
        self.confine(service, container, pod)?;
        if service.read_only().is_on()? {
            container.security_context_mut().set_read_only_root_filesystem(true);
        }
        if service.privileged().is_on()? {
            container.security_context_mut().set_privileged(true);
        }

        let capabilities = |list: Field| {
            let names: Vec<String> = texts(&list.items()?)?.iter().map(|name| name.to_ascii_uppercase()).collect();
            Ok::<_, ComposeError>(names.iter().map(|name| name.trim_start_matches("CAP_")).collect::<Json>().into())
        };
        if let Some(added) = service.cap_add().present() {
            *container.security_context_mut().capabilities_mut().add_mut() = capabilities(added)?;
        }
        if let Some(dropped) = service.cap_drop().present() {
            *container.security_context_mut().capabilities_mut().drop_mut() = capabilities(dropped)?;
        }

        if let Some(sysctls) = service.sysctls().present() {
            self.note_at(&sysctls, "nodes reject pods with an unsafe sysctl that is not in their allowedUnsafeSysctls");
            let pairs = sysctls.pairs()?.into_iter();
            let sysctls = pairs.map(|(name, value)| json!({"name": name, "value": value.unwrap_or_default()}));
            *pod.security_context_mut().sysctls_mut() = sysctls.collect();
        }
        if let Some(groups) = service.group_add().present() {
            let ids: Vec<Option<u32>> = groups.items()?.iter().map(|group| group.number().ok()).collect();
            if ids.contains(&None) {
                self.note_at(&groups, "Kubernetes takes groups by their numbers");
            }
            *pod.security_context_mut().supplemental_groups_mut() = ids.into_iter().flatten().collect();
        }
        Ok(())
    }

    /// Names, addresses and namespaces of the pod.
    fn host(&self, service: &Service, pod: &mut PodSpec) -> Result<()> {
        if let Some(hostname) = service.hostname().present() {
            let text = hostname.text()?;
            if text == dns_label(text) {
                pod.set_hostname(text);
            } else {
                self.note_at(&hostname, format!("{text:?} is not a valid pod name; the pod's own name is used"));
            }
        }

        // A service without a network gets a policy.
        if service.network_mode().text() != Ok("none") {
            pod.set_host_network(self.is_host(&service.network_mode())?.then_some(true));
        }
        if pod.host_network() {
            pod.set_dns_policy("ClusterFirstWithHostNet");
        }
        pod.set_host_pid(self.is_host(&service.pid())?.then_some(true));
        pod.set_host_ipc(self.is_host(&service.ipc())?.then_some(true));

        let hosts = service.extra_hosts();
        let pair = |text: &String| {
            text.split_once(['=', ':']).map_or_else(|| split_pair(text), |(a, b)| (a.into(), Some(b.into())))
        };
        let pairs =
            if hosts.has_entries() { hosts.pairs()? } else { texts(&hosts.items()?)?.iter().map(pair).collect() };
        for (host, address) in pairs {
            let address = address.unwrap_or_default().trim_matches(['[', ']', ' ']).to_owned();
            if address.parse::<std::net::IpAddr>().is_err() {
                self.note_at(&hosts, format!("{host} is left out: {address:?} is not an address"));
                continue;
            }
            pod.host_aliases_mut().push(json!({"ip": address, "hostnames": [host]}));
        }

        if let Some(servers) = service.dns().present() {
            *pod.dns_config_mut().nameservers_mut() = texts(&servers.items_or_one()?)?.into_iter().collect();
        }
        if let Some(domains) = service.dns_search().present() {
            *pod.dns_config_mut().searches_mut() = texts(&domains.items_or_one()?)?.into_iter().collect();
        }
        if let Some(period) = service.stop_grace_period().present() {
            pod.set_termination_grace_period_seconds(period.seconds()?);
        }
        Ok(())
    }

    /// Whether the mode of a namespace is that of the node.
    fn is_host(&self, mode: &Field) -> Result<bool> {
        let text = mode.text_or("default")?;
        if !["host", "bridge", "default", "private", "shareable"].contains(&text) {
            self.note_at(mode, format!("{text:?} has no equivalent"));
        }
        Ok(text == "host")
    }
}

/// The quantities of a container's limits or requests, by the name of the resource.
fn amounts(cpus: &Field, memory: &Field) -> Result<Vec<(&'static str, String)>> {
    let mut amounts = Vec::new();
    if let Some(count) = cpus.optional_number::<f64>()? {
        if !(0.0..1e6).contains(&count) {
            return Err(cpus.error(format!("{count} is not a number of CPUs")));
        }
        amounts.push(("cpu", format!("{}m", (count * 1000.0).round())));
    }
    if let Some(memory) = memory.present() {
        amounts.push(("memory", quantity(memory.bytes()?)));
    }
    Ok(amounts)
}

/// `256Mi` where that is exact, else bytes.
pub fn quantity(bytes: u64) -> String {
    for (shift, unit) in [(30, "Gi"), (20, "Mi"), (10, "Ki")] {
        if bytes > 0 && bytes.is_multiple_of(1 << shift) {
            return format!("{}{unit}", bytes >> shift);
        }
    }
    bytes.to_string()
}
