//! Watches of the kinds that own pods. A kind is watched from the first time that a pod's chain of owners names it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use kelson_objects::documents::ApiResourceList;
use kelson_wire::clock::Instant;
use kelson_wire::kube::{ApiError, Cache, Client, Gvr, OwnerReference, Reflector};
use kelson_wire::url::format_url;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;

use crate::grouper::workload::Workload;
use crate::kinds::QUEUED_GROUPS;
use crate::updates::ChangeQueue;

/// Most kinds that are looked up at once.
const MAX_PROBES: usize = 8;
/// Time after which a kind that could not be read is tried again.
const PROBE_PERIOD: Duration = Duration::from_secs(1);
/// Time after which no pod goes by the old answer. Rights may have been granted since.
const STALE_AFTER: Duration = Duration::from_secs(5);
/// Time after which such a kind is forgotten if no pod has asked for it.
const FORGET_AFTER: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// The strings of each [`Gvr`], which must be static. Only kinds that an API server has listed get here.
static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

/// `apiVersion` and `kind`.
type KindKey = (String, String);

/// Why an owner is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// Its kind is not listed yet.
    Loading,
    /// The API server has not answered, with this message.
    Failed(String),
    Missing,
    Forbidden {
        /// The resource with its API group.
        resource: String,
        /// Whether the scheduler has the rights of a grouper at all. The role of earlier releases lacks them.
        has_role: bool,
    },
}

enum KindState {
    Watched { cache: Arc<Cache<Workload>>, is_namespaced: bool },
    Unreadable { why: Unreadable, since: Instant, is_probing: bool },
}

/// The kinds that the API server has bound the watches, and the pods bound the other entries.
pub struct Owners {
    client: Client,
    changes: Arc<ChangeQueue<Workload>>,
    kinds: FxHashMap<KindKey, KindState>,
    probes: JoinSet<(KindKey, Result<Gvr, Unreadable>)>,
    reflectors: JoinSet<()>,
}

impl Owners {
    /// Updates of owners go to `changes`.
    pub fn new(client: Client, changes: Arc<ChangeQueue<Workload>>) -> Owners {
        let client = client.without_managed_fields();
        Owners { client, changes, kinds: FxHashMap::default(), probes: JoinSet::new(), reflectors: JoinSet::new() }
    }

    /// Returns the owner of an object in `namespace`, and starts to watch its kind if necessary.
    pub fn get(&mut self, namespace: &str, reference: &OwnerReference) -> Result<Arc<Workload>, Unreadable> {
        let key = (reference.api_version.clone(), reference.kind.clone());
        let (why, is_due) = match self.kinds.get(&key) {
            Some(KindState::Watched { cache, is_namespaced }) => {
                let is_listed = cache.wait_synced().now_or_never().is_some();
                let name = &reference.name;
                let found = cache.get(&if *is_namespaced { format!("{namespace}/{name}") } else { name.clone() });
                let absence = if is_listed { Unreadable::Missing } else { Unreadable::Loading };
                return found.filter(|owner| *owner.meta.uid == *reference.uid).ok_or(absence);
            }
            Some(KindState::Unreadable { why, since, is_probing }) => {
                let why = if since.elapsed() < STALE_AFTER { why.clone() } else { Unreadable::Loading };
                (why, !is_probing && since.elapsed() >= PROBE_PERIOD)
            }
            None => (Unreadable::Loading, true),
        };
        if is_due && self.probes.len() < MAX_PROBES {
            let state = KindState::Unreadable { why: why.clone(), since: Instant::now(), is_probing: true };
            self.kinds.insert(key.clone(), state);
            let client = self.client.clone();
            self.probes.spawn(async move {
                let answer = tokio::time::timeout(PROBE_TIMEOUT, probe(&client, &key.0, &key.1)).await;
                (key, answer.unwrap_or_else(|_| Err(Unreadable::Failed("the request timed out".into()))))
            });
        }
        Err(why)
    }

    /// Waits until a kind has been looked up. It is safe to cancel.
    pub async fn probed(&mut self) {
        let Some(Ok((key, answer))) = self.probes.join_next().await else { return std::future::pending().await };
        self.kinds.retain(|_, state| match state {
            KindState::Watched { .. } => true,
            KindState::Unreadable { since, .. } => since.elapsed() < FORGET_AFTER,
        });
        let state = match answer {
            Ok(gvr) => self.watch(gvr),
            Err(why) => {
                let is_known =
                    matches!(self.kinds.get(&key), Some(KindState::Unreadable { why: old, .. }) if *old == why);
                if let (Unreadable::Forbidden { resource, .. }, false) = (&why, is_known) {
                    tracing::warn!(resource, "the scheduler may not list and watch these owners of pods");
                }
                KindState::Unreadable { why, since: Instant::now(), is_probing: false }
            }
        };
        self.kinds.insert(key, state);
    }

    fn watch(&mut self, gvr: Gvr) -> KindState {
        let cache = Cache::new();
        let changes = self.changes.clone();
        let reflector = Reflector::all(self.client.clone(), gvr);
        self.reflectors.spawn(reflector.run(cache.clone(), move |deltas| changes.push(deltas)).boxed());
        KindState::Watched { cache, is_namespaced: gvr.namespaced }
    }
}

/// Finds the resource of a kind, and checks that it may be listed.
async fn probe(client: &Client, api_version: &str, kind: &str) -> Result<Gvr, Unreadable> {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    // Users write owner references, so these must not lead to other paths.
    if !is_name(version) || !(group.is_empty() || is_name(group)) {
        return Err(Unreadable::Missing);
    }
    let base =
        if group.is_empty() { format_url!("/api/{}", version) } else { format_url!("/apis/{}/{}", group, version) };
    let failed = |error: ApiError| match error.is_not_found() {
        true => Unreadable::Missing,
        false => Unreadable::Failed(error.to_string()),
    };
    let served: ApiResourceList = client.get_path(&base, &[]).await.map_err(failed)?;
    let found = served.resources().iter().find(|resource| resource.kind() == kind && is_name(resource.name()));
    let (resource, namespaced) = found.map(|one| (one.name(), one.namespaced())).ok_or(Unreadable::Missing)?;

    match client.get_path::<IgnoredAny>(&format_url!(base, "/{}", resource), &[("limit", "1")]).await {
        Ok(_) => {
            let [group, version, resource, kind] = [group, version, resource, kind].map(intern);
            Ok(Gvr { group, version, resource, kind, namespaced })
        }
        Err(error) if error.code() == 403 => {
            let resource = if group.is_empty() { resource.to_string() } else { format!("{resource}.{group}") };
            let read = client.get::<IgnoredAny>(&QUEUED_GROUPS, "default", "pod-grouper").await;
            Err(Unreadable::Forbidden { resource, has_role: !read.is_err_and(|error| error.code() == 403) })
        }
        Err(error) => Err(failed(error)),
    }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

fn intern(text: &str) -> &'static str {
    let mut names = NAMES.lock();
    if let Some(known) = names.get(text) {
        return known;
    }
    let leaked: &'static str = Box::leak(text.into());
    names.insert(leaked);
    leaked
}
