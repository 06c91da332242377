//! Deletes and edits an object of the operator, as a user or another controller might.
//!
//! An operator may leave a field or an object to others. A restart shows its intent: what it repairs then, it should
//! have repaired before.

use anyhow::{Context, Result, ensure};
use kelson_wire::kube::PatchKind;
use serde_json::{Value, json};

use super::Driver;
use super::children::{Child, metadata, runs_to_completion};
use crate::check::experiment::ObjectId;
use crate::oracle::{Finding, FindingKind};

/// Kinds that follow from a spec alone, so that their absence is never intended.
const DECLARED: [&str; 12] = [
    "ConfigMap",
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Ingress",
    "NetworkPolicy",
    "PodDisruptionBudget",
    "Role",
    "RoleBinding",
    "Service",
    "ServiceAccount",
    "StatefulSet",
];
/// Most entries of a map that are edited.
const MAX_ENTRIES: usize = 8;
const MISSING_WATCH: &str = "a restart repairs it; watch this kind, and do not filter out these events";

struct Edit {
    pointer: String,
    before: Value,
    after: Value,
}

/// The edits that users commonly make to an object of this kind.
fn edits(child: &Child) -> Vec<Edit> {
    let entries = |map: &str| {
        let keys = child.object.pointer(map).and_then(Value::as_object).into_iter().flat_map(|map| map.keys());
        Vec::from_iter(keys.take(MAX_ENTRIES).map(|key| format!("{map}/{}", key.replace('~', "~0").replace('/', "~1"))))
    };
    let pointers = match &*child.id.kind {
        "ConfigMap" if !is_immutable(child) => entries("/data"),
        "Service" => [entries("/spec/selector"), vec!["/spec/ports/0/targetPort".into()]].concat(),
        "DaemonSet" | "Deployment" | "StatefulSet" => {
            vec!["/spec/replicas".into(), "/spec/template/spec/containers/0/image".into()]
        }
        _ => Vec::new(),
    };
    let edit = |pointer: String| {
        let before = child.object.pointer(&pointer)?.clone();
        // A digit keeps names, tags and numbers valid. Nothing can be appended to a document, except for white space.
        let after = match before.as_str() {
            Some(text) if text.ends_with(['}', ']', '\n']) => json!(format!("{text}\n")),
            Some(text) => json!(format!("{text}1")),
            None => json!(before.as_i64()? + 1),
        };
        Some(Edit { pointer, before, after })
    };
    pointers.into_iter().filter_map(edit).collect()
}

fn is_immutable(child: &Child) -> bool {
    child.object.get("immutable") == Some(&Value::Bool(true))
}

impl Driver<'_> {
    pub(super) async fn cause_drift(&mut self, id: &ObjectId) -> Result<Vec<Finding>> {
        let child = self.child(id).await?.context("it is gone")?;
        let findings = self.delete_child(&child).await?;
        match self.child(id).await? {
            Some(replacement) if findings.is_empty() => self.edit_child(&replacement).await,
            _ => Ok(findings),
        }
    }

    async fn child(&self, id: &ObjectId) -> Result<Option<Child>> {
        Ok(self.children().await?.into_iter().find(|child| child.id == *id))
    }

    async fn delete_child(&mut self, child: &Child) -> Result<Vec<Finding>> {
        let id = &child.id;
        let is_required = self.is_required(child).await?;
        let injector = self.fork.injector();
        let known = injector.trace().requests.len();
        let is_replaced =
            || injector.requests_since(known).iter().any(|one| one.created && one.resource == id.resource);

        let action = format!("a user deletes {id}");
        let deadline = self.announce(&action);
        let gvr = self.objects.resource(&id.resource, None).await?;
        self.fork
            .admin()
            .delete(&gvr, &id.namespace, child.name(), &json!({"propagationPolicy": "Background"}))
            .await?;
        loop {
            let endless = self.rest().await?;
            if !endless.is_empty() || is_replaced() {
                return Ok(endless);
            }
            if self.supervisor.now >= deadline {
                break;
            }
        }
        ensure!(self.read(&id.resource, &id.namespace, child.name()).await?.is_none(), "its deletion is still pending");

        self.resync().await?;
        if !is_replaced() && !is_required {
            self.note(&format!("The operator does not recreate {id} after its deletion."));
            return Ok(Vec::new());
        }
        let mut finding = id.finding(FindingKind::UnrepairedDrift, &action, "is not recreated after its deletion");
        finding.details.push(if is_replaced() { MISSING_WATCH } else { "not even a restart repairs it" }.into());
        Ok(vec![finding])
    }

    /// Whether the object must exist for as long as its controller does.
    async fn is_required(&self, child: &Child) -> Result<bool> {
        let owners = metadata(&child.object).owner_references();
        let Some(reference) = owners.iter().find(|owner| owner.controller() == Some(true)) else { return Ok(false) };
        let group = reference.api_version().split_once('/').map_or("", |(group, _)| group);
        let resource = format!("{}.{group}", reference.kind());
        let Some(owner) = self.read(&resource, &child.id.namespace, reference.name()).await? else { return Ok(false) };

        let is_task = runs_to_completion(&owner)
            || self
                .children()
                .await?
                .iter()
                .any(|other| other.is_owned_by(&owner) && runs_to_completion(&other.object));
        Ok(DECLARED.contains(&child.id.kind.as_str()) && !is_task && !is_immutable(child))
    }

    async fn edit_child(&mut self, child: &Child) -> Result<Vec<Finding>> {
        let id = &child.id;
        let mut edits = edits(child);
        if edits.is_empty() {
            return Ok(Vec::new());
        }
        let action = format!("a user edits {id}");
        let deadline = self.announce(&action);
        self.replace_fields(child, &edits, |edit| &edit.after).await?;
        loop {
            let endless = self.rest().await?;
            self.take_reverted(child, &mut edits).await?;
            if !endless.is_empty() || edits.is_empty() {
                return Ok(endless);
            }
            if self.supervisor.now >= deadline {
                break;
            }
        }

        self.resync().await?;
        let fields = |edits: &[Edit]| Vec::from_iter(edits.iter().map(|edit| edit.pointer.as_str())).join(", ");
        let reverted = self.take_reverted(child, &mut edits).await?;
        if reverted.is_empty() {
            self.note(&format!("The operator leaves an edit of {id} in place: {}.", fields(&edits)));
            self.replace_fields(child, &edits, |edit| &edit.before).await?;
            return self.rest().await;
        }
        let mut finding = id.finding(FindingKind::UnrepairedDrift, &action, "is not restored after an edit");
        finding.details = vec![format!("edited: {}", self.recorder.redact(&fields(&reverted))), MISSING_WATCH.into()];
        Ok(vec![finding])
    }

    async fn replace_fields(&self, child: &Child, edits: &[Edit], value: fn(&Edit) -> &Value) -> Result<()> {
        let gvr = self.objects.resource(&child.id.resource, None).await?;
        let patch = Vec::from_iter(
            edits.iter().map(|edit| json!({"op": "replace", "path": edit.pointer, "value": value(edit)})),
        );
        self.fork.admin().patch::<Value>(&gvr, &child.id.namespace, child.name(), "", PatchKind::Json, &patch).await?;
        Ok(())
    }

    /// Removes the edits that the object no longer has, and returns those whose old value is back.
    async fn take_reverted(&self, child: &Child, edits: &mut Vec<Edit>) -> Result<Vec<Edit>> {
        let object = self.read(&child.id.resource, &child.id.namespace, child.name()).await?.unwrap_or_default();
        let overwritten = edits.extract_if(.., |edit| object.pointer(&edit.pointer) != Some(&edit.after));
        Ok(overwritten.filter(|edit| object.pointer(&edit.pointer) == Some(&edit.before)).collect())
    }

    async fn resync(&mut self) -> Result<()> {
        self.supervisor.restart().await?;
        self.rest().await.map(drop)
    }
}
