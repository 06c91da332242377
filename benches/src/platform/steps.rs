//! The steps, on one side. Each answer is checked, so that a server that fails cannot look fast.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::Method;
use kelson_objects::documents::ApiResourceList;
use kelson_objects::{List, json_object};
use kelson_wire::kube::Kubeconfig;
use prost::Message;
use serde_json::Value;

use super::client::{Client, eventually, expect, expect_count, expect_refusal};
use super::meter::Requests::{Once, Repeated};
use super::meter::{Meter, scaled};
use super::objects::{Definition, object};
use super::webhook::Webhook;
use crate::api::load::Encoding::{self, Json, Protobuf, View};
use crate::report::figures::Figures;

const CLIENTS: usize = 8;
const POLICIES: usize = 20;
/// At the scale 1: Deployments and the pods of each of three steps, custom objects, and the fewest lists of a step.
const WORKLOADS: usize = 1_000;
const BUCKETS: usize = 3_000;
const LISTS: usize = 20;

const PODS: &str = "/api/v1/namespaces/platform/pods";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

const TABLE: Encoding = View("application/json;as=Table;v=v1;g=meta.k8s.io");
const METADATA: Encoding = View("application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io");
const DISCOVERY: Encoding = View("application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList");

/// Runs all steps on a fresh control plane. An administrator prepares them, and the user of `token` is measured.
pub async fn all(mut meter: Meter<'_>, token: String, definitions: &[Definition]) -> Result<Vec<Figures>> {
    let kubeconfig = meter.programs.kubeconfig.clone();
    let admin = Client::new(&kubeconfig)?;
    let user =
        Client::new(&Kubeconfig { token, client_certificate: Vec::new(), client_key: Vec::new(), ..kubeconfig })?;

    admin.create("/api/v1/namespaces", object("namespace", 0)).await?;
    admin.create(&format!("{RBAC}/clusterroles"), object("role", 0)).await?;
    admin.create(&format!("{RBAC}/clusterrolebindings"), object("role-binding", 0)).await?;
    eventually(async || expect_count(&user.get(PODS, Json).await?, "items", 0)).await?;
    expect_refusal(user.create("/api/v1/namespaces", object("namespace", 0)).await, "403 Forbidden")?;
    meter.settle().await?;

    deployments(&mut meter, &user).await?;
    let pods = pods(&mut meter, &user, &admin).await?;
    custom_objects(&mut meter, &user, pods).await?;
    provider(&mut meter, &user, definitions).await?;
    meter.idle().await
}

async fn deployments(meter: &mut Meter<'_>, user: &Client) -> Result<()> {
    let count = scaled(WORKLOADS, meter.scale);
    for (name, requests, replicas, generation) in [
        ("apply-new", Once(CLIENTS, count), "2", 1),
        ("apply-unchanged", Repeated(CLIENTS, count), "2", 1),
        ("apply-changed", Once(CLIENTS, count), "3", 2),
    ] {
        let apply = async |number: usize| {
            let path = format!("/apis/apps/v1/namespaces/platform/deployments/app-{number}");
            user.apply(&path, object("deployment", number).replace("\"{REPLICAS}\"", replicas), generation).await
        };
        meter.step(name, requests, apply).await?;
    }
    Ok(())
}

/// Returns the number of pods.
async fn pods(meter: &mut Meter<'_>, user: &Client, admin: &Client) -> Result<usize> {
    let count = scaled(WORKLOADS, meter.scale);
    let create =
        async |number: usize| expect(&user.create(PODS, object("pod", number)).await?, "/status/phase", "Pending");
    meter.step("pod", Once(CLIENTS, count), &create).await?;

    let dry_run = format!("{PODS}?dryRun=All");
    let probe = object("pod", 3 * count);
    for number in 0..POLICIES {
        admin.create(&format!("{ADMISSION}/validatingadmissionpolicies"), object("policy", number)).await?;
        admin.create(&format!("{ADMISSION}/validatingadmissionpolicybindings"), object("binding", number)).await?;
    }
    for number in 0..POLICIES {
        let registry = format!("blocked-{number}.example");
        let bad = probe.replace("registry.example", &registry);
        eventually(async || expect_refusal(user.create(&dry_run, bad.clone()).await, &registry)).await?;
    }
    meter.settle().await?;
    meter.step("pod-policies", Once(CLIENTS, count), async |number| create(count + number).await).await?;

    let webhook = Webhook::start(&meter.programs.certificates()).await?;
    admin.create(&format!("{ADMISSION}/validatingwebhookconfigurations"), webhook.configuration.clone()).await?;
    let is_called = async || {
        user.create(&dry_run, probe.clone()).await?;
        ensure!(webhook.calls() > 0, "the webhook is not called");
        Ok(())
    };
    eventually(is_called).await?;
    meter.settle().await?;
    let before = webhook.calls();
    meter.step("pod-webhook", Once(CLIENTS, count), async |number| create(2 * count + number).await).await?;
    let calls = webhook.calls() - before;
    ensure!(calls >= count, "the webhook was called for {calls} of {count} pods");
    Ok(3 * count)
}

/// Field 2 of a protobuf message. That is the object in Kubernetes' envelope, and the items in a list.
#[derive(Message)]
struct Contents {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    values: Vec<Bytes>,
}

async fn custom_objects(meter: &mut Meter<'_>, user: &Client, pods: usize) -> Result<()> {
    let crd = Definition::generated(0)?;
    let buckets = crd.path();
    let converted = buckets.replace("v1beta1", "v1beta2");
    user.create(CRDS, crd.body).await?;
    for path in [&buckets, &converted] {
        eventually(async || expect_count(&user.get(path, Json).await?, "items", 0)).await?;
    }
    meter.settle().await?;

    let count = scaled(BUCKETS, meter.scale);
    let path = |number: usize| format!("{buckets}/bucket-{number}");
    let apply = async |number: usize| user.apply(&path(number), object("bucket", number), 1).await;
    let has_status =
        |answer: Value, number: usize| expect(&answer, "/status/atProvider/id", format!("bucket-{number}"));
    let patch = async |number: usize| {
        let path = format!("{}/status?fieldManager=provider", path(number));
        let answer = user.write(Method::PATCH, &path, "application/merge-patch+json", object("bucket-status", number));
        has_status(answer.await?, number)
    };
    let get = async |number: usize| has_status(user.get(&path(number), Json).await?, number);
    meter.step("custom-new", Once(CLIENTS, count), &apply).await?;
    meter.step("custom-status", Once(CLIENTS, count), patch).await?;
    meter.step("custom-unchanged", Repeated(CLIENTS, count), &apply).await?;
    meter.step("custom-get", Repeated(CLIENTS, count), get).await?;

    let lists = Repeated(1, scaled(LISTS, meter.scale));
    let other_version = format!("{}/v1beta2", crd.group);
    for (name, path, encoding, field, pointer, expected) in [
        ("list", &buckets, Json, "items", "/items/0/status/atProvider/id", "bucket-0"),
        ("list-version", &converted, Json, "items", "/items/0/apiVersion", other_version.as_str()),
        ("list-table", &buckets, TABLE, "rows", "/rows/0/cells/1", "True"),
        ("list-metadata", &buckets, METADATA, "items", "/items/0/kind", "PartialObjectMetadata"),
    ] {
        let list = async |_| {
            let answer = user.get(path, encoding).await?;
            expect_count(&answer, field, count).and(expect(&answer, pointer, expected))
        };
        meter.step(name, lists, list).await?;
    }
    let list_pods = async |_| {
        let answer = user.send(Method::GET, PODS, Protobuf, ("", Bytes::new())).await?;
        let mut envelope = Contents::decode(answer.strip_prefix(b"k8s\0").context("the answer is not protobuf")?)?;
        let found = Contents::decode(envelope.values.pop().unwrap_or_default())?.values.len();
        ensure!(found == pods, "the answer has {found} pods, not {pods}");
        Ok(())
    };
    meter.step("list-protobuf", lists, list_pods).await?;
    let select = async |_| {
        let answer = user.get(&format!("{buckets}?labelSelector=claim%3Dclaim-0"), Json).await?;
        expect_count(&answer, "items", 1).and(expect(&answer, "/items/0/metadata/name", "bucket-0"))
    };
    meter.step("list-label", lists, select).await
}

/// The levels of aggregated discovery: the list, a group, a version and a resource.
#[json_object]
struct Discovery {
    items: List<Discovery>,
    metadata: kelson_objects::meta::ObjectMeta,
    versions: List<Discovery>,
    resources: List<Discovery>,
    resource: String,
}

/// A server may publish a new CRD with a delay. Requests that come too early are repeated, and charged to the step.
async fn provider(meter: &mut Meter<'_>, user: &Client, crds: &[Definition]) -> Result<()> {
    let is_established = async |crd: &Definition| {
        let served = ApiResourceList::from(user.get(&format!("/apis/{}/{}", crd.group, crd.version), Json).await?);
        ensure!(served.resources().iter().any(|resource| resource.name() == crd.plural), "it is not established");
        Ok(())
    };
    let create = async |number: usize| {
        let crd = &crds[number];
        user.create(CRDS, crd.body.clone()).await.with_context(|| crd.origin.clone())?;
        if number + 1 == crds.len() {
            eventually(async || is_established(crd).await).await.with_context(|| crd.origin.clone())?;
        }
        Ok(())
    };
    meter.step("crd", Once(CLIENTS, crds.len()), create).await?;

    let first_list = async |number: usize| {
        // As kubectl asks. Without a limit, kube-apiserver refuses lists until it has filled its cache.
        let path = format!("{}?limit=500", crds[number].path());
        let listed = eventually(async || expect_count(&user.get(&path, Json).await?, "items", 0)).await;
        listed.with_context(|| crds[number].origin.clone())
    };
    meter.step("crd-first-list", Once(CLIENTS, crds.len()), first_list).await?;

    let discover = async || {
        let all = Discovery::from(user.get("/apis", DISCOVERY).await?);
        for crd in crds {
            let groups = all.items().iter().filter(|group| group.metadata().name() == crd.group);
            let mut resources = groups.flat_map(|group| group.versions().iter()).flat_map(|one| one.resources().iter());
            ensure!(resources.any(|one| one.resource() == crd.plural), "{} is missing", crd.origin);
        }
        Ok(())
    };
    meter.step("discovery", Repeated(1, scaled(LISTS, meter.scale)), async |_| eventually(&discover).await).await?;

    // Servers build the document for the first request, so repetitions would hide its cost.
    let describe = async || {
        let document = user.get("/openapi/v2", Json).await?;
        let paths = document.get("paths").context("the answer has no paths")?;
        for crd in crds {
            ensure!(paths.get(crd.path()).is_some(), "{} is missing", crd.origin);
        }
        Ok(())
    };
    meter.step("openapi", Once(1, 1), async |_| eventually(&describe).await).await
}
