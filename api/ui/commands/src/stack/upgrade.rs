//! Protects the workloads that an earlier release deployed.
//!
//! That release translated the same Compose file into different pods. Replacing them would rerun Jobs and empty
//! anonymous volumes, although the user has changed nothing.

use anyhow::{Result, ensure};
use kelson_objects::Object;
use kelson_objects::apps::Deployment;
use kelson_objects::core::{Container, PodSpec};
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::Client;
use serde_json::{Value as Json, json};

use super::apply::{find, has_same_files, last_applied, resource_of};

/// The fields of a pod template that the earlier release never set, by the pointer to their parent.
const NEW_FIELDS: [(&str, &[&str]); 4] = [
    ("/metadata/annotations", &["kelson.dev/files-checksum"]),
    ("/spec/securityContext", &["seccompProfile", "fsGroup", "fsGroupChangePolicy"]),
    ("/spec/affinity", &["podAffinity"]),
    ("/spec", &["dnsPolicy"]),
];
const WORLD_READABLE: u64 = 0o004;

/// Gives each unchanged workload of an earlier release the pod template that it has in the cluster.
///
/// # Errors
/// If the new translation would harm a workload. The cluster is only read.
pub async fn keep_earlier_pods(client: &Client, stack: &str, objects: &mut [Json]) -> Result<()> {
    let mut changed_files = Vec::new();
    let mut risks = Vec::new();
    // Files come before the workloads that mount them.
    for object in objects {
        let gvr = resource_of(PartialObjectMetadata::of(object).kind())?;
        let name = PartialObjectMetadata::of(object).metadata().name().to_owned();
        if !["ConfigMap", "Secret", "Deployment", "DaemonSet", "Job"].contains(&gvr.kind) {
            continue;
        }
        let Some(current) = find(client, gvr, stack, &name).await? else { continue };
        if !has_same_files(current.json(), object) {
            changed_files.push((gvr.kind, name));
            continue;
        }
        let last = last_applied(&current);
        let (old, new) = (pod(&last), pod(object));
        if !old.is_present() || old.security_context().seccomp_profile().is_present() {
            continue;
        }

        let has_changed_file = new.volumes().iter().any(|volume| {
            let sources = [("ConfigMap", volume.config_map().name()), ("Secret", volume.secret().secret_name())];
            changed_files.iter().any(|(kind, name)| sources.contains(&(*kind, name.as_str())))
        });
        let shown = format!("{}/{name}", gvr.kind.to_lowercase());
        if !has_changed_file && comparable_template(&last) == comparable_template(object) {
            eprintln!("{shown} keeps the pod settings of an earlier release; --migrate replaces its pods");
            *Deployment::of_mut(object).spec_mut().template_mut() = Deployment::of(&last).spec().template().clone();
        } else if let Some(change) = changed_meaning(old, new) {
            risks.push(format!("{shown}: {change}"));
        } else if !has_changed_file && !is_edited(&old.containers()[0], &new.containers()[0]) {
            if gvr.kind == "Job" {
                risks.push(format!("{shown}: it would run again"));
            } else if old.volumes().iter().any(|volume| *volume.empty_dir().json() == json!({})) {
                risks.push(format!("{shown}: its anonymous volumes would be emptied"));
            }
        }
    }
    ensure!(
        risks.is_empty(),
        "an earlier release deployed this stack and translated Compose files differently:\n  {}\nnothing was changed; \
         review the output of --dry-run, and deploy with --migrate to accept it",
        risks.join("\n  ")
    );
    Ok(())
}

/// All kinds of workloads have their template where a Deployment has it.
fn pod(workload: &Json) -> &PodSpec {
    Deployment::of(workload).spec().template().spec()
}

/// A difference that can cut a service off from its data, even if the user expects new pods.
fn changed_meaning(old: &PodSpec, new: &PodSpec) -> Option<String> {
    let (before, after) = (&old.containers()[0], &new.containers()[0]);
    for variable in before.env().iter().filter(|variable| !is_plain(variable.value())) {
        if after.env().iter().any(|other| other.name() == variable.name() && other.value() != variable.value()) {
            return Some(format!("the value of {} would change", variable.name()));
        }
    }
    for mount in before.volume_mounts().iter() {
        let path = mount.mount_path();
        let Some(next) = after.volume_mounts().iter().find(|next| next.mount_path() == path) else { continue };
        let is_secret =
            |pod: &PodSpec, name: &str| pod.volumes().iter().any(|one| one.name() == name && one.secret().is_present());
        if next.sub_path() != mount.sub_path() {
            return Some(format!("{path} would show another part of its volume"));
        }
        if is_secret(new, next.name()) && !is_secret(old, mount.name()) {
            return Some(format!("{path} would no longer be readable by all users"));
        }
    }
    None
}

/// Whether a text has none of the characters that the earlier release interpreted differently.
fn is_plain(text: &str) -> bool {
    !text.contains(['$', '\\']) && !text.starts_with(['"', '\''])
}

/// Whether there is a difference that only a change of the Compose file explains.
fn is_edited(old: &Container, new: &Container) -> bool {
    // Host names now lose their underscores and capitals.
    let differs =
        |old: &str, new: &str| is_plain(old) && !old.replace('_', "-").eq_ignore_ascii_case(&new.replace('_', "-"));
    let command = |one: &Container| one.command().iter().chain(one.args().iter()).collect::<Vec<&str>>().join(" ");
    old.image() != new.image()
        || differs(&command(old), &command(new))
        || new.env().iter().any(|variable| {
            let earlier = old.env().iter().find(|earlier| earlier.name() == variable.name());
            earlier.is_none_or(|earlier| differs(earlier.value(), variable.value()))
        })
}

/// The pod template of a workload, without what the translation now adds by itself.
fn comparable_template(workload: &Json) -> Json {
    let mut template = Deployment::of(workload).spec().template().json().clone();
    for (parent, fields) in NEW_FIELDS {
        fields.iter().for_each(|field| remove(&mut template, parent, field));
    }
    // The port of an Ingress is now declared too, which has no effect on the pod.
    if let Some(Json::Array(ports)) = template.pointer_mut("/spec/containers/0/ports") {
        ports.retain(|port| port.get("hostPort").is_some());
    }
    for volume in items(&mut template, "/spec/volumes") {
        for list in ["/configMap/items", "/secret/items"] {
            for item in items(volume, list) {
                if item.get("mode").and_then(Json::as_u64).is_some_and(|mode| mode & WORLD_READABLE != 0) {
                    remove(item, "", "mode");
                }
            }
        }
        if volume.pointer("/configMap/items") == Some(&json!([{"key": "file", "path": "file"}])) {
            remove(volume, "/configMap", "items");
        }
    }
    // A ConfigMap is read-only, whatever its mount says.
    for volume in pod(workload).volumes().iter().filter(|volume| volume.config_map().is_present()) {
        for mount in items(&mut template, "/spec/containers/0/volumeMounts") {
            if mount.get("name").and_then(Json::as_str) == Some(volume.name()) {
                remove(mount, "", "readOnly");
            }
        }
    }
    for parent in ["/metadata", "/spec", "/spec/containers/0"] {
        if let Some(Json::Object(fields)) = template.pointer_mut(parent) {
            fields.retain(|_, value| *value != json!({}) && *value != json!([]));
        }
    }
    template
}

fn items<'v>(value: &'v mut Json, pointer: &str) -> &'v mut [Json] {
    value.pointer_mut(pointer).and_then(Json::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}

fn remove(value: &mut Json, parent: &str, field: &str) {
    if let Some(Json::Object(fields)) = value.pointer_mut(parent) {
        fields.remove(field);
    }
}
