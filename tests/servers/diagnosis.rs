//! JSON logs, the log level at run time, CPU profiles and the support bundle.

use std::collections::BTreeMap;
use std::io::Read;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use flate2::read::GzDecoder;
use http_body_util::BodyExt;
use kelson_wire::kube::{Https, Transport};

use super::fixture::Fixture;
use super::*;
use crate::cluster::KELSON;

const PROFILE: &str = "/debug/pprof/profile?seconds=1";
const VERBOSITY: &str = "/debug/flags/v";

/// Sends one request, and returns the status code and the body.
fn send(runtime: &Runtime, user: &Kubeconfig, method: &str, path: &str, body: &'static str) -> (u16, Vec<u8>) {
    let request = http::Request::builder().method(method).uri(path).body(body.into()).expect("a request");
    runtime.block_on(async {
        let response = Https::new(user).expect("credentials").call(request).await.expect("a response");
        let (head, body) = response.into_parts();
        (head.status.as_u16(), body.collect().await.expect("a body").to_bytes().to_vec())
    })
}

fn decompressed(bytes: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    GzDecoder::new(bytes).read_to_end(&mut content).expect("gzip");
    content
}

fn assert_pages_are_for_administrators(runtime: &Runtime, admin: &Kubeconfig) {
    for (method, path) in [("GET", PROFILE), ("PUT", VERBOSITY)] {
        assert!(matches!(send(runtime, &admin.anonymous(), method, path, "").0, 401 | 403), "{path}");
    }

    let confirmation = b"successfully set klog.logging.verbosity to 4\n".to_vec();
    assert_eq!(send(runtime, admin, "PUT", VERBOSITY, "4"), (200, confirmation));
    assert_eq!(send(runtime, admin, "PUT", VERBOSITY, "loud").0, 400);
    assert_eq!(send(runtime, admin, "GET", VERBOSITY, "").0, 406);
    assert_eq!(send(runtime, admin, "GET", "/debug/pprof/profile?seconds=301", "").0, 400);

    let (code, profile) = send(runtime, admin, "GET", PROFILE, "");
    assert_eq!(code, 200);
    assert!(String::from_utf8_lossy(&decompressed(&profile)).contains("nanoseconds"));
}

fn assert_lines_are_json(output: &str) {
    assert!(!output.is_empty());
    for line in output.lines() {
        let entry: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(entry["ts"].is_f64() && entry["caller"].is_string() && entry["msg"].is_string(), "{line}");
    }
}

/// Starts kube-scheduler beside a server. Returns it with the administrator's credentials for its port.
fn start_scheduler(runtime: &Runtime, server: &Machine) -> (Program, Kubeconfig) {
    let link = server.data().with_file_name("kube-scheduler");
    symlink(KELSON, &link).expect("a link");
    let certificates = server.data().with_file_name("scheduler");
    let kubeconfig = server.data().join("admin.kubeconfig");
    let mut command = Command::new(link);
    command.args(["--logging-format=json", "--bind-address", &server.address, "--cert-dir"]).arg(&certificates);
    command.arg("--kubeconfig").arg(&kubeconfig).arg("--authentication-kubeconfig").arg(&kubeconfig);
    let program = Program::start("kube-scheduler", command.arg("--secure-port=16259"));

    let admin = poll::until("the scheduler serves", START, || {
        let authority = std::fs::read(certificates.join("kube-scheduler.crt")).map_err(|_| program.output())?;
        let url = format!("https://{}:16259", server.address);
        let admin = Kubeconfig { server: url, certificate_authority: authority, ..server.kubeconfig() };
        let https = Https::new(&admin).map_err(|error| error.to_string())?;
        let request = http::Request::get("/healthz").body("".into()).expect("a request");
        runtime.block_on(https.call(request)).map(|_| admin).map_err(|error| error.to_string())
    });
    (program, admin)
}

#[test]
fn a_server_and_a_scheduler_log_json_change_their_level_and_give_profiles() {
    let runtime = Runtime::new().expect("a runtime");
    let server = Machine::new("first");
    let settings = "name: first\nlogging-format: json\n";
    let mut program = server.begin_with(settings, &[QUIET]);
    program.wait_for(r#""msg":"ready""#, START);
    let admin = server.kubeconfig();

    // A refusal is logged as information, which the default filter hides.
    let refuse = |path: &str| assert_eq!(send(&runtime, &admin, "POST", path, "").0, 405);
    refuse("/healthz/hidden");
    assert_eq!(server.admin(&["log-level", "warn,kelson_kube=info"]).as_deref(), Ok("warn,kelson_kube=info"));
    assert_eq!(server.admin(&["log-level", "kelson_kube=info"]).as_deref(), Ok("warn,kelson_kube=info"));
    refuse("/healthz/shown");
    program.wait_for("/healthz/shown", START);
    assert!(!program.output().contains("/healthz/hidden"));
    assert!(server.admin(&["log-level", "debgu"]).is_err_and(|error| error.contains("the levels are")));
    assert_eq!(send(&runtime, &admin.anonymous(), "PUT", "/kelson/v1/log", "null").0, 401);

    assert_pages_are_for_administrators(&runtime, &admin);
    assert_eq!(server.admin(&["log-level"]).as_deref(), Ok("warn,kelson=debug"));
    assert_eq!(server.admin(&["log-level", "--reset"]).as_deref(), Ok("warn"));

    let (scheduler, scheduler_admin) = start_scheduler(&runtime, &server);
    assert_pages_are_for_administrators(&runtime, &scheduler_admin);
    assert_lines_are_json(&scheduler.output());

    let mut second = server.begin_with(settings, &[QUIET, "--log=off"]);
    assert!(!second.ended(START).success());
    assert_lines_are_json(&second.output());
    assert_lines_are_json(&program.output());
}

/// Writes a bundle, and returns its files.
fn bundle(server: &Machine, name: &str, log: &Path) -> BTreeMap<String, String> {
    let file = server.data().with_file_name(name);
    let mut command = Command::new(KELSON);
    command.args(["doctor", "--bundle"]).arg(&file).arg("--log-file").arg(log);
    command.arg("--node-dir").arg(server.data().join("node"));
    command.arg("--config").arg(server.data().with_file_name("server.yaml")).env("PROXY_PASSWORD", "planted-own");
    let output = command.output().expect("kelson runs");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(file.metadata().expect("the bundle").permissions().mode() & 0o777, 0o600);
    assert!(!command.output().expect("kelson runs").status.success(), "an existing file stays");

    let content = decompressed(&std::fs::read(file).expect("the bundle"));
    let mut archive = tar::Archive::new(&content[..]);
    let entries = archive.entries().expect("an archive").map(|entry| {
        let entry = entry.expect("an entry");
        let name = entry.path().expect("a name").display().to_string().replace("kelson-bundle/", "");
        (name, std::io::read_to_string(entry).expect("text"))
    });
    entries.collect()
}

#[test]
fn a_bundle_has_no_planted_secret_also_without_the_server_and_profiling_can_be_off() {
    let machine = Machine::new("first").with_environment([("AWS_SECRET_ACCESS_KEY", Path::new("planted-variable"))]);
    let flags =
        ["--kube-scheduler-arg=profiling=false", "--kube-apiserver-arg", "api-audiences=https://a:planted-url@b"];
    let mut fixture = Fixture::start(machine, &flags);
    let admin = fixture.server.kubeconfig();
    assert_eq!(send(&fixture.runtime, &admin, "GET", PROFILE, "").0, 404);
    assert_eq!(send(&fixture.runtime, &admin, "PUT", VERBOSITY, "4").0, 404);
    assert_eq!(fixture.succeed(&["log-level", "error"]), "error");

    let marks = json!({"note": "planted-metadata"});
    fixture.create(&Gvr::NODES, json!({"metadata": {"name": "worker", "annotations": marks, "labels": marks}}));
    let pod = json!({"kind": "Pod", "namespace": "default", "name": "web"});
    let event =
        json!({"metadata": {"name": "probe"}, "involvedObject": pod, "reason": "Unhealthy", "message": PASSWORD});
    fixture.create(&Gvr::EVENTS, event);
    let data = fixture.server.data();
    fixture.server.configure("name: first\ntoken: planted-file\n");
    std::fs::write(data.with_file_name("server.env"), "AWS_SECRET_ACCESS_KEY=planted-variable\n").expect("a file");

    let key = String::from_utf8(admin.client_key).expect("PEM");
    let token = fixture.token();
    let (_, token_secret) = token.rsplit_once(':').expect("a secret");
    let join_token = fixture.worker().token;
    let quoted = [&key, &token, token_secret, &join_token, "planted-variable", "planted-file", "planted-own"];
    let lines: String = quoted.iter().map(|text| format!("saw {text} and {}\n", STANDARD.encode(text))).collect();
    let log = data.with_file_name("server.log");
    std::fs::write(&log, lines + "an ordinary line about https://a:planted-log@b\n").expect("a file");

    let running = bundle(&fixture.server, "running.tar.gz", &log);
    assert!(running["cluster/nodes.json"].contains("worker") && running["cluster/events.json"].contains("Unhealthy"));
    assert!(running["server/members.json"].contains("first") && running["cluster/readyz.txt"].contains("ok"));
    assert!(running["cluster/metrics.txt"].contains("apiserver_request_total"));
    assert!(running["settings/command-line.txt"].contains("kube-scheduler-arg=profiling=false"));
    assert!(running["not-collected.txt"].contains("cpu.pprof: profiling is turned off"));

    fixture.server.program.take().expect("it runs").kill();
    let stopped = bundle(&fixture.server, "stopped.tar.gz", &log);
    assert!(stopped["not-collected.txt"].contains("cluster/nodes.json: "));
    assert!(stopped["doctor.json"].contains("failed") && stopped["logs/1-server.log"].contains("an ordinary line"));
    assert!(stopped["settings/file.txt"].contains("token=[redacted]"));

    let key_lines = key.lines().filter(|line| !line.starts_with("-----"));
    for secret in quoted.into_iter().chain(key_lines).chain(["planted", PASSWORD]) {
        for (name, content) in running.iter().chain(&stopped) {
            assert!(!content.contains(secret) && !content.contains(&STANDARD.encode(secret)), "{name} has {secret}");
        }
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn rejected_objects_leave_no_values_in_the_log_the_health_check_or_a_bundle() {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    let file = cluster.server.data().join("manifests/app.yaml");
    let write = |password: &str| {
        let container = json!({"name": "app", "image": "app", "env": [{"name": "LOGIN", "value": password}]});
        let spec = json!({"restartPolicy": "Never", "containers": [container]});
        let metadata = json!({"name": "app"});
        let job_spec = json!({"template": {"spec": spec}});
        let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": job_spec});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        std::fs::write(&file, format!("{job}\n{pod}")).expect("a file");
    };
    write("planted-old");
    cluster.get("/api/v1/namespaces/default/pods/app");
    write("planted-new");

    // This template is valid, but the controller's pods are not.
    let container = json!({"name": "app", "image": "planted-image "});
    let template = json!({"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [container]}});
    cluster.create(&Gvr::REPLICATION_CONTROLLERS, json!({"metadata": {"name": "a"}, "spec": {"template": template}}));

    let mut health = |reason: &str| {
        cluster.until(reason, |cluster| match cluster.server.admin(&["health"]) {
            Err(message) if message.contains(reason) => Ok(message),
            other => Err(other),
        })
    };
    let rejected = health("field is immutable");
    assert!(rejected.contains("spec.template") && rejected.contains("Pod app"), "{rejected}");
    std::fs::write(&file, "login: *planted-anchor").expect("a file");
    let malformed = health("unknown anchor");

    let program = cluster.server.program.as_mut().expect("it runs");
    program.wait_for("whitespace", START);
    let output = program.output();
    cluster.server.program = None;
    let log = cluster.server.data().with_file_name("earlier.log");
    std::fs::write(&log, r#"spec: Invalid value: {"args":["planted-earlier"]}: field is immutable"#).expect("a file");
    for text in bundle(&cluster.server, "bundle.tar.gz", &log).into_values().chain([rejected, malformed, output]) {
        assert!(!text.contains("planted"), "{text}");
    }
}
