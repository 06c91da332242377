//! Services of a running Swarm, as `docker service inspect` prints them, written as Compose files.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};

/// Label that `docker stack deploy` gives to a stack's services.
const STACK: &str = "com.docker.stack.namespace";

/// Stacks by name, each as a Compose file in JSON. Services without a stack go to `default`.
///
/// # Errors
/// If the text is no output of `docker service inspect`.
pub fn stacks(inspected: &[u8], default: &str) -> Result<BTreeMap<String, Json>, String> {
    let text = kelson_common::text::decode(inspected).map_err(|error| error.to_string())?;
    let services: Vec<Json> = serde_json::from_str(&text)
        .map_err(|error| format!("this is no output of `docker service inspect`: {error}"))?;
    let mut stacks: BTreeMap<String, Json> = BTreeMap::new();
    for service in &services {
        let spec = &service["Spec"];
        let full = spec["Name"].as_str().ok_or("a service has no Spec.Name: is this `docker service inspect`?")?;
        let stack = spec["Labels"][STACK].as_str().unwrap_or(default);
        let name = full.strip_prefix(&format!("{stack}_")).unwrap_or(full);
        let file = stacks.entry(stack.into()).or_insert_with(|| json!({"services": {}}));
        let converted = convert(spec, stack, file);
        file["services"][name] = escaped(converted);
    }
    Ok(stacks)
}

/// A dollar in a running service is a dollar.
fn escaped(json: Json) -> Json {
    match json {
        Json::String(text) => text.replace('$', "$$").into(),
        Json::Array(items) => items.into_iter().map(escaped).collect(),
        Json::Object(fields) => {
            fields.into_iter().map(|(key, value)| (key, escaped(value))).collect::<Map<_, _>>().into()
        }
        other => other,
    }
}

/// Nanoseconds, as Docker counts them.
fn duration(json: &Json) -> Option<Json> {
    json.as_u64().filter(|nanos| *nanos > 0).map(|nanos| format!("{}ms", nanos / 1_000_000).into())
}

/// The confinement of a container, as `security_opt`.
fn security_options(privileges: &Json) -> Vec<&'static str> {
    let is_set = |key: &&str| privileges["SELinuxContext"][*key].as_str().is_some_and(|text| !text.is_empty());
    let options = [
        (privileges["NoNewPrivileges"] == true, "no-new-privileges"),
        (privileges["Seccomp"]["Mode"] == "custom", "seccomp=custom"),
        (["User", "Role", "Type", "Level"].iter().any(is_set), "label=custom"),
    ];
    options.into_iter().filter_map(|(is_on, option)| is_on.then_some(option)).collect()
}

/// One service. Volumes, configs and secrets that it uses are declared in `file`.
fn convert(spec: &Json, stack: &str, file: &mut Json) -> Json {
    let task = &spec["TaskTemplate"];
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    let mut service = json!({});
    // An image is pinned by its digest: `nginx:1.27@sha256:...`.
    let image = container["Image"].as_str().unwrap_or_default();
    service["image"] = image.split('@').next().into();
    for (from, to) in [
        ("Command", "entrypoint"),
        ("Args", "command"),
        ("Env", "environment"),
        ("Dir", "working_dir"),
        ("User", "user"),
        ("Hostname", "hostname"),
        ("Groups", "group_add"),
        ("ReadOnly", "read_only"),
        ("TTY", "tty"),
        ("OpenStdin", "stdin_open"),
        ("CapabilityAdd", "cap_add"),
        ("CapabilityDrop", "cap_drop"),
        ("Labels", "labels"),
        ("Sysctls", "sysctls"),
    ] {
        if !container[from].is_null() {
            service[to] = container[from].clone();
        }
    }
    if let Some(labels) = service["labels"].as_object_mut() {
        labels.retain(|key, _| !key.starts_with("com.docker.stack."));
    }
    let options = security_options(&container["Privileges"]);
    if !options.is_empty() {
        service["security_opt"] = options.into();
    }
    // Networks are known by their ids only, which is enough to keep services apart.
    let networks = task["Networks"].as_array().into_iter().flatten().filter_map(|network| network["Target"].as_str());
    for id in networks {
        file["networks"][id] = json!({});
        service["networks"][id] = json!({});
    }
    if let Some(period) = duration(&container["StopGracePeriod"]) {
        service["stop_grace_period"] = period;
    }
    if let Some(test) = container["Healthcheck"]["Test"].as_array().filter(|test| !test.is_empty()) {
        let mut check = json!({"test": test});
        for (from, to) in [("Interval", "interval"), ("Timeout", "timeout"), ("StartPeriod", "start_period")] {
            check[to] = duration(&container["Healthcheck"][from]).unwrap_or_default();
        }
        check["retries"] = container["Healthcheck"]["Retries"].as_u64().filter(|count| *count > 0).into();
        service["healthcheck"] = check;
    }
    service["volumes"] = mounts(&container["Mounts"], stack, file);
    for (kind, list, id) in [("configs", "Configs", "ConfigName"), ("secrets", "Secrets", "SecretName")] {
        let used = container[list].as_array().map(Vec::as_slice).unwrap_or_default();
        let mounted = used.iter().map(|one| {
            let name = one[id].as_str().unwrap_or_default();
            // The content of secrets cannot be read back; the objects have to exist.
            file[kind][name] = json!({"external": true});
            json!({"source": name, "target": one["File"]["Name"]})
        });
        let mounted: Vec<Json> = mounted.collect();
        service[kind] = mounted.into();
    }
    let ports = spec["EndpointSpec"]["Ports"].as_array().map(Vec::as_slice).unwrap_or_default();
    let port = |port: &Json| {
        json!({
            "target": port["TargetPort"], "published": port["PublishedPort"], "protocol": port["Protocol"],
            "mode": port["PublishMode"],
        })
    };
    service["ports"] = ports.iter().map(port).collect();
    service["deploy"] = deploy(spec, task);
    service
}

fn mounts(mounts: &Json, stack: &str, file: &mut Json) -> Json {
    let mounts = mounts.as_array().map(Vec::as_slice).unwrap_or_default();
    let mount = |mount: &Json| {
        let kind = mount["Type"].as_str().unwrap_or("volume");
        let mut source = mount["Source"].as_str().unwrap_or_default();
        if kind == "volume" && !source.is_empty() {
            source = source.strip_prefix(&format!("{stack}_")).unwrap_or(source);
            file["volumes"][source] = json!({});
        }
        let source = if source.is_empty() { Json::Null } else { source.into() };
        json!({"type": kind, "source": source, "target": mount["Target"], "read_only": mount["ReadOnly"]})
    };
    mounts.iter().map(mount).collect()
}

fn deploy(spec: &Json, task: &Json) -> Json {
    let mut deploy = json!({"labels": {}});
    for (key, value) in spec["Labels"].as_object().into_iter().flatten() {
        if !key.starts_with("com.docker.stack.") {
            deploy["labels"][key] = value.clone();
        }
    }
    let modes = spec["Mode"].as_object();
    match modes.and_then(|mode| mode.iter().next()) {
        Some((mode, _)) if mode == "Global" => deploy["mode"] = "global".into(),
        Some((mode, _)) if mode == "GlobalJob" => deploy["mode"] = "global-job".into(),
        Some((mode, details)) if mode == "ReplicatedJob" => {
            (deploy["mode"], deploy["replicas"]) = ("replicated-job".into(), details["TotalCompletions"].clone());
        }
        Some((_, details)) => deploy["replicas"] = details["Replicas"].clone(),
        None => {}
    }
    for (from, to) in [("Limits", "limits"), ("Reservations", "reservations")] {
        let resources = &task["Resources"][from];
        if let Some(cpus) = resources["NanoCPUs"].as_f64().filter(|cpus| *cpus > 0.0) {
            deploy["resources"][to]["cpus"] = (cpus / 1e9).to_string().into();
        }
        if let Some(memory) = resources["MemoryBytes"].as_u64().filter(|memory| *memory > 0) {
            deploy["resources"][to]["memory"] = memory.to_string().into();
        }
    }
    let placement = &task["Placement"];
    if placement["Constraints"].is_array() {
        deploy["placement"]["constraints"] = placement["Constraints"].clone();
    }
    if let Some(most) = placement["MaxReplicas"].as_u64().filter(|most| *most > 0) {
        deploy["placement"]["max_replicas_per_node"] = most.into();
    }
    let restart = &task["RestartPolicy"];
    if restart["Condition"].is_string() {
        deploy["restart_policy"] = json!({"condition": restart["Condition"], "max_attempts": restart["MaxAttempts"]});
    }
    let update = &spec["UpdateConfig"];
    if update.is_object() {
        deploy["update_config"] = json!({"parallelism": update["Parallelism"], "order": update["Order"]});
        deploy["update_config"]["delay"] = duration(&update["Delay"]).unwrap_or_default();
    }
    deploy
}
