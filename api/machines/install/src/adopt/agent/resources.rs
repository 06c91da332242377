//! Findings about the cluster: it is compared with a trial of Kelson's API server that has the same flags.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use bytes::Bytes;
use kelson_objects::documents::{ApiResourceList, PartialObjectMetadataList};
use kelson_programs::apiserver::trial::ApiTrial;
use kelson_wire::kube::Client;
use kelson_wire::store::Store;
use kelson_wire::url::{Escaped, format_url};

use super::checks::try_api_server;
use super::local::LocalMachine;
use crate::adopt::layout::API_SERVER;
use crate::adopt::protocol::Finding::{self, Blocker, Warning};
use crate::adopt::protocol::Layout;

const PAGE_KEYS: i64 = 200;
/// Most bytes of stored objects that are tried.
const MAX_SAMPLE_BYTES: usize = 64 << 20;
/// The trial would call the servers that these objects name.
const UNTRIED: [&str; 3] =
    ["apiregistration.k8s.io", "mutatingwebhookconfigurations", "validatingwebhookconfigurations"];

/// A resource in one version.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Resource {
    group: String,
    name: String,
    path: String,
    is_listable: bool,
}

pub async fn check(local: &LocalMachine<'_>) -> Result<Vec<Finding>> {
    let scratch = tempfile::tempdir()?;
    // The checks of the programs report these two failures.
    let Ok(adopted) = local.planner().arrange(Layout::Adopted) else { return Ok(Vec::new()) };
    let Ok(trial) = try_api_server(&adopted[API_SERVER].pod, scratch.path()).await else {
        return Ok(vec![Warning("resources and stored objects are not checked without Kelson's API server".into())]);
    };
    let compared = compare(local, &trial).await;
    Ok(compared.unwrap_or_else(|error| vec![Blocker(format!("cannot read the cluster: {error:#}"))]))
}

async fn compare(local: &LocalMachine<'_>, trial: &ApiTrial) -> Result<Vec<Finding>> {
    let cluster = kelson_process::client::new(&local.administrator()?, "kelson-adopt")?;
    let mut findings = Vec::new();

    let role = [("labelSelector", "node-role.kubernetes.io/control-plane")];
    let nodes: PartialObjectMetadataList = cluster.get_path("/api/v1/nodes", &role).await?;
    if nodes.items().len() > local.request.members.len() {
        findings.push(Blocker("a Node of the control plane has no member of etcd: delete it, or join it anew".into()));
    }

    // Custom resources and extension servers have other values of this label.
    let built_in = [("labelSelector", "kube-aggregator.kubernetes.io/automanaged=onstart")];
    let versions: PartialObjectMetadataList =
        cluster.get_path("/apis/apiregistration.k8s.io/v1/apiservices", &built_in).await?;
    let theirs = resources(&cluster, &versions).await?;
    let ours = resources(&trial.client, &versions).await?;
    for Resource { group, name, path, is_listable } in theirs.difference(&ours) {
        let has_other_version = ours.iter().any(|other| other.group == *group && other.name == *name);
        if *is_listable && !has_other_version && has_objects(&cluster, path).await? {
            findings.push(Blocker(format!("Kelson does not serve {path}: delete its objects")));
        } else {
            findings.push(Warning(format!("Kelson does not serve {path}")));
        }
    }

    for (key, value) in samples(local).await? {
        let present = trial.store.get(key.clone()).await?.object.map_or(0, |object| object.mod_revision);
        trial.store.put(key, value, present, 0).await?;
    }
    for resource in ours.iter().filter(|resource| resource.is_listable && resource.name != "componentstatuses") {
        if let Err(error) = trial.client.get_path::<PartialObjectMetadataList>(&resource.path, &[]).await {
            let name = &resource.name;
            findings.push(Blocker(format!("Kelson cannot read some {name}: write them again with kubectl ({error})")));
        }
    }
    Ok(findings)
}

/// `versions` are APIServices, with names such as `v1.apps`.
async fn resources(client: &Client, versions: &PartialObjectMetadataList) -> Result<BTreeSet<Resource>> {
    let mut found = BTreeSet::new();
    for service in versions.items() {
        let (version, group) = service.metadata().name().split_once('.').unwrap_or_default();
        let base =
            if group.is_empty() { format_url!("/api/{}", version) } else { format_url!("/apis/{}/{}", group, version) };
        let listed: ApiResourceList = match client.get_path(&base, &[]).await {
            Err(error) if error.is_not_found() => continue,
            listed => listed?,
        };
        for resource in listed.resources() {
            let name = resource.name().to_owned();
            let path = format!("{base}/{}", Escaped::Path(&name));
            found.insert(Resource { group: group.into(), name, path, is_listable: resource.verbs().contains("list") });
        }
    }
    Ok(found)
}

async fn has_objects(client: &Client, path: &str) -> Result<bool> {
    let listed: PartialObjectMetadataList = client.get_path(path, &[("limit", "1")]).await?;
    Ok(!listed.items().is_empty())
}

/// One stored object for each resource and [`format_of`].
async fn samples(local: &LocalMachine<'_>) -> Result<Vec<(Bytes, Bytes)>> {
    let prefix = local.manifests[API_SERVER].pod.flag("etcd-prefix").unwrap_or("/registry").trim_matches('/');
    let prefix = format!("/{prefix}/");
    let (transfer, _) = local.connect(&local.member.client_url).await?;
    let mut samples = BTreeMap::new();
    let mut bytes = 0;
    let mut start = Bytes::from(prefix.clone());
    loop {
        let page = transfer.page(start.clone(), 0, PAGE_KEYS).await?;
        for pair in &page.kvs {
            let key = String::from_utf8_lossy(&pair.key);
            let Some(resource) = key.strip_prefix(prefix.as_str()).and_then(|rest| rest.split('/').next()) else {
                return Ok(samples.into_values().collect());
            };
            if bytes < MAX_SAMPLE_BYTES && !UNTRIED.contains(&resource) {
                samples.entry((resource.to_owned(), format_of(&pair.value).to_vec())).or_insert_with(|| {
                    bytes += pair.value.len();
                    // A part of the page would keep all of it in memory.
                    (Bytes::copy_from_slice(&pair.key), Bytes::copy_from_slice(&pair.value))
                });
            }
        }
        match page.kvs.last().filter(|_| page.more) {
            Some(last) => start = [&last.key[..], b"\0"].concat().into(),
            None => return Ok(samples.into_values().collect()),
        }
    }
}

/// The start of a value that says how it is stored: the provider and key of its encryption, or its version and kind.
fn format_of(value: &[u8]) -> &[u8] {
    let length = match value {
        [b'k', b'8', b's', 0, 0x0a, type_length, ..] => 6 + usize::from(*type_length),
        // `k8s:enc:PROVIDER:VERSION:KEY:`
        [b'k', b'8', b's', b':', ..] => value.split_inclusive(|byte| *byte == b':').take(5).map(<[u8]>::len).sum(),
        _ => 1,
    };
    &value[..length.min(value.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_grouped_by_their_key_or_their_kind() {
        assert_eq!(format_of(b"k8s:enc:aescbc:v1:key1:a:b"), b"k8s:enc:aescbc:v1:key1:");
        let secret = b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12rest";
        assert_eq!(format_of(secret), &secret[..18]);
        assert_eq!(format_of(b"{\"kind\":1}"), b"{");
        for length in 0..18 {
            assert!(format_of(&secret[..length]).len() <= length);
        }
    }
}
