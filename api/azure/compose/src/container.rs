//! The pod of a service and its container.

use std::path::Path;

use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::ComposeError;
use crate::field::{Field, split_pair};
use crate::names::{SERVICE_LABEL, STACK_LABEL, dns_label};
use crate::ports::{Port, container_ports};

/// Templates of Swarm whose value a pod knows, too.
const TEMPLATES: &[(&str, &str)] = &[
    ("{{.Node.Hostname}}", "spec.nodeName"),
    ("{{.Node.ID}}", "spec.nodeName"),
    ("{{.Task.Name}}", "metadata.name"),
    ("{{.Task.ID}}", "metadata.uid"),
];

/// A word as Kubernetes hands it on: `$(NAME)` would be a variable.
pub fn literal(word: &str) -> String {
    word.replace("$(", "$$(")
}

impl Converter<'_> {
    /// The template of the pods, and ConfigMaps for files that it mounts.
    pub fn pod(&self, name: &str, service: &Field, ports: &[Port]) -> Result<(Json, Vec<Json>), ComposeError> {
        let image = service.get("image").ok_or_else(|| service.error("needs an image; build alone is not enough"))?;
        let mut container = json!({"name": name, "image": image.text()?});
        for (key, target) in [("entrypoint", "command"), ("command", "args")] {
            if let Some(field) = service.get(key) {
                let words: Vec<String> = field.words()?.iter().map(|word| literal(word)).collect();
                container[target] = words.into();
            }
        }
        if let Some(folder) = service.get("working_dir") {
            container["workingDir"] = folder.text()?.into();
        }
        for (key, target) in [("tty", "tty"), ("stdin_open", "stdin")] {
            if service.is_on(key)? {
                container[target] = true.into();
            }
        }
        if let Some(policy) = service.get("pull_policy") {
            match policy.text()? {
                "always" => container["imagePullPolicy"] = "Always".into(),
                "never" => container["imagePullPolicy"] = "Never".into(),
                "missing" | "if_not_present" => container["imagePullPolicy"] = "IfNotPresent".into(),
                other => self.note_at(&policy, format!("{other} has no equivalent")),
            }
        }
        let environment = self.environment(service)?;
        if !environment.is_empty() {
            container["env"] = environment.into();
        }
        if !ports.is_empty() {
            container["ports"] = container_ports(ports).into();
        }
        self.probes(service, &mut container)?;
        self.resources(service, &mut container)?;
        let mut pod = json!({"enableServiceLinks": false});
        self.security(service, &mut container, &mut pod)?;
        let (volumes, mounts, files) = self.volumes(name, service)?;
        if !volumes.is_empty() {
            pod["volumes"] = volumes.into();
            container["volumeMounts"] = mounts.into();
        }
        self.host(service, &mut pod)?;
        pod["containers"] = json!([container]);
        let mut metadata = json!({"labels": {STACK_LABEL: self.options.stack, SERVICE_LABEL: name}});
        if let Some(annotations) = self.annotations(service.get("labels"))? {
            metadata["annotations"] = annotations;
        }
        Ok((json!({"metadata": metadata, "spec": pod}), files))
    }

    /// Docker's labels hold values that labels of Kubernetes may not have.
    pub fn annotations(&self, labels: Option<Field>) -> Result<Option<Json>, ComposeError> {
        let Some(labels) = labels else { return Ok(None) };
        let mut annotations = serde_json::Map::new();
        for (key, value) in labels.pairs()? {
            let (prefix, name) = key.rsplit_once('/').unwrap_or(("", &key));
            let is_legal = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.');
            let is_edge = |letter: Option<char>| letter.is_some_and(|letter| letter.is_ascii_alphanumeric());
            let is_name = name.len() <= 63 && name.chars().all(is_legal);
            let is_prefix =
                prefix.is_empty() && !key.starts_with('/') || prefix == dns_label(prefix) && !prefix.is_empty();
            if !(is_name && is_prefix && is_edge(name.chars().next()) && is_edge(name.chars().next_back())) {
                self.note_at(&labels, format!("{key} is left out: Kubernetes does not allow it as a name"));
                continue;
            }
            annotations.insert(key, value.unwrap_or_default().into());
        }
        Ok((!annotations.is_empty()).then_some(annotations.into()))
    }

    /// `env_file` first; `environment` wins.
    fn environment(&self, service: &Field) -> Result<Vec<Json>, ComposeError> {
        let mut pairs: Vec<(String, Option<String>)> = Vec::new();
        for file in service.get("env_file").map_or(Ok(Vec::new()), |file| file.items_or_one())? {
            let path = file.get("path").unwrap_or_else(|| file.clone());
            let name = path.text()?;
            let content = match (self.options.read)(Path::new(name)) {
                Err(_) if matches!(file.get("required").map(|required| required.flag()), Some(Ok(false))) => continue,
                read => read.map_err(|error| path.error(format!("{name}: {error}")))?,
            };
            let text = kelson_common::text::decode(&content).map_err(|why| path.error(format!("{name}: {why}")))?;
            pairs.extend(env_file(&text));
        }
        if let Some(environment) = service.get("environment") {
            pairs.extend(environment.pairs()?);
        }
        let mut variables: Vec<Json> = Vec::new();
        for (name, value) in pairs {
            // A bare name takes the value of the caller, and is left out if there is none.
            let Some(value) = value.or_else(|| (self.options.environment)(&name)) else { continue };
            let template = TEMPLATES.iter().find(|(template, _)| *template == value);
            let variable = match template {
                Some((_, field)) => json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": field}}}),
                None => json!({"name": name, "value": literal(&value)}),
            };
            if template.is_none() && value.contains("{{.") {
                self.note_at(service, format!("the template in {name} is not filled in"));
            }
            match variables.iter_mut().find(|known| known["name"] == *name) {
                Some(known) => *known = variable,
                None => variables.push(variable),
            }
        }
        Ok(variables)
    }

    /// `deploy.resources`, and the older keys of the service itself.
    fn resources(&self, service: &Field, container: &mut Json) -> Result<(), ComposeError> {
        let resources = service.get("deploy").and_then(|deploy| deploy.get("resources"));
        for (part, target, old) in
            [("limits", "limits", ["cpus", "mem_limit"]), ("reservations", "requests", ["", "mem_reservation"])]
        {
            let part = resources.as_ref().and_then(|resources| resources.get(part));
            if let Some(part) = &part {
                part.check_keys(&["cpus", "memory", "pids", "devices", "generic_resources"])?;
            }
            let find = |key: &str, old: &str| part.as_ref().and_then(|part| part.get(key)).or_else(|| service.get(old));
            if let Some(cpus) = find("cpus", old[0]) {
                let count: f64 = cpus.number()?;
                if !(0.0..1e6).contains(&count) {
                    return Err(cpus.error(format!("{count} is no number of CPUs")));
                }
                container["resources"][target]["cpu"] = format!("{}m", (count * 1000.0).round()).into();
            }
            if let Some(memory) = find("memory", old[1]) {
                container["resources"][target]["memory"] = quantity(memory.bytes()?).into();
            }
            let devices = part.as_ref().and_then(|part| part.get("devices"));
            for device in devices.map_or(Ok(Vec::new()), |devices| devices.items())? {
                let count = device.get("count").map_or(Ok("1"), |count| count.text())?;
                let is_gpu = device.get("driver").is_none_or(|driver| driver.text() == Ok("nvidia"));
                if !is_gpu {
                    self.note_at(&device, "only nvidia devices have an equivalent");
                    continue;
                }
                if count == "all" {
                    self.note_at(&device, "all GPUs of a node cannot be asked for; the service gets one");
                }
                container["resources"]["limits"]["nvidia.com/gpu"] = if count == "all" { "1" } else { count }.into();
            }
        }
        Ok(())
    }

    fn security(&self, service: &Field, container: &mut Json, pod: &mut Json) -> Result<(), ComposeError> {
        self.confine(service, container)?;
        for (key, target) in [("read_only", "readOnlyRootFilesystem"), ("privileged", "privileged")] {
            if service.is_on(key)? {
                container["securityContext"][target] = true.into();
            }
        }
        for (key, target) in [("cap_add", "add"), ("cap_drop", "drop")] {
            if let Some(list) = service.get(key) {
                let names =
                    list.items()?.into_iter().map(|item| Ok(item.text()?.trim_start_matches("CAP_").to_owned()));
                container["securityContext"]["capabilities"][target] = names.collect::<Result<Vec<_>, _>>()?.into();
            }
        }
        if let Some(sysctls) = service.get("sysctls") {
            let pairs = sysctls.pairs()?.into_iter();
            let list: Vec<Json> =
                pairs.map(|(name, value)| json!({"name": name, "value": value.unwrap_or_default()})).collect();
            pod["securityContext"]["sysctls"] = list.into();
        }
        if let Some(groups) = service.get("group_add") {
            let mut ids = Vec::new();
            let mut names = Vec::new();
            for group in groups.items()? {
                group.number::<u32>().map_or_else(|_| names.push(group.path.clone()), |id| ids.push(id));
            }
            if !names.is_empty() {
                self.note_at(&groups, "Kubernetes takes groups by their numbers");
            }
            pod["securityContext"]["supplementalGroups"] = ids.into();
        }
        Ok(())
    }

    /// Names, addresses and namespaces of the pod.
    fn host(&self, service: &Field, pod: &mut Json) -> Result<(), ComposeError> {
        if let Some(hostname) = service.get("hostname") {
            let text = hostname.text()?;
            if text == dns_label(text) {
                pod["hostname"] = text.into();
            } else {
                self.note_at(&hostname, format!("{text:?} is no name for a pod; the pod's own name is used"));
            }
        }
        for (key, value, target) in
            [("network_mode", "host", "hostNetwork"), ("pid", "host", "hostPID"), ("ipc", "host", "hostIPC")]
        {
            if let Some(field) = service.get(key) {
                match field.text()? {
                    text if text == value => pod[target] = true.into(),
                    "bridge" | "default" | "private" | "shareable" => {}
                    "none" if key == "network_mode" => {}
                    text => self.note_at(&field, format!("{text:?} has no equivalent")),
                }
            }
        }
        let mut aliases: Vec<Json> = Vec::new();
        if let Some(hosts) = service.get("extra_hosts") {
            let is_list = hosts.node.entries().is_empty();
            let pairs = if is_list {
                let pair = |text: &str| {
                    text.split_once(':').map_or_else(|| split_pair(text), |(a, b)| (a.into(), Some(b.into())))
                };
                hosts.items()?.iter().map(|item| item.text().map(pair)).collect::<Result<Vec<_>, _>>()?
            } else {
                hosts.pairs()?
            };
            for (host, address) in pairs {
                let address = address.unwrap_or_default().trim_matches(['[', ']', ' ']).to_owned();
                if address.parse::<std::net::IpAddr>().is_err() {
                    self.note_at(&hosts, format!("{host} is left out: {address:?} is no address"));
                    continue;
                }
                aliases.push(json!({"ip": address, "hostnames": [host]}));
            }
        }
        if !aliases.is_empty() {
            pod["hostAliases"] = aliases.into();
        }
        for (key, target) in [("dns", "nameservers"), ("dns_search", "searches")] {
            if let Some(field) = service.get(key) {
                let items = field.items_or_one()?.into_iter().map(|item| item.text().map(str::to_owned));
                pod["dnsConfig"][target] = items.collect::<Result<Vec<_>, _>>()?.into();
            }
        }
        if let Some(period) = service.get("stop_grace_period") {
            pod["terminationGracePeriodSeconds"] = period.seconds()?.into();
        }
        Ok(())
    }
}

/// Lines of an environment file: comments, `export`, and quotes around a value.
pub fn env_file(text: &str) -> Vec<(String, Option<String>)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let pair = |line: &str| {
        let (name, value) = split_pair(line.strip_prefix("export ").unwrap_or(line));
        let value = value.map(|value| {
            let value = value.trim();
            let quoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.split_once(quote));
            // A comment begins behind a space.
            quoted
                .map_or_else(|| value.split(" #").next().unwrap_or_default().trim_end(), |(inside, _)| inside)
                .to_owned()
        });
        (name.trim().to_owned(), value)
    };
    lines.map(pair).collect()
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
