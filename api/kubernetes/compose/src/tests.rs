use std::io;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::*;

fn variable(name: &str) -> Option<String> {
    [("HOST_ONLY", "from caller"), ("EMPTY", ""), ("HOME", "/root")]
        .into_iter()
        .find(|(known, _)| *known == name)
        .map(|(_, value)| value.to_owned())
}

fn file(path: &Path) -> io::Result<Vec<u8>> {
    match path.to_str() {
        Some("./compose-06.txt") => Ok(include_bytes!("../testdata/compose-06.txt").to_vec()),
        Some("./site/a.conf" | "./site/more/b.conf") => Ok(b"a = 1".to_vec()),
        Some("./app.env") => Ok(b"# settings\nexport A=1\nB = 'two words' # why\nC=\n".to_vec()),
        _ => Err(io::Error::from(io::ErrorKind::NotFound)),
    }
}

fn options() -> Options<'static> {
    Options {
        stack: "demo",
        environment: &variable,
        read: &file,
        list: &folder,
        volume_size: "10Gi",
        has_system_nodes: true,
    }
}

#[track_caller]
fn stack(text: &str) -> Stack {
    convert(text.as_bytes(), &options()).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn failure(text: &str) -> String {
    convert(text.as_bytes(), &options()).err().unwrap_or_else(|| panic!("accepted:\n{text}")).to_string()
}

/// A service with these lines below it.
fn service(lines: &str) -> String {
    format!(
        "services:\n  web:\n    image: nginx\n{}",
        lines.lines().map(|line| format!("    {line}\n")).collect::<String>()
    )
}

impl Stack {
    #[track_caller]
    fn object(&self, kind: &str, name: &str) -> &Json {
        let found = self.objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
        found.unwrap_or_else(|| panic!("no {kind} {name} in {:#?}", self.objects))
    }

    /// The first container of a Deployment.
    #[track_caller]
    fn container(&self, name: &str) -> &Json {
        &self.object("Deployment", name)["spec"]["template"]["spec"]["containers"][0]
    }

    fn has_note(&self, text: &str) -> bool {
        self.notes.iter().any(|note| note.text.contains(text))
    }
}

#[test]
fn samples_of_services_give_their_listed_meaning() {
    let one = stack(include_str!("../testdata/compose-01.yaml"));
    assert_eq!(one.objects[0]["kind"], "Namespace");
    assert_eq!(one.object("Deployment", "web")["spec"]["replicas"], 1);
    let published = &one.object("Service", "web-published")["spec"];
    assert_eq!((&published["type"], &published["ports"][0]["port"]), (&json!("LoadBalancer"), &json!(8080)));
    assert_eq!(published["ports"][0]["targetPort"], 80);
    assert_eq!(one.object("Service", "web")["spec"]["clusterIP"], "None");
    assert_eq!(
        one.container("web")["env"],
        json!([{"name": "GREETING", "value": "hello"}, {"name": "EMPTY", "value": ""}])
    );

    let two = stack(include_str!("../testdata/compose-02.yaml"));
    let spec = &two.object("Deployment", "api")["spec"];
    assert_eq!((&spec["replicas"], &spec["minReadySeconds"]), (&json!(3), &json!(10)));
    assert_eq!(spec["strategy"]["rollingUpdate"], json!({"maxSurge": 1, "maxUnavailable": 0}));
    let resources =
        json!({"limits": {"cpu": "500m", "memory": "256Mi"}, "requests": {"cpu": "100m", "memory": "64Mi"}});
    assert_eq!(two.container("api")["resources"], resources);
    assert_eq!(two.container("api")["args"], json!(["serve", "--port", "9000"]));

    let three = stack(include_str!("../testdata/compose-03.yaml"));
    three.object("PersistentVolumeClaim", "data");
    let pod = &three.object("Deployment", "db")["spec"]["template"]["spec"];
    let affinity = &pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let expression = &affinity["nodeSelectorTerms"][0]["matchExpressions"][0];
    assert_eq!(*expression, json!({"key": "kubernetes.azure.com/mode", "operator": "In", "values": ["system"]}));
    let mounts = &three.container("db")["volumeMounts"];
    assert_eq!((&mounts[0]["readOnly"], &mounts[1]["readOnly"]), (&Json::Null, &json!(true)));
    assert_eq!(three.container("db")["env"][1], json!({"name": "POSTGRES_PORT", "value": "5432"}));

    let four = stack(include_str!("../testdata/compose-04.yaml"));
    let rule = &four.object("Ingress", "shop")["spec"]["rules"][0];
    assert_eq!(rule["host"], "shop.localhost");
    assert_eq!(rule["http"]["paths"][0]["backend"]["service"], json!({"name": "shop", "port": {"number": 3000}}));
    assert!(!four.objects.iter().any(|object| object["spec"]["type"] == "LoadBalancer"));

    let five = stack(include_str!("../testdata/compose-05.yaml"));
    assert_eq!(
        (&five.container("fast")["image"], &five.container("slow")["image"]),
        (&json!("example/worker:stable"), &json!("example/worker:stable"))
    );
    assert_eq!(five.container("slow")["args"], json!(["sh", "-c", "echo $HOME && run --slow"]));
    let level = |name: &str| {
        five.container(name)["env"].as_array().unwrap().iter().find(|one| one["name"] == "LEVEL").unwrap()["value"]
            .clone()
    };
    assert_eq!((level("fast"), level("slow")), (json!("info"), json!("debug")));
}

#[test]
fn samples_of_files_probes_and_ports_give_their_listed_meaning() {
    let six = stack(include_str!("../testdata/compose-06.yaml"));
    assert_eq!(six.object("ConfigMap", "app-conf")["data"]["app_conf"], "mode = sample\n");
    let mounts = six.container("app")["volumeMounts"].as_array().unwrap().clone();
    let paths: Vec<_> = mounts.iter().map(|mount| mount["mountPath"].as_str().unwrap()).collect();
    assert_eq!(paths, ["/etc/app/app.conf", "/run/secrets/token"]);
    let volumes = &six.object("Deployment", "app")["spec"]["template"]["spec"]["volumes"];
    assert_eq!(volumes[0]["configMap"]["items"][0]["mode"], 0o440);
    assert_eq!(volumes[1]["secret"]["secretName"], "token");

    let seven = stack(include_str!("../testdata/compose-07.yaml"));
    let probe = &seven.container("a")["livenessProbe"];
    assert_eq!(
        *probe,
        json!({"exec": {"command": ["redis-cli", "ping"]}, "periodSeconds": 10, "timeoutSeconds": 3, "failureThreshold": 5})
    );
    assert_eq!(seven.container("a")["startupProbe"]["failureThreshold"], 9 + 5);
    assert_eq!(seven.container("b")["livenessProbe"]["exec"]["command"][2], "pg_isready -U app || exit 1");
    assert_eq!(
        seven.container("c")["readinessProbe"]["exec"]["command"],
        json!(["sh", "-c", "curl -f http://localhost/"])
    );
    assert_eq!(seven.container("d")["livenessProbe"], Json::Null);

    let eight = stack(include_str!("../testdata/compose-08.yaml"));
    let ports = eight.object("Service", "net-published")["spec"]["ports"].as_array().unwrap().clone();
    let found: Vec<_> =
        ports.iter().map(|port| (port["port"].as_u64().unwrap(), port["protocol"].as_str().unwrap())).collect();
    assert_eq!(found, [(5000, "TCP"), (5001, "TCP"), (5002, "TCP"), (53, "UDP"), (3000, "TCP")]);
    assert!(
        eight.container("net")["ports"]
            .as_array()
            .unwrap()
            .contains(&json!({"containerPort": 9100, "hostPort": 9100, "protocol": "TCP"}))
    );

    let nine = stack(include_str!("../testdata/compose-09.yaml"));
    let pod = &nine.object("DaemonSet", "agent")["spec"]["template"]["spec"];
    assert_eq!(pod["volumes"], json!([{"name": "volume1", "hostPath": {"path": "/proc"}}]));
    assert!(nine.has_note("the container socket is left out"));
}

#[test]
fn variables_have_all_forms() {
    let value = |text: &str| {
        stack(&service(&format!("environment:\n  X: '{text}'"))).container("web")["env"][0]["value"].clone()
    };
    for (text, wanted) in [
        ("$HOST_ONLY!", "from caller!"),
        ("${HOST_ONLY}", "from caller"),
        ("${EMPTY:-none}/${EMPTY-none}", "none/"),
        ("${MISSING:-${HOST_ONLY}}", "from caller"),
        ("${HOST_ONLY:+set}${MISSING+set}", "set"),
        ("a$$b", "a$b"),
        ("^/(.*)$ $1", "^/(.*)$ $1"),
        ("$$(id)", "$$(id)"),
    ] {
        assert_eq!(value(text), wanted, "{text}");
    }
    assert!(stack(&service("command: $MISSING")).has_note("the variable MISSING is not set"));
    for (text, wanted) in [
        ("${MISSING:?name it}", "line 4: the variable MISSING is needed: name it"),
        ("${A", "${ without }"),
        ("${A!b}", "has an unknown form"),
    ] {
        let found = failure(&service(&format!("command: '{text}'")));
        assert!(found.contains(wanted), "{found}");
    }
}

#[test]
fn environments_come_from_all_places() {
    let web = stack(&service(
        "env_file: ./app.env\nenvironment:\n  - A=2\n  - HOST_ONLY\n  - GONE\n  - NODE={{.Node.Hostname}}",
    ));
    let wanted = json!([
        {"name": "A", "value": "2"}, {"name": "B", "value": "two words"}, {"name": "C", "value": ""},
        {"name": "HOST_ONLY", "value": "from caller"},
        {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
    ]);
    assert_eq!(web.container("web")["env"], wanted);
}

#[test]
fn traefik_rules_become_ingresses() {
    let labels = "labels:\n  traefik.http.routers.web.rule: Host(`a.test`, `b.test`) && PathPrefix(`/api`) || Host(`c.test`)\n  \
                  traefik.http.routers.web.tls.certresolver: le\n  traefik.http.services.web.loadbalancer.server.port: 80\n  \
                  traefik.http.routers.web.middlewares: zip\n  traefik.http.middlewares.zip.compress: true";
    let web = stack(&service(labels));
    let ingress = web.object("Ingress", "web");
    let rules: Vec<_> = ingress["spec"]["rules"]
        .as_array()
        .unwrap()
        .iter()
        .map(|rule| (rule["host"].clone(), rule["http"]["paths"][0]["path"].clone()))
        .collect();
    assert_eq!(
        rules,
        [("a.test", "/api"), ("b.test", "/api"), ("c.test", "/")].map(|(host, path)| (json!(host), json!(path)))
    );
    assert_eq!(ingress["spec"]["tls"][0]["hosts"], json!(["a.test", "b.test", "c.test"]));
    assert_eq!(ingress["metadata"]["annotations"]["cert-manager.io/cluster-issuer"], "le");
    assert!(web.has_note("middlewares have no equivalent"));
    let old = stack(&service("labels:\n  - traefik.frontend.rule=Host:old.test\n  - traefik.port=8080"));
    assert_eq!(old.object("Ingress", "web")["spec"]["rules"][0]["host"], "old.test");
    let off = stack(&service("labels:\n  - traefik.enable=false\n  - traefik.http.routers.x.rule=Host(`a`)"));
    assert!(!off.objects.iter().any(|object| object["kind"] == "Ingress"));
}

#[test]
fn files_are_read_as_people_write_them() {
    let text = include_str!("../testdata/compose-02.yaml");
    let plain = stack(text).objects;
    let utf16: Vec<u8> = [0xff, 0xfe].into_iter().chain(text.encode_utf16().flat_map(u16::to_le_bytes)).collect();
    assert_eq!(convert(&utf16, &options()).unwrap().objects, plain);
    for text in [
        format!("\u{feff}{}", text.replace('\n', "\r\n")),
        text.replace("replicas: 3", "replicas: \"3\"").replace("\"0.50\"", "0.50"),
        format!("---\n{text}...\n"),
    ] {
        assert_eq!(stack(&text).objects, plain, "{text}");
    }
}

#[test]
fn mistakes_are_named_with_line_and_path() {
    for (text, wanted) in [
        (service("imge: x"), "line 4: services.web has no key imge; did you mean image?"),
        (service("\tports: []"), "line 4: the line is indented with a tab"),
        (service("ports: ['80:x']"), "line 4: services.web.ports[0]: \"x\" is neither a port"),
        (service("volumes: ['data:/x']"), "data is not declared below volumes"),
        (service("volumes: ['~/src:/x']"), "~/src is on this machine, not on the nodes"),
        (service("networks: [front]"), "front is not declared below networks"),
        (service("image: b"), "line 4: the key image is there twice"),
        (service("deploy: {replicas: many}"), "services.web.deploy.replicas: \"many\" is not a number"),
        (service("healthcheck: {test: a, interval: soon}"), "\"soon\" is not a duration"),
        (service("command: 'a \"b'"), "is never closed"),
        ("services:\n  web:\n    build: .\n".into(), "services.web: needs an image; build alone is not enough"),
        (
            "services:\n  a_b: {image: x}\n  a-b: {image: x}\n".into(),
            "its name in Kubernetes, a-b, is that of a_b, too",
        ),
        (
            "services:\n  a: {image: x, extends: b}\n  b: {image: x, extends: a}\n".into(),
            "extend each other in a circle",
        ),
        ("version: '3'\n".into(), "there are no services"),
        ("services: *x\n".into(), "there is no anchor &x"),
        (String::new(), "there are no services"),
    ] {
        let found = failure(&text);
        assert!(found.contains(wanted), "{found}\nwanted: {wanted}\n{text}");
    }
}

#[test]
fn other_keys_have_their_fields() {
    let web = stack(&service(
        "user: '1000:2000'\nread_only: yes\ncap_add: [CAP_NET_ADMIN]\nhostname: box\nextra_hosts: ['db:10.0.0.5']\n\
         stop_grace_period: 1m\ntmpfs: /tmp\nshm_size: 64m\nnetwork_mode: host\nlinks: [db]\nrestart: on-failure",
    ));
    let pod = &web.object("Deployment", "web")["spec"]["template"]["spec"];
    let security = json!({"runAsUser": 1000, "runAsGroup": 2000, "readOnlyRootFilesystem": true, "capabilities": {"add": ["NET_ADMIN"]}});
    assert_eq!(web.container("web")["securityContext"], security);
    assert_eq!(
        (&pod["hostname"], &pod["hostNetwork"], &pod["terminationGracePeriodSeconds"]),
        (&json!("box"), &json!(true), &json!(60))
    );
    assert_eq!(pod["hostAliases"], json!([{"ip": "10.0.0.5", "hostnames": ["db"]}]));
    assert_eq!(pod["volumes"][1]["emptyDir"], json!({"medium": "Memory", "sizeLimit": "64Mi"}));
    assert!(web.has_note("services find each other by their names") && web.has_note("is started again in any case"));
    let job = stack(&service(
        "deploy: {mode: replicated-job, replicas: 2, restart_policy: {condition: none, max_attempts: 4}}",
    ));
    let spec = &job.object("Job", "web")["spec"];
    assert_eq!(
        (&spec["completions"], &spec["backoffLimit"], &spec["template"]["spec"]["restartPolicy"]),
        (&json!(2), &json!(4), &json!("Never"))
    );
    let inner = stack(&format!("{}networks: {{inner: {{internal: true}}}}\n", service("networks: [inner]")));
    assert_eq!(inner.object("NetworkPolicy", "web")["spec"]["policyTypes"], json!(["Egress"]));
}

#[test]
fn what_is_guarded_or_bound_to_an_address_is_not_published() {
    let router =
        "labels:\n  traefik.http.routers.web.rule: Host(`a.test`)\n  traefik.http.routers.web.middlewares: auth";
    for lines in [
        format!("expose: [80]\n{router}"),
        format!("expose: [80]\n{router}\n  traefik.http.middlewares.auth.basicauth.users: ada"),
        "ports: ['127.0.0.1:8080:80']".into(),
        "ports: [{target: 80, host_ip: '::1'}]".into(),
    ] {
        let web = stack(&service(&lines));
        let is_public = |object: &Json| object["kind"] == "Ingress" || object["spec"]["type"] == "LoadBalancer";
        assert!(!web.objects.iter().any(is_public) && web.has_note("publish"), "{lines}");
    }
    assert_eq!(
        stack(&service("ports: ['0.0.0.0:8080:80']")).object("Service", "web-published")["spec"]["type"],
        "LoadBalancer"
    );
}

#[test]
fn confinement_is_kept_or_refused() {
    let web = stack(&service("security_opt: ['no-new-privileges:true']\nnetwork_mode: none"));
    assert_eq!(web.container("web")["securityContext"]["allowPrivilegeEscalation"], false);
    assert_eq!(web.object("NetworkPolicy", "networks-of-web")["spec"]["policyTypes"], json!(["Ingress", "Egress"]));
    for lines in ["security_opt: ['seccomp=strict.json']", "runtime: runsc"] {
        assert!(failure(&service(lines)).contains("cannot be enforced"), "{lines}");
    }
    assert!(failure(&service("user: www-data")).contains("write the number"));
    let tiers = stack(
        "services:\n  web: {image: a, networks: [front]}\n  app: {image: a, networks: [front, back]}\n  \
         db: {image: a, networks: [back]}\nnetworks: {front: {}, back: {}}\n",
    );
    let from = &tiers.object("NetworkPolicy", "networks-of-db")["spec"]["ingress"][0]["from"];
    assert_eq!(from[0]["podSelector"]["matchExpressions"][0]["values"], json!(["web"]));
    assert!(!tiers.objects.iter().any(|object| object["metadata"]["name"] == "networks-of-app"));
}

#[test]
fn a_swarms_services_become_stacks() {
    let inspected = json!([{"ID": "x", "Spec": {
        "Name": "shop_web",
        "Labels": {"com.docker.stack.namespace": "shop", "team": "a"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "nginx:1.27@sha256:abc", "Env": ["PRICE=5$"], "StopGracePeriod": 10_000_000_000u64,
                "Mounts": [{"Type": "volume", "Source": "shop_data", "Target": "/data"}],
                "Healthcheck": {"Test": ["CMD", "true"], "Interval": 5_000_000_000u64},
            },
            "Resources": {"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 268_435_456}},
            "Placement": {"Constraints": ["node.labels.disk==ssd"]},
        },
        "Mode": {"Replicated": {"Replicas": 3}},
        "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}]},
    }}]);
    let stacks = swarm_stacks(inspected.to_string().as_bytes(), "default").unwrap();
    let converted = convert_json(&stacks["shop"], &Options { stack: "shop", ..options() }).unwrap();
    assert_eq!(converted.object("Deployment", "web")["spec"]["replicas"], 3);
    let container = converted.container("web");
    assert_eq!((&container["image"], &container["env"][0]["value"]), (&json!("nginx:1.27"), &json!("5$")));
    assert_eq!(container["resources"]["limits"], json!({"cpu": "500m", "memory": "256Mi"}));
    converted.object("PersistentVolumeClaim", "data");
    converted.object("Service", "web-published");
    assert!(swarm_stacks(b"{}", "x").unwrap_err().contains("docker service inspect"));
}

#[test]
fn the_confinement_and_the_networks_of_a_swarm_are_kept() {
    let inspected = ["a", "b"].map(|name| {
        json!({"Spec": {"Name": name, "TaskTemplate": {
            "ContainerSpec": {"Image": "i", "Privileges": {"NoNewPrivileges": true}},
            "Networks": [{"Target": format!("network{name}")}],
        }}})
    });
    let stacks = swarm_stacks(json!(inspected).to_string().as_bytes(), "shop").unwrap();
    let converted = convert_json(&stacks["shop"], &Options { stack: "shop", ..options() }).unwrap();
    assert_eq!(converted.container("a")["securityContext"]["allowPrivilegeEscalation"], false);
    converted.object("NetworkPolicy", "networks-of-a");
    let both = service("privileged: true\nsecurity_opt: [no-new-privileges]");
    assert!(failure(&both).contains("cannot combine"));
}

#[test]
fn durations_are_those_of_go_or_bare_seconds() {
    let period = |interval: &str| {
        let text = service(&format!("healthcheck: {{test: a, interval: '{interval}'}}"));
        let objects = convert(text.as_bytes(), &options()).ok()?.objects;
        let pod = &objects.iter().find(|object| object["kind"] == "Deployment")?["spec"]["template"]["spec"];
        pod["containers"][0]["readinessProbe"]["periodSeconds"].as_u64()
    };
    for (interval, seconds) in [("1m30s", 90), ("1m.5s", 61), ("500ms", 1), ("1.1h", 3960), ("45", 45), ("1m30", 90)] {
        assert_eq!(period(interval), Some(seconds), "{interval}");
    }
    for interval in ["", "-5s", "5d", "300000h"] {
        assert_eq!(period(interval), None, "{interval}");
    }
}

#[test]
fn a_tag_before_a_comma_and_a_last_line_without_its_end_are_read() {
    for text in ["x-a: [!a, b]\nservices: {web: {image: a}}\n", "services: {web: {image: a}}\nx-a: |\n  text"] {
        assert!(!stack(text).objects.is_empty(), "{text}");
    }
}

fn folder(path: &std::path::Path) -> std::io::Result<Vec<String>> {
    Ok(if path.ends_with("site") { vec!["a.conf".into(), "more/b.conf".into()] } else { Vec::new() })
}

#[test]
fn a_small_folder_becomes_a_config_map_with_its_paths() {
    let text = "services:\n  app:\n    image: nginx\n    volumes: ['./site:/etc/site:ro']\n";
    let stack = convert(text.as_bytes(), &options()).unwrap();
    let of_kind = |kind: &str| stack.objects.iter().find(|object| object["kind"] == kind).unwrap();
    assert_eq!(of_kind("ConfigMap")["data"]["file1"], "a = 1");
    let volume = &of_kind("Deployment")["spec"]["template"]["spec"]["volumes"][0];
    assert_eq!(
        volume["configMap"]["items"][1],
        serde_json::json!({"key": "file1", "path": "more/b.conf", "mode": 0o644})
    );
}

#[test]
fn sysctls_name_the_setting_that_nodes_need() {
    assert!(stack(&service("sysctls: [net.core.somaxconn=1024]")).has_note("allowedUnsafeSysctls"));
}

#[test]
fn an_empty_entrypoint_removes_that_of_the_image() {
    assert_eq!(stack(&service("entrypoint: []\ncommand: run")).container("web")["command"], json!(["run"]));
}

#[test]
fn a_service_with_a_profile_is_deployed_only_if_that_is_selected() {
    let text = service("profiles: [debug]");
    assert_eq!(stack(&text).objects.len(), 1);
    let selected = Options { environment: &|_| Some("a,debug".into()), ..options() };
    convert(text.as_bytes(), &selected).unwrap().object("Deployment", "web");
}

#[test]
fn pods_on_several_nodes_share_only_a_claim_that_allows_it() {
    let text = service("volumes: ['data:/data']\ndeploy: {mode: global}") + "volumes: {data: {external: true}}";
    let files = [(String::new(), text.into_bytes())];
    let mut context = ConversionContext { has_several_nodes: true, ..ConversionContext::default() };
    assert!(convert_with(Source::Files(&files), &options(), &context).unwrap_err().why.contains("ReadWriteMany"));
    context.multi_node_claims.insert("data".into());
    convert_with(Source::Files(&files), &options(), &context).unwrap();
}

#[test]
fn the_file_modes_and_subpaths_of_a_swarm_are_kept() {
    let inspected = json!([{"Spec": {"Name": "a", "TaskTemplate": {"ContainerSpec": {
        "Image": "i",
        "Mounts": [{"Source": "homes", "Target": "/home", "VolumeOptions": {"Subpath": "ann"}}],
        "Secrets": [{"SecretName": "key", "File": {"Name": "key", "UID": "70", "GID": "0", "Mode": 0o400}}],
    }}}}]);
    let stacks = swarm_stacks(inspected.to_string().as_bytes(), "demo").unwrap();
    let converted = convert_json(&stacks["demo"], &options()).unwrap();
    let pod = &converted.object("Deployment", "a")["spec"]["template"]["spec"];
    assert_eq!(pod["containers"][0]["volumeMounts"][0]["subPath"], "ann");
    assert_eq!(pod["volumes"][1]["secret"]["items"][0]["mode"], 0o400);
    assert_eq!(pod["securityContext"]["fsGroup"], 70);
}
