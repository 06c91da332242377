//! Stacks, services and tasks as rows.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use kelson_managed::compose::{MANAGED_LABEL, SERVICE_LABEL, STACK_LABEL};
use kelson_wire::kube::{Client, Gvr, ListParams};
use serde_json::Value as Json;

use super::apply::of_stack;

/// Kinds that a service can be, with the name of its mode and the fields of its running and wanted pods.
const MODES: [(Gvr, &str, &str, &str); 3] = [
    (Gvr::DEPLOYMENTS, "replicated", "/status/readyReplicas", "/spec/replicas"),
    (Gvr::DAEMON_SETS, "global", "/status/numberReady", "/status/desiredNumberScheduled"),
    (Gvr::JOBS, "job", "/status/succeeded", "/spec/completions"),
];

/// Rows of text under the names of their columns.
pub struct Listing {
    pub columns: &'static [&'static str],
    pub rows: Vec<Vec<String>>,
}

impl Listing {
    /// An object for each row, whose keys are the names of the columns in lower case.
    pub fn to_json(&self) -> Json {
        let keys = || self.columns.iter().map(|column| column.to_lowercase());
        self.rows.iter().map(|row| keys().zip(row.iter().cloned()).collect::<Json>()).collect()
    }
}

fn text<'j>(object: &'j Json, path: &str) -> &'j str {
    object.pointer(path).and_then(Json::as_str).unwrap_or_default()
}

fn number(object: &Json, path: &str) -> u64 {
    object.pointer(path).and_then(Json::as_u64).unwrap_or_default()
}

/// `docker stack ls`.
pub async fn stacks(client: &Client) -> Result<Listing> {
    let params =
        ListParams { label_selector: format!("{}={}", MANAGED_LABEL.0, MANAGED_LABEL.1), ..ListParams::default() };
    let mut services: BTreeMap<String, usize> = BTreeMap::new();
    for (gvr, ..) in MODES {
        for object in client.list::<Json>(&gvr, "", &params).await?.items {
            let stack = object["metadata"]["labels"][STACK_LABEL].as_str().unwrap_or_default();
            *services.entry(stack.to_owned()).or_default() += 1;
        }
    }
    let rows = services.into_iter().map(|(stack, count)| vec![stack, count.to_string()]).collect();
    Ok(Listing { columns: &["NAME", "SERVICES"], rows })
}

/// `docker stack services`.
pub async fn services(client: &Client, stack: &str) -> Result<Listing> {
    let published = client.list::<Json>(&Gvr::SERVICES, stack, &of_stack(stack)).await?.items;
    let mut rows = Vec::new();
    for (gvr, mode, running, wanted) in MODES {
        for object in client.list::<Json>(&gvr, stack, &of_stack(stack)).await?.items {
            let name = text(&object, "/metadata/name").to_owned();
            let own = published.iter().filter(|service| {
                service["metadata"]["labels"][SERVICE_LABEL] == *name && service["spec"]["type"] == "LoadBalancer"
            });
            let ports = own.flat_map(|service| service["spec"]["ports"].as_array().into_iter().flatten());
            let port = |port: &Json| {
                let protocol = text(port, "/protocol").to_lowercase();
                format!("*:{}->{}/{protocol}", number(port, "/port"), number(port, "/targetPort"))
            };
            let ports = ports.map(port).collect::<Vec<_>>().join(", ");
            let replicas = format!("{}/{}", number(&object, running), number(&object, wanted));
            let image = text(&object, "/spec/template/spec/containers/0/image").to_owned();
            rows.push(vec![name, mode.to_owned(), replicas, image, ports]);
        }
    }
    if rows.is_empty() {
        bail!("there is no stack {stack}");
    }
    rows.sort();
    Ok(Listing { columns: &["NAME", "MODE", "REPLICAS", "IMAGE", "PORTS"], rows })
}

/// `docker stack ps`.
pub async fn tasks(client: &Client, stack: &str) -> Result<Listing> {
    let params = ListParams { label_selector: format!("{STACK_LABEL}={stack}"), ..ListParams::default() };
    let pods = client.list::<Json>(&Gvr::PODS, stack, &params).await?.items;
    if pods.is_empty() {
        bail!("there are no tasks of a stack {stack}");
    }
    let mut rows = Vec::new();
    for pod in &pods {
        let status = &pod["status"];
        let containers = status["containerStatuses"].as_array().map(Vec::as_slice).unwrap_or_default();
        let waiting = containers.iter().find_map(|one| one["state"]["waiting"]["reason"].as_str());
        let condition = status["conditions"].as_array().into_iter().flatten().find(|one| one["status"] == "False");
        let message = condition.and_then(|condition| condition["message"].as_str()).unwrap_or_default();
        rows.push(vec![
            text(pod, "/metadata/name").to_owned(),
            pod["metadata"]["labels"][SERVICE_LABEL].as_str().unwrap_or_default().to_owned(),
            text(pod, "/spec/containers/0/image").to_owned(),
            text(pod, "/spec/nodeName").to_owned(),
            waiting.unwrap_or_else(|| text(status, "/phase")).to_owned(),
            containers.iter().map(|one| number(one, "/restartCount")).sum::<u64>().to_string(),
            message.to_owned(),
        ]);
    }
    Ok(Listing { columns: &["NAME", "SERVICE", "IMAGE", "NODE", "STATE", "RESTARTS", "MESSAGE"], rows })
}
