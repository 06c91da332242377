//! Services of a running Swarm, as `docker service inspect` prints them, written as Compose files.

use std::collections::BTreeMap;

use kelson_objects::{Map, Object, json_object};
use serde_json::{Value as Json, json};

use crate::sections::sections;

/// Label that `docker stack deploy` gives to a stack's services.
const STACK: &str = "com.docker.stack.namespace";

/// A value of Docker's API; null if it is absent.
type Member<'n> = &'n Json;

fn member<'n>(parent: Member<'n>, key: &str) -> Member<'n> {
    &parent[key]
}

sections! {
    Member, member;

    Service { spec = "Spec": ServiceSpec }
    ServiceSpec {
        name = "Name", labels = "Labels", mode = "Mode", task_template = "TaskTemplate": TaskSpec,
        endpoint_spec = "EndpointSpec": EndpointSpec, update_config = "UpdateConfig": UpdateConfig,
    }
    ModeDetails { replicas = "Replicas", total_completions = "TotalCompletions" }
    EndpointSpec { ports = "Ports" }
    PortConfig { target = "TargetPort", published = "PublishedPort", protocol = "Protocol", mode = "PublishMode" }
    UpdateConfig { parallelism = "Parallelism", order = "Order", delay = "Delay" }

    TaskSpec {
        container_spec = "ContainerSpec": ContainerSpec, networks = "Networks", resources = "Resources": Resources,
        placement = "Placement": Placement, restart_policy = "RestartPolicy": RestartPolicy,
    }
    NetworkAttachment { target = "Target" }
    Resources { limits = "Limits": Amounts, reservations = "Reservations": Amounts }
    Amounts { nano_cpus = "NanoCPUs", memory_bytes = "MemoryBytes" }
    Placement { constraints = "Constraints", max_replicas = "MaxReplicas" }
    RestartPolicy { condition = "Condition", max_attempts = "MaxAttempts" }

    ContainerSpec {
        image = "Image", command = "Command", args = "Args", env = "Env", dir = "Dir", user = "User",
        hostname = "Hostname", groups = "Groups", read_only = "ReadOnly", tty = "TTY", open_stdin = "OpenStdin",
        capability_add = "CapabilityAdd", capability_drop = "CapabilityDrop", labels = "Labels", sysctls = "Sysctls",
        stop_grace_period = "StopGracePeriod", mounts = "Mounts", configs = "Configs", secrets = "Secrets",
        privileges = "Privileges": Privileges, healthcheck = "Healthcheck": HealthConfig,
    }
    Privileges { no_new = "NoNewPrivileges", seccomp = "Seccomp": Seccomp, se_linux = "SELinuxContext": SeLinux }
    Seccomp { mode = "Mode" }
    SeLinux { user = "User", role = "Role", kind = "Type", level = "Level" }
    HealthConfig {
        test = "Test", interval = "Interval", timeout = "Timeout", start_period = "StartPeriod", retries = "Retries",
    }
    Mount {
        kind = "Type", source = "Source", target = "Target", read_only = "ReadOnly",
        volume = "VolumeOptions": VolumeOptions, tmpfs = "TmpfsOptions": TmpfsOptions,
    }
    VolumeOptions { subpath = "Subpath" }
    TmpfsOptions { size = "SizeBytes" }
    FileReference { config_name = "ConfigName", secret_name = "SecretName", file = "File": FileTarget }
    FileTarget { name = "Name", mode = "Mode", uid = "UID", gid = "GID" }
}

/// The Compose file of a stack.
#[json_object]
struct StackFile {
    services: Map<Json>,
    networks: Map<Json>,
    volumes: Map<Json>,
    configs: Map<Json>,
    secrets: Map<Json>,
}

/// Stacks by name, each as a Compose file in JSON. Services without a stack go to `default`.
///
/// # Errors
/// If the text is no output of `docker service inspect`.
pub fn stacks(inspected: &[u8], default: &str) -> Result<BTreeMap<String, Json>, String> {
    let text = kelson_common::text::decode(inspected).map_err(|error| error.to_string())?;
    let services: Vec<Json> = serde_json::from_str(&text)
        .map_err(|error| format!("this is not the output of `docker service inspect`: {error}"))?;

    let mut stacks: BTreeMap<String, Json> = BTreeMap::new();
    for service in &services {
        let spec = Service(service).spec();
        let full = spec.name().as_str().ok_or("a service has no Spec.Name: is this `docker service inspect`?")?;
        let stack = spec.labels()[STACK].as_str().unwrap_or(default);
        let name = full.strip_prefix(&format!("{stack}_")).unwrap_or(full);
        let file = StackFile::of_mut(stacks.entry(stack.into()).or_default());
        let converted = convert(&spec, stack, file);
        file.services_mut().insert(name, escaped(converted));
    }
    Ok(stacks)
}

/// A dollar in a running service is a dollar.
fn escaped(json: Json) -> Json {
    match json {
        Json::String(text) => text.replace('$', "$$").into(),
        Json::Array(items) => items.into_iter().map(escaped).collect(),
        Json::Object(fields) => fields.into_iter().map(|(key, value)| (key, escaped(value))).collect(),
        other => other,
    }
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Adds the members of `optional` that are not null to `object`.
fn with_present(mut object: Json, optional: Json) -> Json {
    for (key, value) in optional.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        object[key] = value.clone();
    }
    object
}

/// The members that are not null. An object without any is null itself.
fn sparse(object: Json) -> Json {
    with_present(Json::Null, object)
}

/// Docker writes 0 for a number that is not set.
fn positive(number: &Json) -> Option<u64> {
    number.as_u64().filter(|number| *number > 0)
}

/// Nanoseconds, as Docker counts them.
fn duration(nanos: &Json) -> Option<String> {
    positive(nanos).map(|nanos| format!("{}ms", nanos / 1_000_000))
}

/// Labels without those of `docker stack deploy`.
fn own_labels(labels: &Json) -> Option<Json> {
    let own = labels.as_object()?.iter().filter(|(key, _)| !key.starts_with("com.docker.stack."));
    Some(own.map(|(key, value)| (key, value.clone())).collect())
}

/// The confinement of a container, as `security_opt`.
fn security_options(privileges: &Privileges) -> Vec<&'static str> {
    let context = privileges.se_linux();
    let label = [context.user(), context.role(), context.kind(), context.level()];
    let options = [
        (*privileges.no_new() == true, "no-new-privileges"),
        (privileges.seccomp().mode() == "custom", "seccomp=custom"),
        (label.iter().any(|part| part.as_str().is_some_and(|text| !text.is_empty())), "label=custom"),
    ];
    options.into_iter().filter_map(|(is_on, option)| is_on.then_some(option)).collect()
}

/// One service. Volumes, configs and secrets that it uses are declared in `file`.
fn convert(spec: &ServiceSpec, stack: &str, file: &mut StackFile) -> Json {
    let container = spec.task_template().container_spec();

    // Networks are known by their ids only, which is enough to keep services apart.
    let attachments = items(spec.task_template().networks()).iter().map(NetworkAttachment);
    let mut networks = Json::Null;
    for id in attachments.filter_map(|network| network.target().as_str()) {
        file.networks_mut().insert(id, json!({}));
        networks[id] = json!({});
    }

    // The content of secrets cannot be read back; the objects have to exist.
    let mut configs = Vec::new();
    for config in items(container.configs()).iter().map(FileReference) {
        let name = config.config_name().as_str().unwrap_or_default();
        file.configs_mut().insert(name, json!({"external": true}));
        configs.push(file_reference(name, &config.file()));
    }
    let mut secrets = Vec::new();
    for secret in items(container.secrets()).iter().map(FileReference) {
        let name = secret.secret_name().as_str().unwrap_or_default();
        file.secrets_mut().insert(name, json!({"external": true}));
        secrets.push(file_reference(name, &secret.file()));
    }

    let volumes: Json = items(container.mounts()).iter().map(|item| mount(&Mount(item), stack, file)).collect();
    let ports = items(spec.endpoint_spec().ports()).iter().map(PortConfig).map(|port| {
        json!({
            "target": port.target(), "published": port.published(), "protocol": port.protocol(), "mode": port.mode(),
        })
    });
    let service = json!({
        // An image is pinned by its digest: `nginx:1.27@sha256:...`.
        "image": container.image().as_str().unwrap_or_default().split('@').next(),
        "labels": own_labels(container.labels()).unwrap_or_else(|| container.labels().clone()),
        "volumes": volumes, "configs": configs, "secrets": secrets, "ports": ports.collect::<Json>(),
        "deploy": deploy(spec),
    });

    let options = Some(security_options(&container.privileges())).filter(|options| !options.is_empty());
    let optional = json!({
        "entrypoint": container.command(), "command": container.args(), "environment": container.env(),
        "working_dir": container.dir(), "user": container.user(), "hostname": container.hostname(),
        "group_add": container.groups(), "read_only": container.read_only(), "tty": container.tty(),
        "stdin_open": container.open_stdin(), "cap_add": container.capability_add(),
        "cap_drop": container.capability_drop(), "sysctls": container.sysctls(), "security_opt": options,
        "networks": networks, "stop_grace_period": duration(container.stop_grace_period()),
        "healthcheck": healthcheck(&container.healthcheck()),
    });
    with_present(service, optional)
}

fn file_reference(source: &str, file: &FileTarget) -> Json {
    let mode = positive(file.mode()).map(|mode| format!("0{mode:o}"));
    let id = |id: &Json| id.as_str()?.parse::<u32>().ok();
    let optional = json!({"mode": mode, "uid": id(file.uid()), "gid": id(file.gid())});
    with_present(json!({"source": source, "target": file.name()}), optional)
}

fn healthcheck(check: &HealthConfig) -> Option<Json> {
    let test = check.test().as_array().filter(|test| !test.is_empty())?;
    Some(json!({
        "test": test, "interval": duration(check.interval()), "timeout": duration(check.timeout()),
        "start_period": duration(check.start_period()), "retries": positive(check.retries()),
    }))
}

fn mount(mount: &Mount, stack: &str, file: &mut StackFile) -> Json {
    let kind = mount.kind().as_str().unwrap_or("volume");
    let mut source = mount.source().as_str().unwrap_or_default();
    if kind == "volume" && !source.is_empty() {
        source = source.strip_prefix(&format!("{stack}_")).unwrap_or(source);
        file.volumes_mut().insert(source, json!({}));
    }
    let source = Some(source).filter(|source| !source.is_empty());
    let options = json!({
        "volume": sparse(json!({"subpath": mount.volume().subpath()})),
        "tmpfs": sparse(json!({"size": positive(mount.tmpfs().size())})),
    });
    let mount = json!({"type": kind, "source": source, "target": mount.target(), "read_only": mount.read_only()});
    with_present(mount, options)
}

fn deploy(spec: &ServiceSpec) -> Json {
    let mode = match spec.mode().as_object().and_then(|modes| modes.iter().next()) {
        Some((mode, _)) if mode == "Global" => json!({"mode": "global"}),
        Some((mode, _)) if mode == "GlobalJob" => json!({"mode": "global-job"}),
        Some((mode, details)) if mode == "ReplicatedJob" => {
            json!({"mode": "replicated-job", "replicas": ModeDetails(details).total_completions()})
        }
        Some((_, details)) => json!({"replicas": ModeDetails(details).replicas()}),
        None => json!({}),
    };

    let task = spec.task_template();
    let amounts = |amounts: Amounts| {
        let cpus = amounts.nano_cpus().as_f64().filter(|cpus| *cpus > 0.0).map(|cpus| (cpus / 1e9).to_string());
        sparse(json!({"cpus": cpus, "memory": positive(amounts.memory_bytes()).map(|bytes| bytes.to_string())}))
    };
    let resources = json!({
        "limits": amounts(task.resources().limits()), "reservations": amounts(task.resources().reservations()),
    });
    let placement = json!({
        "constraints": task.placement().constraints().as_array(),
        "max_replicas_per_node": positive(task.placement().max_replicas()),
    });
    let restart = task.restart_policy();
    let restart =
        restart.condition().as_str().map(|when| json!({"condition": when, "max_attempts": restart.max_attempts()}));
    let update = Some(spec.update_config()).filter(|update| update.is_object()).map(|update| {
        json!({"parallelism": update.parallelism(), "order": update.order(), "delay": duration(update.delay())})
    });

    let optional = json!({
        "labels": own_labels(spec.labels()).unwrap_or_else(|| json!({})), "resources": sparse(resources),
        "placement": sparse(placement), "restart_policy": restart, "update_config": update,
    });
    with_present(mode, optional)
}
