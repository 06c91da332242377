//! The context of a cluster in a kubeconfig that has others: added, and taken out again.
//!
//! An added context has an extension with the context that was current before it. So that one is known in whatever
//! order the added ones are removed. It becomes current again only if it belongs to a local region: any other may be
//! a production cluster, which must not get the commands that were meant for the removed one.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use kelson_objects::kubeconfig::{Config, Entry};
use kelson_objects::{List, Object};
use serde_json::{Value, json};

use super::file::{Lock, parse, read, write};

/// Name of the extension with the context that was current before.
const PREVIOUS: &str = "kelson.dev/previous-context";
/// Prefix of the user name in the kubeconfigs of `kelson dev` and of servers.
const ADMIN_USER: &str = "kelson-admin";
/// Prefixes of the user names in the kubeconfigs of a region's clusters.
const REGION_USERS: [&str; 2] = ["clusterUser_", "clusterAdmin_"];

/// A context that was added to a file. It is taken out again when this is dropped.
pub struct AddedContext {
    file: PathBuf,
    /// A kubeconfig with this context alone; `None` if it stays.
    ours: Option<Config>,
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
    check_replaceable(file, &config, name, None)?;
    Ok(find(config.contexts(), name).is_some())
}

/// Adds the context of `text`, a kubeconfig with one context, and makes it the current one.
///
/// # Errors
/// If the file is no kubeconfig, has another cluster of that name, or cannot be written. It is then as it was.
pub fn add(file: &Path, text: &str) -> Result<AddedContext> {
    let mut ours = parse(text.as_bytes())?;
    let name = ours.current_context().context("the cluster's kubeconfig has no context")?.to_owned();
    let _lock = Lock::take(file)?;
    let mut config = read(file)?;
    check_replaceable(file, &config, &name, ours.clusters()[0].cluster().server())?;
    check_users_replaceable(file, &config, &ours)?;

    // The replaced context leaves the chain of earlier ones, so that the chain has no cycle.
    unlink(&mut config, &name);
    let replaced_user = find(config.contexts(), &name).and_then(|entry| entry.context().user()).map(String::from);
    if let (Some(previous), Some(entry)) = (current(&config), ours.contexts_mut().iter_mut().next()) {
        *entry.context_mut().extensions_mut() = json!([{"name": PREVIOUS, "extension": {"name": previous}}]).into();
    }

    merge(config.clusters_mut(), ours.clusters());
    merge(config.contexts_mut(), ours.contexts());
    merge(config.users_mut(), ours.users());
    if let Some(user) = replaced_user.as_deref()
        && !config.contexts().iter().any(|entry| entry.context().user() == Some(user))
    {
        config.users_mut().retain(|entry| entry.name() != Some(user));
    }

    config.set_current_context(name);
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
    let cluster = ours.clusters()[0].cluster();
    let is_same = |own: Option<&str>, other: Option<&str>| own.is_some() && own == other;
    let before = read(file)?;
    // The port of a stopped cluster can belong to another program by now, so the address alone proves nothing.
    let has_own_users = |entry: &Entry| {
        let mut contexts = before.contexts().iter().filter(|one| one.context().cluster() == entry.name()).peekable();
        contexts.peek().is_some() && contexts.all(has_own_user)
    };
    let is_ours = |entry: &Entry| {
        is_same(cluster.certificate_authority_data(), entry.cluster().certificate_authority_data())
            || (is_same(cluster.server(), entry.cluster().server()) && has_own_users(entry))
    };
    // Files of other clusters may be in folders that cannot be written to, where no lock can be taken.
    if !before.clusters().iter().any(is_ours) {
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

/// Gives one name to the context of `text`, a kubeconfig with one context, and to its cluster and user.
///
/// # Errors
/// If the text is no kubeconfig.
pub fn renamed(text: &str, name: &str) -> Result<String> {
    let mut config = parse(text.as_bytes())?;
    config.clusters_mut().iter_mut().for_each(|entry| entry.set_name(name));
    config.users_mut().iter_mut().for_each(|entry| entry.set_name(name));
    *config.contexts_mut() = json!([{"name": name, "context": {"cluster": name, "user": name}}]).into();
    config.set_current_context(name);
    let text = kelson_common::yaml::from_json(config.json()).map_err(|error| anyhow::anyhow!("{error}"))?;
    Ok(String::from_utf8(text)?)
}

/// Like [`add`], by kind's rules: entries of the same names are replaced, and after the context's removal none is
/// current.
///
/// # Errors
/// If the file is no kubeconfig or cannot be written.
pub fn overwrite(file: &Path, text: &str) -> Result<()> {
    let ours = parse(text.as_bytes())?;
    let _lock = Lock::take(file)?;
    let mut config = read(file)?;
    merge(config.clusters_mut(), ours.clusters());
    merge(config.contexts_mut(), ours.contexts());
    merge(config.users_mut(), ours.users());
    config.set_current_context(ours.current_context().unwrap_or_default());
    write(file, &config)
}

/// Removes the cluster of this name with its contexts and their users. The file stays, also if it is empty.
///
/// # Errors
/// If the file is no kubeconfig or cannot be written.
pub fn remove_named(file: &Path, name: &str) -> Result<()> {
    remove_matching(file, &|entry| entry.name() == Some(name))
}

/// Like [`remove_named`], but only if that cluster has the address `server`.
///
/// # Errors
/// If the file is no kubeconfig or cannot be written.
pub fn remove_named_at(file: &Path, name: &str, server: &str) -> Result<()> {
    remove_matching(file, &|entry| entry.name() == Some(name) && entry.cluster().server() == Some(server))
}

fn remove_matching(file: &Path, is_removed: &dyn Fn(&Entry) -> bool) -> Result<()> {
    if !read(file)?.clusters().iter().any(is_removed) {
        return Ok(());
    }
    let _lock = Lock::take(file)?;
    let mut config = read(file)?;
    remove(&mut config, is_removed);
    write(file, &config)
}

impl AddedContext {
    /// Leaves the context in the file.
    pub fn keep(mut self) {
        self.ours = None;
    }

    /// Takes the context out again, unless another cluster has its name by now.
    fn remove(&self, ours: &Config) -> Result<()> {
        let _lock = Lock::take(&self.file)?;
        let mut config = read(&self.file)?;
        let is_ours = |entry: &Entry| ours.clusters().as_slice().contains(entry);
        if config.clusters().iter().any(is_ours) {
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
            let name = json!(ours.current_context());
            tracing::warn!("the context {name} stays in {}: {error:#}", self.file.display());
        }
    }
}

/// Only what an earlier cluster of Kelson has left may be replaced. `server` is that of the new cluster.
fn check_replaceable(file: &Path, config: &Config, name: &str, server: Option<&str>) -> Result<()> {
    let remedy = "rename it, or name another file with --kubeconfig";
    if let Some(other) = find(config.clusters(), name).and_then(|entry| entry.cluster().server())
        && Some(other) != server
        && !is_local(other)
    {
        bail!("{} has a cluster {name:?} at {other}: {remedy}", file.display());
    }

    let uses_name = |entry: &Entry| entry.context().cluster() == Some(name);
    let is_own = |entry: &Entry| uses_name(entry) && has_own_user(entry);
    let contexts = config.contexts();
    let is_foreign = match find(contexts, name) {
        Some(context) => !is_own(context),
        None => contexts.iter().any(uses_name) && !contexts.iter().any(is_own),
    };
    ensure!(!is_foreign, "{} uses the name {name:?} for another cluster: {remedy}", file.display());
    Ok(())
}

/// The users of AKS and of Kelson's servers have names like ours, and keep them when their cluster is renamed.
fn check_users_replaceable(file: &Path, config: &Config, ours: &Config) -> Result<()> {
    let own = ours.clusters()[0].cluster();
    for context in config.contexts().iter().map(Entry::context) {
        if let Some(user) = context.user().filter(|user| find(ours.users(), user).is_some())
            && let Some(other) = context.cluster().and_then(|name| find(config.clusters(), name)).map(Entry::cluster)
            && let Some(server) = other.server().filter(|server| !is_local(server) && Some(*server) != own.server())
            && other.certificate_authority_data() != own.certificate_authority_data()
        {
            let file = file.display();
            bail!("{file} has a user {user:?} for {server}: rename it, or name another file with --kubeconfig");
        }
    }
    Ok(())
}

fn is_local(server: &str) -> bool {
    ["https://127.", "https://[::1]", "https://localhost"].iter().any(|local| server.starts_with(local))
}

fn has_own_user(entry: &Entry) -> bool {
    has_region_user(entry) || entry.context().user().is_some_and(|user| user.starts_with(ADMIN_USER))
}

fn has_region_user(entry: &Entry) -> bool {
    let user = entry.context().user().unwrap_or_default();
    REGION_USERS.iter().any(|own| user.starts_with(own))
}

/// Adds entries, in the places of those with the same names.
fn merge(list: &mut List<Entry>, added: &List<Entry>) {
    let mut all = list.as_slice().to_vec();
    for entry in added {
        match all.iter_mut().find(|other| other.name() == entry.name()) {
            Some(other) => *other = entry.clone(),
            None => all.push(entry.clone()),
        }
    }
    *list = List::from_iter(all);
}

/// Removes clusters, their contexts, and the users that only these contexts have. An absent list stays absent.
fn remove(config: &mut Config, is_removed: impl Fn(&Entry) -> bool) -> RemovedContexts {
    let before = config.clone();
    let clusters: Vec<_> = before.clusters().iter().filter(|entry| is_removed(entry)).map(Entry::name).collect();
    let is_orphan = |entry: &Entry| clusters.contains(&entry.context().cluster());
    let (orphans, kept): (Vec<&Entry>, Vec<&Entry>) = before.contexts().iter().partition(|entry| is_orphan(entry));
    let names = orphans.iter().filter_map(|entry| entry.name()).filter(|name| !name.is_empty());
    let names: Vec<String> = names.map(String::from).collect();

    for name in &names {
        unlink(config, name);
    }
    if names.iter().any(|name| config.current_context() == Some(name)) {
        config.set_current_context("");
    }

    let uses = |contexts: &[&Entry], user: &Entry| contexts.iter().any(|entry| entry.context().user() == user.name());
    if before.clusters().is_present() {
        config.clusters_mut().retain(|entry| !is_removed(entry));
    }
    if before.contexts().is_present() {
        config.contexts_mut().retain(|entry| !is_orphan(entry));
    }
    if before.users().is_present() {
        config.users_mut().retain(|user| !uses(&orphans, user) || uses(&kept, user));
    }

    let mut new = current(config).filter(|name| current(&before) != Some(name)).map(String::from);
    if let Some(previous) = new.take_if(|name| !is_of_local_region(config, name)) {
        tracing::warn!("the current context is unset; to switch back, run `kubectl config use-context {previous}`");
        config.set_current_context("");
    }
    RemovedContexts { names, current: new }
}

fn is_of_local_region(config: &Config, name: &str) -> bool {
    find(config.contexts(), name).is_some_and(|entry| {
        let cluster = entry.context().cluster().and_then(|name| find(config.clusters(), name));
        has_region_user(entry) && cluster.and_then(|entry| entry.cluster().server()).is_some_and(is_local)
    })
}

/// Makes everything that refers to the context `name` refer to the context that was current before it.
fn unlink(config: &mut Config, name: &str) {
    let Some(entry) = find(config.contexts(), name) else { return };
    let extension = find(entry.context().extensions(), PREVIOUS);
    // The earlier context can be in another file of the search path, so its absence here means nothing.
    let previous = extension.map_or("", |entry| entry.extension().name()).to_owned();

    let extended = config.contexts_mut().iter_mut().filter(|entry| entry.context().extensions().is_present());
    for entry in extended.flat_map(|entry| entry.context_mut().extensions_mut().iter_mut()) {
        if entry.name() == Some(PREVIOUS) && entry.extension().name() == name {
            entry.extension_mut().set_name(&previous);
        }
    }
    if config.current_context() == Some(name) {
        config.set_current_context(previous);
    }
}

fn find<'a>(list: &'a List<Entry>, name: &str) -> Option<&'a Entry> {
    list.iter().find(|entry| entry.name() == Some(name))
}

fn current(config: &Config) -> Option<&str> {
    config.current_context().filter(|name| !name.is_empty())
}

fn is_empty(config: &Config) -> bool {
    let mut fields = config.json().as_object().into_iter().flatten();
    let blanks = [Value::Null, json!(""), json!([]), json!({})];
    fields.all(|(name, value)| name == "apiVersion" || name == "kind" || blanks.contains(value))
}
