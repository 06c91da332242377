//! Creates a copy of a custom resource, and deletes it again. Neither may affect the objects of the original.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use super::Driver;
use super::children::{Child, metadata, runs_to_completion};
use crate::check::experiment::ObjectId;
use crate::oracle::{Finding, FindingKind, StepEnd, is_keep_marker};

const SUFFIX: &str = "-copy";
/// Kinds that hold no data, so that nothing is gained by keeping them.
const STATELESS: [&str; 6] = ["CronJob", "DaemonSet", "Deployment", "Ingress", "Service", "StatefulSet"];

struct Pair {
    original: Value,
    copy: Value,
    /// The operator's objects from before the copy, except for those of other owners.
    before: Vec<Child>,
}

/// The values in a tree that are strings.
fn strings(value: &mut Value) -> Vec<&mut String> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter_mut().flat_map(strings).collect(),
        Value::Object(fields) => fields.values_mut().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

/// Whether `part` is a sequence of whole words of a name.
fn has_words(name: &str, part: &str) -> bool {
    !part.is_empty() && format!("-{name}-").contains(&format!("-{part}-"))
}

/// Whether the spec of a custom resource chooses a node port of this Service, which no other Service can then have.
fn chooses_node_port(original: &Value, child: &Child) -> bool {
    let spec = original.get("spec").map(Value::to_string).unwrap_or_default();
    let ports = child.object.pointer("/spec/ports").and_then(Value::as_array).into_iter().flatten();
    ports.filter_map(|port| port.get("nodePort")).any(|port| spec.contains(&port.to_string()))
}

/// A manifest with another name. Names that the spec chooses for the operator's objects are changed as well.
fn copy_of(original: &Value, children: &[Child]) -> Result<Value> {
    if let Some(child) = children.iter().find(|child| chooses_node_port(original, child)) {
        bail!("its spec sets a node port of {}; add a second object to the scenario", child.id);
    }
    let name = metadata(original).name();
    let mut fields = original.as_object().cloned().unwrap_or_default();
    for text in fields.get_mut("spec").into_iter().flat_map(strings) {
        let is_derived = |child: &&Child| has_words(child.name(), text) && !has_words(child.name(), name);
        if text.as_str() == name || children.iter().any(|child| child.name() == text.as_str()) {
            text.push_str(SUFFIX);
        } else if let Some(child) = children.iter().find(is_derived) {
            bail!("its spec seems to determine the name of {}; add a second object to the scenario", child.id);
        }
    }
    fields.remove("status");
    fields.insert(
        "metadata".into(),
        json!({"name": format!("{name}{SUFFIX}"), "labels": original.pointer("/metadata/labels")}),
    );
    Ok(fields.into())
}

impl Pair {
    /// How the copy has affected an object of the original, as the end of a sentence.
    fn damage(&self, old: &Child, now: &[Child], is_deleted: bool) -> Option<&'static str> {
        let [name, copy_name] = [&self.original, &self.copy].map(|object| metadata(object).name());
        let is_named_after_original = has_words(old.name(), name);
        let Some(new) = now.iter().find(|new| new.uid() == old.uid()) else {
            // An object that serves all custom resources may be replaced when their number changes.
            let is_shared = !old.has_owner() && !is_named_after_original;
            let is_replaced = is_shared && now.iter().any(|new| new.id.resource == old.id.resource);
            return (!is_replaced).then_some("is deleted because of another custom resource");
        };
        if old.has_owner() && !new.is_owned_by(&self.original) {
            return Some("is taken over by another custom resource");
        }
        let [was, is] = [old, new].map(|child| json!([child.object.get("spec"), child.object.get("data")]).to_string());
        if is != was && is.replace(copy_name, name) == was {
            return Some("is overwritten with the content for another custom resource");
        }
        if is_deleted || !old.has_owner() || new.is_owned_by(&self.copy) {
            return None;
        }

        let of_copy = Vec::from_iter(now.iter().filter(|child| child.is_owned_by(&self.copy)));
        let of_original = now.iter().filter(|child| child.is_owned_by(&self.original));
        let is_similar = |child: &&Child| child.id.resource == old.id.resource;
        let lacks_counterpart =
            of_copy.iter().copied().filter(is_similar).count() < of_original.filter(is_similar).count();
        if lacks_counterpart && !is_named_after_original && (!of_copy.is_empty() || self.has_same_status()) {
            return Some("has no counterpart for a second custom resource; derive its name from that of its owner");
        }
        of_copy
            .iter()
            .any(|other| self.selects(new, other))
            .then_some("also selects the pods of another custom resource")
    }

    fn has_same_status(&self) -> bool {
        self.copy.get("status").is_some_and(|status| self.original.get("status") == Some(status))
    }

    /// Whether a Service selects the pods of a workload, by labels that the spec has not chosen.
    fn selects(&self, service: &Child, workload: &Child) -> bool {
        let path = if workload.id.kind == "Pod" { "/metadata/labels" } else { "/spec/template/metadata/labels" };
        let selector = service.object.pointer("/spec/selector").and_then(Value::as_object);
        let Some((selector, labels)) = selector.zip(workload.object.pointer(path)) else { return false };
        let spec = self.original.get("spec").map(Value::to_string).unwrap_or_default();
        service.id.kind == "Service"
            && !selector.is_empty()
            && selector.iter().all(|(key, value)| labels.get(key) == Some(value) && !spec.contains(&value.to_string()))
    }

    /// Whether an object of the deleted copy remains, without a sign that this is intended.
    fn is_left_behind(&self, child: &Child) -> bool {
        let own = metadata(&child.object);
        let is_marked =
            own.labels().iter().chain(own.annotations().iter()).any(|(key, value)| is_keep_marker(key, value));
        has_words(child.name(), metadata(&self.copy).name()) && !child.has_owner() && !is_marked
    }
}

impl Driver<'_> {
    pub(super) async fn add_second_object(&mut self, id: &ObjectId) -> Result<Vec<Finding>> {
        let original = self.read(&id.resource, &id.namespace, &id.name).await?.context("it is gone")?;
        let mut before = self.children().await?;
        before.retain(|child| child.is_owned_by(&original) || !child.has_owner());
        let manifest = copy_of(&original, &before)?;
        before.retain(|child| !runs_to_completion(&child.object));

        let copy_id = ObjectId { name: metadata(&manifest).name().into(), ..id.clone() };
        let changes = self.fork.injector().activity().changes;
        let mut pair = Pair { original, copy: manifest, before };
        let findings = self.change_copy(&mut pair, &copy_id, false).await?;
        if !findings.is_empty() {
            return Ok(findings);
        }
        if self.fork.injector().activity().changes == changes {
            self.note(&format!("The operator does nothing for a second {}.", id.kind));
        }
        self.change_copy(&mut pair, &copy_id, true).await
    }

    /// Creates or deletes the copy, and returns the findings that last.
    async fn change_copy(&mut self, pair: &mut Pair, id: &ObjectId, deletes: bool) -> Result<Vec<Finding>> {
        let gvr = self.objects.resource(&id.resource, None).await?;
        let mut owned = self.children().await?;
        owned.retain(Child::has_owner);
        let action = format!("a user {} a second object, {id}", if deletes { "deletes" } else { "creates" });
        let start = self.fork.injector().elapsed();
        let deadline = self.announce(&action);
        if deletes {
            self.fork.admin().delete(&gvr, &id.namespace, &id.name, &json!({})).await?;
        } else {
            pair.copy = self.fork.admin().create(&gvr, &id.namespace, &pair.copy).await?;
        }

        loop {
            let mut findings = self.rest().await?;
            let mut leftovers = Vec::new();
            if findings.is_empty() {
                let copy = self.read(&id.resource, &id.namespace, &id.name).await?;
                let now = self.children().await?;
                findings = self.refused_since(start);
                match copy {
                    Some(_) if deletes => {
                        self.judge(StepEnd::Settled).await?;
                        let pending = self.observation().pending_deletions().into_iter();
                        findings.extend(pending.filter(|finding| finding.object == id.to_string()));
                    }
                    Some(copy) => pair.copy = copy,
                    None => {
                        // Removing an owner reference is the usual way to keep an object.
                        let is_released = |child: &Child| owned.iter().any(|earlier| earlier.uid() == child.uid());
                        let left = now.iter().filter(|child| pair.is_left_behind(child) && !is_released(child));
                        leftovers.extend(left.map(|child| child.id.clone()));
                    }
                }
                let damaged = pair.before.iter().filter_map(|old| Some((&old.id, pair.damage(old, &now, deletes)?)));
                findings
                    .extend(damaged.filter_map(|(id, how)| self.unless_excused(id, FindingKind::Interference, how)));
                let leaked = leftovers.extract_if(.., |id| STATELESS.contains(&id.kind.as_str()));
                let how = "outlives its custom resource; give it an owner reference";
                findings.extend(leaked.filter_map(|id| self.unless_excused(&id, FindingKind::LeakedObject, how)));
            }

            if findings.is_empty() || self.supervisor.now >= deadline {
                for id in leftovers {
                    self.note(&format!(
                        "{id} outlives its custom resource. Unless that is intended, give it an owner."
                    ));
                }
                findings.iter_mut().for_each(|finding| finding.step.clone_from(&action));
                return Ok(findings);
            }
        }
    }

    fn unless_excused(&self, id: &ObjectId, kind: FindingKind, predicate: &str) -> Option<Finding> {
        (!self.is_excused([&id.kind, &id.namespace, &id.name], kind)).then(|| id.finding(kind, "", predicate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spec_that_sets_a_node_port_is_not_copied() {
        let [kind, resource, namespace, name] = ["Service", "services", "default", "shop"].map(String::from);
        let object = json!({"metadata": {"name": "shop"}, "spec": {"ports": [{"port": 80, "nodePort": 30080}]}});
        let children = [Child { id: ObjectId { kind, resource, namespace, name }, object }];
        let site = |port: u16| json!({"metadata": {"name": "shop"}, "spec": {"port": port}});

        assert!(copy_of(&site(30080), &children).unwrap_err().to_string().contains("node port"));
        assert_eq!(metadata(&copy_of(&site(80), &children).unwrap()).name(), "shop-copy");
    }
}
