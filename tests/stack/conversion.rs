//! The meaning of a project's files, as `kelson stack deploy --dry-run` shows it.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::KELSON;

struct Project(TempDir);

impl Project {
    fn new(compose: &str) -> Project {
        Project(tempfile::tempdir().unwrap()).with("compose.yaml", compose, 0o644)
    }

    fn with(self, name: &str, content: &str, mode: u32) -> Project {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, content).unwrap();
        std::fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
        self
    }

    /// The objects by `Kind/name`.
    fn convert(&self, more: &[&str]) -> Result<Value, String> {
        let mut command = Command::new(KELSON);
        command.current_dir(&self.0).args(["stack", "deploy", "--dry-run", "-c", "compose.yaml", "shop"]);
        let output = command.args(more).output().unwrap();
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr).unwrap());
        }
        let text = String::from_utf8(output.stdout).unwrap();
        let objects = text.split("---\n").skip(1).map(|document| {
            let object = kelson_common::yaml::to_json(document.as_bytes()).unwrap().value;
            (format!("{}/{}", object["kind"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap()), object)
        });
        Ok(objects.collect())
    }

    fn objects(&self) -> Value {
        self.convert(&[]).unwrap()
    }
}

fn pod<'o>(objects: &'o Value, service: &str) -> &'o Value {
    &objects[format!("Deployment/{service}")]["spec"]["template"]["spec"]
}

fn variables(pod: &Value) -> Value {
    let all = pod["containers"][0]["env"].as_array().unwrap();
    all.iter().map(|one| (one["name"].as_str().unwrap(), one["value"].clone())).collect()
}

#[test]
fn environment_files_are_interpolated() {
    let file = "A=${SHOP_URL}/a # why\nB='$A $$'\nC=\"$A\n\\\"\\$A\\n\"\nD=${SHOP_UNSET:-5$}";
    let project = Project::new("services: {a: {image: a, env_file: [a.env, {path: raw.env, format: raw}]}}")
        .with(".env", "SHOP_HOST=db\nSHOP_URL=//$SHOP_HOST", 0o644)
        .with("a.env", file, 0o644)
        .with("raw.env", "E='$A'", 0o644);
    // The kubelet turns `$$` into one dollar.
    let expected = json!({"A": "//db/a", "B": "$$A $$$$", "C": "//db/a\n\"$A\n", "D": "5$", "E": "'$A'"});
    assert_eq!(variables(pod(&project.objects(), "a")), expected);
}

#[test]
fn later_files_override_earlier_ones() {
    let base = "services:
  a: {image: a, command: [x], environment: [A=1, B=1], ports: [80], volumes: ['/one:/data', '/log:/log']}
  b: {image: b, ports: [80]}
  c: {image: c, ports: [80]}";
    let changes = "x-closed: &closed {ports: !reset []}
services:
  a: {command: [z], environment: {B: 2}, ports: [80, 81], volumes: [{type: bind, source: /two, target: /data}]}
  b: {<<: *closed}
  c: {ports: !override ['127.0.0.1:80:80']}";
    let project = Project::new(base).with("b.yaml", changes, 0o644).with("c.yaml", "services:\n  a: {tty: x}", 0o644);
    let objects = project.convert(&["-c", "b.yaml"]).unwrap();
    let pod = pod(&objects, "a");
    assert_eq!(variables(pod), json!({"A": "1", "B": "2"}));
    assert_eq!(pod["containers"][0]["args"], json!(["z"]));
    assert_eq!([0, 1, 2].map(|at| pod["volumes"][at]["hostPath"]["path"].as_str()), [Some("/two"), Some("/log"), None]);
    assert_eq!(objects["Service/a-published"]["spec"]["ports"].as_array().unwrap().len(), 2);
    assert!(objects["Service/b-published"].is_null() && objects["Service/c-published"].is_null());
    assert!(project.convert(&["-c", "c.yaml"]).unwrap_err().contains("c.yaml:2: services.a.tty"));
}

#[test]
fn a_service_extends_one_in_another_folder() {
    let project = Project::new("services: {a: {extends: {file: lib/base.yaml, service: base}, environment: {C: 3}}}")
        .with("lib/base.yaml", "services: {base: {image: a, env_file: a.env, environment: [B=2]}}", 0o644)
        .with("lib/a.env", "A=1", 0o644);
    assert_eq!(variables(pod(&project.objects(), "a")), json!({"A": "1", "B": "2", "C": "3"}));
}

#[test]
fn copied_files_keep_their_modes_and_a_change_replaces_their_pods() {
    let compose = "services: {a: {image: a, volumes: ['./bin:/opt', './key:/key']}, b: {image: b, secrets: [token]}}
secrets: {token: {file: token}}";
    let mut project =
        Project::new(compose).with("bin/run", "1", 0o755).with("key", "1", 0o600).with("token", "1", 0o600);
    let objects = project.objects();
    assert_eq!(pod(&objects, "a")["volumes"][0]["configMap"]["items"][0]["mode"], 0o755);
    assert_eq!(pod(&objects, "a")["volumes"][1]["secret"]["items"][0]["mode"], 0o600);
    for (file, mode, changes) in [("bin/run", 0o755, [true, false]), ("token", 0o600, [false, true])] {
        let before = project.objects();
        project = project.with(file, "2", mode);
        let after = project.objects();
        assert_eq!(["Deployment/a", "Deployment/b"].map(|key| before[key] != after[key]), changes);
    }
}

#[test]
fn data_folders_become_claims_and_their_users_share_a_node() {
    let compose = "services:
  a: {image: a, user: '1000', volumes: ['./data:/data'], deploy: {placement: {constraints: [node.labels.ssd == a]}}}
  b: {image: b, volumes: ['./data/public:/www:ro', 'logs:/logs']}
  c: {image: c, volumes: ['logs:/logs']}
volumes: {logs: {}}";
    let objects = Project::new(compose).with("data/.gitkeep", "", 0o644).objects();
    let [a, b, c] = ["a", "b", "c"].map(|name| pod(&objects, name));
    assert!(a["volumes"][0]["persistentVolumeClaim"].is_object() && a["volumes"][0] == b["volumes"][0]);
    assert_eq!(b["containers"][0]["volumeMounts"][0]["subPath"], "public");
    assert_eq!(a["securityContext"]["fsGroup"], 1000);
    assert!(a["affinity"]["podAffinity"].is_object() && a["affinity"] == c["affinity"]);
    assert!(Project::new("services: {a: {image: a, volumes: ['./missing.conf:/a']}}").convert(&[]).is_err());
}

#[test]
fn services_reach_each_other_by_their_docker_names_and_a_migration_runs_once() {
    let compose = "services:
  app_db: {image: a, container_name: postgres}
  migrate: {image: a}
  app:
    image: a
    environment: {URL: 'pg://app_db@app_db:1/app_db', DB_HOST: app_db, DB_NAME: app_db}
    depends_on: {migrate: {condition: service_completed_successfully}}";
    let objects = Project::new(compose).objects();
    let expected = json!({"URL": "pg://app_db@app-db:1/app_db", "DB_HOST": "app-db", "DB_NAME": "app_db"});
    assert_eq!(variables(pod(&objects, "app")), expected);
    assert_eq!(objects["Service/postgres"]["spec"], objects["Service/app-db"]["spec"]);
    assert!(objects["Job/migrate"].is_object());
}

#[test]
fn restrictions_are_kept() {
    let compose = "services:
  a:
    image: a
    ports: [80]
    cap_drop: [all]
    cpu_quota: 50000
    tmpfs: '/run:ro,size=1m'
    volumes: [{source: homes, target: /home, volume: {subpath: ann}}]
volumes: {homes: {}}
networks: {default: {internal: true, driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}}}";
    let objects = Project::new(compose).objects();
    assert!(objects["NetworkPolicy/a"].is_object() && objects["Service/a-published"].is_null());
    for (pointer, expected) in [
        ("/securityContext/seccompProfile/type", json!("RuntimeDefault")),
        ("/containers/0/securityContext/capabilities/drop/0", json!("ALL")),
        ("/containers/0/resources/limits/cpu", json!("500m")),
        ("/containers/0/volumeMounts/0/subPath", json!("ann")),
        ("/containers/0/volumeMounts/1/readOnly", json!(true)),
        ("/volumes/1/emptyDir/sizeLimit", json!("1Mi")),
    ] {
        assert_eq!(pod(&objects, "a").pointer(pointer), Some(&expected), "{pointer}");
    }
}

#[test]
fn what_would_lose_a_restriction_or_data_is_refused() {
    for (attribute, top, expected) in [
        ("network_mode: 'service:vpn'", "", "cannot be enforced"),
        ("tmpfs: '/tmp:noexec'", "", "cannot be enforced"),
        ("deploy: {placement: {constraints: [node.id == a]}}", "", "cannot be enforced"),
        ("", "networks: {default: {driver_opts: {encrypted: ''}}}", "cannot be enforced"),
        ("volumes: ['${SHOP_UNSET}:/data']", "", "is a variable not set?"),
        ("", "volumes: {a_b: {}, a-b: {}}", "is that of a_b"),
    ] {
        let error =
            Project::new(&format!("services: {{a: {{image: a, {attribute}}}}}\n{top}")).convert(&[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// A service with these router labels, beside a Traefik with these flags.
fn behind_traefik(routers: &[&str], flags: &str) -> Value {
    let common = [
        "middlewares.up.redirectscheme.scheme=https",
        "middlewares.login.basicauth.users=ann",
        "middlewares.confine.addprefix.prefix=/public",
        "services.a.loadbalancer.server.port=8080",
    ];
    let mut labels = common.map(|label| format!("traefik.http.{label}")).to_vec();
    labels.extend(routers.iter().map(|label| format!("traefik.http.routers.{label}")));
    let services = json!({"a": {"image": "a", "labels": labels}, "proxy": {"image": "traefik:3", "command": flags}});
    Project::new(&json!({"services": services}).to_string()).objects()
}

#[test]
fn no_ingress_bypasses_a_restriction_of_traefik() {
    let open = "r.rule=Host(`a`)";
    let cases: [(&[&str], &str); 8] = [
        (&[open, "r.middlewares=up", "s.rule=Host(`a`)", "s.tls=true", "s.middlewares=login"], ""),
        (&[open, "s.rule=Host(`a`) && PathPrefix(`/admin`)", "s.middlewares=login"], ""),
        (&["r.rule=ClientIP(`10.0.0.0/8`) && (Host(`a`) || Host(`b`))"], ""),
        (&[open, "r.entrypoints=vpn"], ""),
        (&[open, "r.middlewares=confine"], ""),
        (&[open], "--entrypoints.web.address=:80 --entrypoints.web.http.middlewares=login@docker"),
        (&[open], "--entrypoints.web.address=127.0.0.1:80"),
        (&[open], "--providers.docker.exposedByDefault=false"),
    ];
    let published = cases.iter().filter(|(routers, flags)| behind_traefik(routers, flags)["Ingress/a"].is_object());
    let published: Vec<_> = published.collect();
    assert!(published.is_empty(), "{published:?}");
}

#[test]
fn an_open_path_is_published_with_its_port_and_only_over_https() {
    let routers = [
        ["plain.rule=Host(`a`)", "plain.middlewares=up"],
        ["safe.rule=Host(`a`)", "safe.middlewares=login"],
        ["hook.rule=Host(`a`) && PathPrefix(`/hook`)", "hook.tls=true"],
    ];
    let objects = behind_traefik(routers.as_flattened(), "");
    let paths = &objects["Ingress/a"]["spec"]["rules"][0]["http"]["paths"];
    assert!(paths[0]["path"] == "/hook" && paths[1].is_null(), "{paths}");
    assert_eq!(objects["Ingress/a"]["metadata"]["annotations"]["traefik.ingress.kubernetes.io/router.tls"], "true");
    assert_eq!(objects["Service/a"]["spec"]["ports"][0]["port"], 8080);
}
