//! Compares the resources that the cluster serves with those that Kelson serves from a copy of its data.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use kelson_objects::documents::{ApiResourceList, PartialObjectMetadataList};
use kelson_programs::rehearsal::names_where;
use kelson_wire::kube::Client;
use kelson_wire::url::{Escaped, format_url};

use crate::adopt::protocol::Finding::{self, Blocker, Warning};

/// A resource in one version.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Resource {
    group: String,
    name: String,
    path: String,
    is_listable: bool,
}

/// Custom resources are compared only if the copy `is_whole`. Those in `converted` need a webhook, and are not read.
pub async fn compare(cluster: &Client, copy: &Client, is_whole: bool, converted: &[String]) -> Result<Vec<Finding>> {
    // Aggregated APIs lack this label, and custom resources have another value than built-in ones.
    let selector = ["kube-aggregator.kubernetes.io/automanaged", if is_whole { "" } else { "=onstart" }].concat();
    let versions: PartialObjectMetadataList = cluster
        .get_path("/apis/apiregistration.k8s.io/v1/apiservices", &[("labelSelector", selector.as_str())])
        .await?;
    let theirs = resources(cluster, &versions).await?;
    let ours = resources(copy, &versions).await?;
    let mut findings = Vec::new();
    let mut unserved: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for Resource { group, name, path, is_listable } in theirs.difference(&ours) {
        let has_other_version = ours.iter().any(|other| other.group == *group && other.name == *name);
        if *is_listable && !has_other_version && has_objects(cluster, path).await? {
            findings.push(Blocker(format!(
                "Kelson does not serve {path}, which has objects: stop using this API, or try again if it is new"
            )));
        } else {
            let version = path.strip_suffix(name.as_str()).unwrap_or(path).trim_end_matches('/');
            unserved.entry(version).or_default().push(name);
        }
    }
    for (version, names) in unserved {
        findings.push(Warning(format!("Kelson does not serve these resources of {version}: {}", names.join(", "))));
    }

    for Resource { group, name, path, is_listable } in &ours {
        let is_read = *is_listable && name != "componentstatuses" && !converted.contains(&format!("{name}.{group}"));
        if is_read && let Err(error) = names_where(copy, path, &|_| false).await {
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
