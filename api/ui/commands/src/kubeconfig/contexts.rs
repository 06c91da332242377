//! The context of a cluster in a kubeconfig that has others: added, and taken out again.
//!
//! An added context has an extension with the context that was current before it. So that one becomes current again,
//! in whatever order and by whatever process the added ones are removed.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use super::file::{LISTS, Lock, entries, parse, read, write};

const CURRENT: &str = "current-context";
/// Name of the extension with the context that was current before.
const PREVIOUS: &str = "kelson.dev/previous-context";
/// Starts of the user names in Kelson's kubeconfigs.
const OWN_USERS: [&str; 3] = ["kelson-admin", "clusterUser_", "clusterAdmin_"];

/// A context that was added to a file. It is taken out again when this is dropped.
pub struct AddedContext {
    file: PathBuf,
    /// A kubeconfig with this context alone; `None` if it stays.
    ours: Option<Value>,
}

/// What [`remove_cluster`] did to a file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RemovedContexts {
    pub names: Vec<String>,
    /// The context that took the place of a removed current one.
    pub current: Option<String>,
}

/// Checks that contexts can be added to a file, which may be absent.
///
/// # Errors
/// If it is no kubeconfig.
pub fn check(file: &Path) -> Result<()> {
    read(file).map(drop)
}

/// Checks that a cluster on this machine can get a context of this name. Returns whether that replaces the context of
/// another cluster of Kelson.
///
/// # Errors
/// If the file is no kubeconfig, or the name belongs to a cluster of another program.
pub fn check_name(file: &Path, name: &str) -> Result<bool> {
    let config = read(file)?;
    check_replaceable(file, &config, name, &Value::Null)?;
    Ok(find(&config, "contexts", name).is_some())
}

/// Adds the context of `text`, a kubeconfig with one context, and makes it the current one.
///
/// # Errors
/// If the file is no kubeconfig, has another cluster of that name, or cannot be written. It is then as it was.
pub fn add(file: &Path, text: &str) -> Result<AddedContext> {
    let mut ours = parse(text.as_bytes())?;
    let name = ours[CURRENT].as_str().context("the cluster's kubeconfig has no context")?.to_owned();
    let _lock = Lock::take(file)?;
    let mut config = read(file)?;
    check_replaceable(file, &config, &name, &ours["clusters"][0]["cluster"]["server"])?;
    // The replaced context leaves the chain of earlier ones, so that the chain has no cycle.
    unlink(&mut config, &name);
    let replaced_user = find(&config, "contexts", &name).map(|context| context["context"]["user"].clone());
    if let (Some(previous), Some(context)) = (text_of(&config[CURRENT]), ours.pointer_mut("/contexts/0/context")) {
        context["extensions"] = json!([{"name": PREVIOUS, "extension": {"name": previous}}]);
    }
    for list in LISTS {
        let mut all = entries(&config, list).to_vec();
        for entry in entries(&ours, list) {
            match all.iter_mut().find(|other| other["name"] == entry["name"]) {
                Some(other) => *other = entry.clone(),
                None => all.push(entry.clone()),
            }
        }
        config[list] = all.into();
    }
    if let Some(user) = replaced_user
        && !entries(&config, "contexts").iter().any(|context| context["context"]["user"] == user)
    {
        take_entries(&mut config, "users", |entry| entry["name"] == user);
    }
    config[CURRENT] = name.into();
    write(file, &config)?;
    Ok(AddedContext { file: file.into(), ours: Some(ours) })
}

/// Removes all entries of the cluster that `text`, a kubeconfig, describes. Its CA or its address identifies it, so
/// contexts go, too, that were renamed, added by other programs, or written before a rotation of the certificates. A
/// file without anything else is deleted.
///
/// # Errors
/// If the file is no kubeconfig or cannot be written.
pub fn remove_cluster(file: &Path, text: &str) -> Result<RemovedContexts> {
    let ours = parse(text.as_bytes())?;
    let cluster = &ours["clusters"][0]["cluster"];
    let is_same = |entry: &Value, field: &str| cluster[field].is_string() && entry["cluster"][field] == cluster[field];
    let before = read(file)?;
    // The port of a stopped cluster can belong to another program by now, so the address alone proves nothing.
    let has_own_users = |entry: &Value| {
        let contexts = entries(&before, "contexts").iter();
        let mut contexts = contexts.filter(|context| context["context"]["cluster"] == entry["name"]).peekable();
        contexts.peek().is_some() && contexts.all(has_own_user)
    };
    let is_ours = |entry: &Value| {
        is_same(entry, "certificate-authority-data") || (is_same(entry, "server") && has_own_users(entry))
    };
    // Files of other clusters may be in folders that cannot be written to, where no lock can be taken.
    if !entries(&before, "clusters").iter().any(is_ours) {
        return Ok(RemovedContexts::default());
    }
    let _lock = Lock::take(file)?;
    let mut config = read(file)?;
    let removed = remove(&mut config, is_ours);
    if is_empty(&config) && file.symlink_metadata().is_ok_and(|found| found.is_file()) {
        std::fs::remove_file(file).with_context(|| format!("cannot delete {}", file.display()))?;
    } else {
        write(file, &config)?;
    }
    Ok(removed)
}

impl AddedContext {
    /// Leaves the context in the file.
    pub fn keep(mut self) {
        self.ours = None;
    }

    /// Takes the context out again, unless another cluster has its name by now.
    fn remove(&self, ours: &Value) -> Result<()> {
        let _lock = Lock::take(&self.file)?;
        let mut config = read(&self.file)?;
        let is_ours = |entry: &Value| entries(ours, "clusters").contains(entry);
        if entries(&config, "clusters").iter().any(is_ours) {
            remove(&mut config, is_ours);
            write(&self.file, &config)?;
        }
        Ok(())
    }
}

impl Drop for AddedContext {
    fn drop(&mut self) {
        if let Some(ours) = &self.ours
            && let Err(error) = self.remove(ours)
        {
            tracing::warn!("the context {} stays in {}: {error:#}", ours[CURRENT], self.file.display());
        }
    }
}

/// Only what an earlier cluster of Kelson has left may be replaced. `server` is that of the new cluster.
fn check_replaceable(file: &Path, config: &Value, name: &str, server: &Value) -> Result<()> {
    let remedy = "rename it, or name another file with --kubeconfig";
    let cluster = find(config, "clusters", name).map(|cluster| &cluster["cluster"]["server"]);
    if let Some(other) = cluster.filter(|other| *other != server).and_then(Value::as_str)
        && !["https://127.", "https://[::1]", "https://localhost"].iter().any(|local| other.starts_with(local))
    {
        bail!("{} has a cluster {name:?} at {other}: {remedy}", file.display());
    }
    let is_own = |context: &Value| context["context"]["cluster"] == name && has_own_user(context);
    let contexts = entries(config, "contexts");
    let is_foreign = match find(config, "contexts", name) {
        Some(context) => !is_own(context),
        None => contexts.iter().any(|context| context["context"]["cluster"] == name) && !contexts.iter().any(is_own),
    };
    if is_foreign {
        bail!("{} uses the name {name:?} for another cluster: {remedy}", file.display());
    }
    Ok(())
}

fn has_own_user(context: &Value) -> bool {
    let user = context["context"]["user"].as_str().unwrap_or_default();
    OWN_USERS.iter().any(|own| user.starts_with(own))
}

/// Removes clusters, their contexts, and the users that only these contexts have.
fn remove(config: &mut Value, is_removed: impl Fn(&Value) -> bool) -> RemovedContexts {
    let clusters = take_entries(config, "clusters", is_removed);
    let is_orphan = |context: &Value| clusters.iter().any(|cluster| cluster["name"] == context["context"]["cluster"]);
    let orphans = entries(config, "contexts").iter().filter(|context| is_orphan(context));
    let names: Vec<String> = orphans.filter_map(|context| text_of(&context["name"])).collect();
    let before = config[CURRENT].clone();
    for name in &names {
        unlink(config, name);
    }
    let contexts = take_entries(config, "contexts", is_orphan);
    let kept = entries(config, "contexts").to_vec();
    let uses = |contexts: &[Value], user: &Value| contexts.iter().any(|context| context["context"]["user"] == *user);
    take_entries(config, "users", |user| uses(&contexts, &user["name"]) && !uses(&kept, &user["name"]));
    if names.iter().any(|name| config[CURRENT] == **name) {
        config[CURRENT] = "".into();
    }
    RemovedContexts { names, current: text_of(&config[CURRENT]).filter(|current| before != **current) }
}

/// Makes everything that refers to the context `name` refer to the context that was current before it.
fn unlink(config: &mut Value, name: &str) {
    let Some(context) = find(config, "contexts", name) else { return };
    let extension = find(&context["context"], "extensions", PREVIOUS);
    // The earlier context can be in another file of the search path, so its absence here means nothing.
    let previous = extension.and_then(|entry| text_of(&entry["extension"]["name"])).unwrap_or_default();
    for context in config["contexts"].as_array_mut().into_iter().flatten() {
        let extensions = context.pointer_mut("/context/extensions").and_then(Value::as_array_mut);
        for entry in extensions.into_iter().flatten() {
            if entry["name"] == PREVIOUS && entry["extension"]["name"] == name {
                entry["extension"]["name"] = previous.as_str().into();
            }
        }
    }
    if config[CURRENT] == name {
        config[CURRENT] = previous.into();
    }
}

fn take_entries(config: &mut Value, list: &str, is_taken: impl Fn(&Value) -> bool) -> Vec<Value> {
    let all = config.get_mut(list).and_then(Value::as_array_mut);
    all.map(|all| all.extract_if(.., |entry| is_taken(entry)).collect()).unwrap_or_default()
}

fn find<'a>(parent: &'a Value, list: &str, name: &str) -> Option<&'a Value> {
    entries(parent, list).iter().find(|entry| entry["name"] == name)
}

fn text_of(value: &Value) -> Option<String> {
    value.as_str().filter(|text| !text.is_empty()).map(String::from)
}

fn is_empty(config: &Value) -> bool {
    let mut fields = config.as_object().into_iter().flatten();
    let blanks = [Value::Null, json!(""), json!([]), json!({})];
    fields.all(|(name, value)| name == "apiVersion" || name == "kind" || blanks.contains(value))
}
