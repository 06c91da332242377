//! One API server stores objects of every kind. The other one then starts on that store, and lists, watches, changes
//! and deletes them in all encodings. Each of its answers is compared with that of the first.

use std::process::Command;

use http::Method;
use serde_json::{Value, json};

use super::api_server::{ApiServer, JSON, PROTOBUF, YAML};
use super::comparison::{OF_WRITE, differences};
use super::samples::{self, MERGE, ODD_TEXT, Resource, Sample, data_file};
use crate::cluster::{KELSON, START, peer};
use crate::server::{Kind, Server};

const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const STRATEGIC: &str = "application/strategic-merge-patch+json";
const JSON_PATCH: &str = "application/json-patch+json";
const APPLY: &str = "application/apply-patch+yaml";

/// Reads of which one must agree. The servers renew their own leases and endpoints between two reads.
const READS: usize = 3;
/// The gates of kinds in beta, with the first minor version that has them.
const GATES: [(&str, u32); 4] = [
    ("ClusterTrustBundle", 33),
    ("CoordinatedLeaderElection", 33),
    ("MutatingAdmissionPolicy", 34),
    ("GenericWorkload", 37),
];

#[derive(PartialEq)]
enum Writer {
    Kubernetes,
    Kelson,
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn kelson_serves_what_kube_apiserver_stores_as_protobuf() {
    run(Writer::Kubernetes, &[]);
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn kelson_serves_what_kube_apiserver_stores_as_json() {
    run(Writer::Kubernetes, &["--storage-media-type=application/json"]);
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn kelson_serves_what_kube_apiserver_stores_as_yaml_and_cbor() {
    run(Writer::Kubernetes, &["--storage-media-type=application/yaml", "--feature-gates=CBORServingAndStorage=true"]);
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn kube_apiserver_serves_what_kelson_stores() {
    run(Writer::Kelson, &[]);
}

/// The commands of the writer and the reader, which have the same version and serve the same kinds.
fn commands(store: &Server, writer: &Writer, real_flags: &[&str]) -> Option<[Command; 2]> {
    let binary = peer("KELSON_TEST_KUBE_APISERVER", "the exchange of objects with kube-apiserver")?;
    let version = Command::new(&binary).arg("--version").output().expect("it starts").stdout;
    let minor = String::from_utf8_lossy(&version).split('.').nth(1).and_then(|minor| minor.parse::<u32>().ok());
    let minor = minor.expect("a version");
    let gates = GATES.iter().filter(|(_, since)| *since <= minor).map(|(gate, _)| format!("{gate}=true"));
    let gates = format!("--feature-gates={}", Vec::from_iter(gates).join(","));

    let mut real = Command::new(binary);
    real.arg(&gates).args(real_flags);
    let link = store.path("kube-apiserver");
    std::os::unix::fs::symlink(KELSON, &link).expect("a link");
    let mut own = Command::new(link);
    own.args([gates, format!("--emulated-version=1.{minor}")]);
    Some(if *writer == Writer::Kelson { [own, real] } else { [real, own] })
}

fn run(first: Writer, real_flags: &[&str]) {
    let store = Server::start(&Kind::Kelson);
    let Some([writer, reader]) = commands(&store, &first, real_flags) else { return };
    let encryption = data_file("replacement/encryption.yaml");
    let writer = ApiServer::start(writer, &store, &encryption);
    let samples = samples::create_all(&writer);
    let reader = ApiServer::start(reader, &store, &encryption);

    let [written, read] = [&writer, &reader].map(samples::discover);
    let resources: Vec<&Resource> = written.iter().filter(|resource| read.contains(resource)).collect();
    let sample_of = |resource: &Resource| samples.iter().find(|one| one.resource.group_kind() == resource.group_kind());
    for resource in written.iter().chain(&read) {
        assert!(resources.iter().any(|one| one.group_kind() == resource.group_kind()), "only one serves {resource:?}");
        assert!(sample_of(resource).is_some(), "add a sample of {resource:?} to tests/replacement/samples.yaml");
    }

    let mut pair = Pair { writer, reader, rewrites: 0, failures: Vec::new() };
    for resource in &resources {
        pair.read(resource, sample_of(resource).expect("a sample"));
    }
    for resource in &resources {
        let sample = sample_of(resource).expect("a sample");
        let outcome = pair.watch_changes(resource, sample).and_then(|()| sample.create(&pair.writer));
        pair.failures.extend(outcome.err().map(|why| format!("{}: {why}", resource.collection)));
    }
    // Definitions come first, and go last.
    for (index, sample) in samples.iter().enumerate().rev() {
        let encodings = suitable(&sample.resource, &[JSON, YAML, PROTOBUF]);
        let outcome = pair.delete(&sample.path(), encodings[index % encodings.len()]);
        pair.failures.extend(outcome.err().map(|why| format!("{}: {why}", sample.path())));
    }
    println!("{} objects of {} resources", samples.len(), resources.len());
    assert!(pair.failures.is_empty(), "the writer's answer | the reader's:\n{}", pair.failures.join("\n"));
}

/// Those of these media types that a resource has.
fn suitable(resource: &Resource, media: &[&'static str]) -> Vec<&'static str> {
    media.iter().copied().filter(|media| !resource.is_custom() || ![PROTOBUF, STRATEGIC].contains(media)).collect()
}

struct Pair {
    writer: ApiServer,
    reader: ApiServer,
    rewrites: usize,
    failures: Vec<String>,
}

impl Pair {
    fn read(&mut self, resource: &Resource, sample: &Sample) {
        let everywhere = resource.collection.replace("/namespaces/default", "");
        for accept in suitable(resource, &[JSON, YAML, PROTOBUF, TABLE, METADATA_LIST]) {
            self.compare_reads(&everywhere, accept);
        }
        for accept in suitable(resource, &[JSON, YAML, PROTOBUF, TABLE, METADATA]) {
            self.compare_reads(&format!("{}/{}", resource.collection, sample.name), accept);
        }
    }

    fn compare_reads(&mut self, path: &str, accept: &str) {
        let mut lines = Vec::new();
        for _ in 0..READS {
            lines = match [&self.writer, &self.reader].map(|server| server.get(path, accept)) {
                [Ok(expected), Ok(found)] => differences(&format!("GET {path} {accept}"), &expected, &found, &[]),
                answers => vec![format!("GET {path} {accept}: {:?}", answers.map(Result::err))],
            };
            if lines.is_empty() {
                break;
            }
        }
        self.failures.extend(lines);
    }

    /// Changes an object in all ways and deletes it, while both servers watch.
    fn watch_changes(&mut self, resource: &Resource, sample: &Sample) -> Result<(), Value> {
        let Resource { collection, .. } = resource;
        let watched =
            format!("{collection}?watch=1&timeoutSeconds={START}&fieldSelector=metadata.name%3D{}", sample.name);
        let open = |accept| (accept, self.writer.watch(&watched, accept), self.reader.watch(&watched, accept));
        let watches: Vec<_> = suitable(resource, &[JSON, PROTOBUF, TABLE, METADATA]).into_iter().map(open).collect();

        let path = format!("{collection}/{}", sample.name);
        for media in suitable(resource, &[JSON, YAML, PROTOBUF, MERGE, STRATEGIC, JSON_PATCH, APPLY]) {
            self.change(&path, media)?;
        }
        for media in suitable(resource, &[JSON, PROTOBUF, MERGE, STRATEGIC]).into_iter().filter(|_| resource.has_status)
        {
            self.change_status(&path, media)?;
        }
        self.finalize(resource, &path)?;

        for (accept, expected, found) in watches {
            let expected = self.writer.events(expected);
            let found = self.reader.events(found);
            let what = format!("WATCH {path} {accept}");
            match found.last() {
                Some(last) if last["type"] == "DELETED" => {
                    self.failures.extend(differences(&what, &expected.into(), &found.into(), &[]));
                }
                last => self.failures.push(format!("{what} ends with {last:?}")),
            }
        }
        Ok(())
    }

    /// Stores an object again, so that the reader's next write finds the writer's form, also in its watch cache.
    fn rewrite(&mut self, path: &str) -> Result<Value, Value> {
        self.rewrites += 1;
        let patch = json!({"metadata": {"labels": {"rewrite": self.rewrites.to_string()}}});
        let object = self.writer.send(Method::PATCH, path, MERGE, &patch)?;
        let version = object["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        self.reader.get(&format!("{path}?resourceVersion={version}"), JSON)
    }

    fn change(&mut self, path: &str, media: &str) -> Result<(), Value> {
        let mut object = self.rewrite(path)?;
        let text = format!("{ODD_TEXT}{media}");
        let metadata = json!({"name": object["metadata"]["name"], "annotations": {"changed": text}});
        let patch = match media {
            MERGE | STRATEGIC => json!({"metadata": metadata}),
            JSON_PATCH => json!([{"op": "add", "path": "/metadata/annotations/changed", "value": text}]),
            APPLY => json!({"apiVersion": object["apiVersion"], "kind": object["kind"], "metadata": metadata}),
            _ => {
                object["metadata"]["annotations"]["changed"] = text.into();
                return self.write(Method::PUT, path, media, &object);
            }
        };
        self.write(Method::PATCH, path, media, &patch)
    }

    fn change_status(&mut self, path: &str, media: &str) -> Result<(), Value> {
        let mut object = self.rewrite(path)?;
        // The servers would undo a change of their own conditions, and an answered request cannot change.
        let fixed = ["APIService", "CustomResourceDefinition", "FlowSchema", "PodCertificateRequest"];
        if !fixed.iter().any(|kind| object["kind"] == *kind)
            && let Some(condition) = object.pointer_mut("/status/conditions/0")
        {
            condition["reason"] = format!("Reason{}", self.rewrites).into();
        }
        let path = format!("{path}/status");
        match media {
            MERGE | STRATEGIC => self.write(Method::PATCH, &path, media, &json!({"status": object["status"]})),
            _ => self.write(Method::PUT, &path, media, &object),
        }
    }

    /// Sends a write to the reader, and compares the answer with that of a dry run at the writer.
    fn write(&mut self, method: Method, path: &str, media: &str, body: &Value) -> Result<(), Value> {
        let what = format!("{method} {path} {media}");
        let query = if media == APPLY { "fieldManager=applier&force=true" } else { "fieldManager=editor" };
        let mut dry_body = body.clone();
        if method == Method::DELETE {
            dry_body["dryRun"] = json!(["All"]);
        }
        let expected = self.writer.send(method.clone(), &format!("{path}?{query}&dryRun=All"), media, &dry_body);
        let found = self.reader.send(method, &format!("{path}?{query}"), media, body);
        match (expected, found) {
            (Ok(expected), Ok(found)) => self.failures.extend(differences(&what, &expected, &found, OF_WRITE)),
            (expected, found) => return Err(json!([what, expected.err(), found.err()])),
        }
        Ok(())
    }

    /// Deletes an object that has a finalizer, and then removes that.
    fn finalize(&mut self, resource: &Resource, path: &str) -> Result<(), Value> {
        // The finalizer of a definition is the servers' own.
        if resource.kind == "CustomResourceDefinition" {
            self.rewrite(path)?;
            return self.delete(path, JSON);
        }
        let finalizers = |names: Value| json!({"metadata": {"finalizers": names}});
        let mut object = self.writer.send(Method::PATCH, path, MERGE, &finalizers(json!(["example.com/test"])))?;
        if resource.kind == "Namespace" {
            object["spec"] = json!({});
            self.writer.send(Method::PUT, &format!("{path}/finalize"), JSON, &object)?;
        }
        self.rewrite(path)?;
        self.delete(path, JSON)?;
        self.rewrite(path)?;
        self.write(Method::PATCH, path, MERGE, &finalizers(Value::Null))
    }

    fn delete(&mut self, path: &str, media: &str) -> Result<(), Value> {
        let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "gracePeriodSeconds": 0});
        self.write(Method::DELETE, path, media, &options)?;
        match self.writer.get(path, JSON) {
            Ok(object) if object["metadata"]["deletionTimestamp"].is_string() => Ok(()),
            Err(status) if status["code"] == 404 => Ok(()),
            Ok(answer) | Err(answer) => Err(json!(["after the deletion", answer])),
        }
    }
}
