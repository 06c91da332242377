//! The verbs of extenders: filter, prioritize, preempt and bind.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kelson_wire::kube::{Cache, Client, Gvr, Keyed, Reflector};
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tokio::task::JoinSet;

use crate::binder;
use crate::binding::{BindingResult, PodBinding};
use crate::extenders::protocol::{
    BindingArguments, BindingResponse, FilterResult, HostPriority, MetaPod, NodeArguments, NodeList,
    PreemptionArguments, PreemptionResult, Victims, WholeNode,
};
use crate::extenders::questions::{Answer, Candidate, Question, Subject, Verdicts};
use crate::extenders::settings::Extender;
use crate::view::PodView;

/// Extenders score from 0 to 10, plugins from 0 to 100.
const SCORE_SCALE: i64 = 10;
/// Bytes of an extender's message that reach a pod's condition.
const MAX_MESSAGE: usize = 512;
/// Different reasons of one extender that reach a condition.
const MAX_REASONS: usize = 32;
/// Stands for further reasons, and for missing ones.
const REJECTED: &str = "node(s) were rejected by an extender";
/// Time for which the answer to a binding is awaited, at least. The pod keeps its node meanwhile.
const BIND_PATIENCE: Duration = Duration::from_secs(300);
/// Least time between two warnings of skipped extenders, and between two reads of a pod whose binding hangs.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The extenders of a running scheduler.
pub struct Extenders {
    all: Vec<Extender>,
    client: Client,
    /// Filled only if an extender needs whole nodes.
    nodes: Arc<Cache<WholeNode>>,
    _reflector: JoinSet<()>,
}

impl Extenders {
    pub fn start(all: Vec<Extender>, client: Client) -> Arc<Extenders> {
        let client = client.without_managed_fields();
        let nodes = Cache::new();
        let mut reflector = JoinSet::new();
        if all.iter().any(|extender| extender.examines_nodes() && !extender.has_node_cache) {
            reflector.spawn(Reflector::all(client.clone(), Gvr::NODES).run(nodes.clone(), drop));
        }
        Arc::new(Extenders { all, client, nodes, _reflector: reflector })
    }

    /// Lists the extenders that manage a pod and have a verb, each with that verb.
    fn with_verb(&self, pod: &PodView, verb: fn(&Extender) -> &Option<String>) -> Vec<(&Extender, &str)> {
        let managing = self.all.iter().filter(|extender| extender.manages(&pod.template));
        managing.filter_map(|extender| Some((extender, verb(extender).as_deref()?))).collect()
    }

    /// Asks all extenders that manage the pod.
    pub async fn answer(&self, question: &Question) -> Answer {
        let pod = &question.pod;
        let asked = async {
            let text = self.pod_text(pod).await?.ok_or_else(|| "the pod was deleted".to_string())?;
            match &question.subject {
                Subject::Nodes { nodes, nominated } => {
                    self.examine(pod, &text, nodes, nominated.as_slice()).await.map(Answer::Nodes)
                }
                Subject::Victims(candidates) => self.preempt(pod, &text, candidates.clone()).await.map(Answer::Victims),
            }
        };
        asked.await.unwrap_or_else(|why: String| Answer::Failed(shortened(&why).into()))
    }

    /// The scheduler keeps only some fields of pods, so the text is read when it is needed.
    async fn pod_text(&self, pod: &PodView) -> Result<Option<Box<RawValue>>, String> {
        match self.client.get(&Gvr::PODS, &pod.meta().namespace, &pod.meta().name).await {
            Err(error) if error.is_not_found() => Ok(None),
            answer => answer.map(Some).map_err(|error| format!("reading a pod for extenders: {error}")),
        }
    }

    async fn examine(
        &self,
        pod: &PodView,
        text: &RawValue,
        nodes: &[Arc<str>],
        nominated: &[Arc<str>],
    ) -> Result<Verdicts, String> {
        let (mut passed, mut verdicts) = self.filter(pod, text, nominated).await.unwrap_or_default();
        if passed.is_empty() {
            (passed, verdicts) = self.filter(pod, text, nodes).await?;
        }
        passed.iter().for_each(|node| Arc::make_mut(&mut verdicts.advice).accept(node.clone()));
        if passed.len() < 2 {
            return Ok(verdicts);
        }

        let scorers = self.with_verb(pod, |extender| &extender.prioritize);
        let mut calls = Vec::new();
        for (extender, verb) in &scorers {
            calls.push(self.send_nodes::<Vec<HostPriority>>(extender, verb, text, &passed));
        }
        for (scores, (extender, _)) in join_all(calls).await.into_iter().zip(scorers) {
            // Scores are never required.
            for HostPriority { host, score } in scores.inspect_err(|why| skip(why)).unwrap_or_default() {
                Arc::make_mut(&mut verdicts.advice)
                    .add_score(&host, score.saturating_mul(extender.weight).saturating_mul(SCORE_SCALE));
            }
        }
        Ok(verdicts)
    }

    /// Returns the nodes that pass all extenders, and the reasons of the others.
    async fn filter(
        &self,
        pod: &PodView,
        text: &RawValue,
        nodes: &[Arc<str>],
    ) -> Result<(Vec<Arc<str>>, Verdicts), String> {
        let mut nodes = nodes.to_vec();
        let mut verdicts = Verdicts::default();
        for (extender, verb) in self.with_verb(pod, |extender| &extender.filter) {
            if nodes.is_empty() {
                break;
            }
            let result = self.send_nodes(extender, verb, text, &nodes).await;
            match result.and_then(|result| apply_filter(extender, result, &mut nodes, &mut verdicts)) {
                Err(why) if extender.is_ignorable => skip(&why),
                applied => applied?,
            }
        }
        Ok((nodes, verdicts))
    }

    async fn send_nodes<T: DeserializeOwned + Default>(
        &self,
        extender: &Extender,
        verb: &str,
        pod: &RawValue,
        names: &[Arc<str>],
    ) -> Result<T, String> {
        let mut arguments = NodeArguments { pod, nodes: None, node_names: None };
        let nodes;
        if extender.has_node_cache {
            arguments.node_names = Some(names.iter().map(|name| &**name).collect());
        } else {
            nodes = self.whole_nodes(names).await?;
            arguments.nodes = Some(NodeList { items: Some(nodes.iter().map(|node| &*node.text).collect()) });
        }
        extender.endpoint.post(verb, &arguments, extender.timeout).await.map_err(|error| error.message)
    }

    async fn whole_nodes(&self, names: &[Arc<str>]) -> Result<Vec<Arc<WholeNode>>, String> {
        self.nodes.wait_synced().await;
        let mut nodes = Vec::with_capacity(names.len());
        for name in names {
            // This watch can be behind that of the model, or ahead of it.
            let node = match self.nodes.get(name) {
                Some(node) => Ok(node),
                None => self.client.get(&Gvr::NODES, "", name).await.map(Arc::new),
            };
            match node {
                Err(error) if error.is_not_found() => {}
                node => nodes.push(node.map_err(|error| format!("reading a node for extenders: {error}"))?),
            }
        }
        Ok(nodes)
    }

    async fn preempt(
        &self,
        pod: &PodView,
        text: &RawValue,
        mut candidates: Vec<Candidate>,
    ) -> Result<Vec<Candidate>, String> {
        for (extender, verb) in self.with_verb(pod, |extender| &extender.preempt) {
            if candidates.is_empty() {
                break;
            }
            let result = self.send_victims(extender, verb, text, &candidates).await;
            match result.and_then(|result| chosen_candidates(extender, result, &candidates)) {
                Err(why) if extender.is_ignorable => skip(&why),
                chosen => candidates = chosen?,
            }
        }
        Ok(candidates)
    }

    async fn send_victims(
        &self,
        extender: &Extender,
        verb: &str,
        pod: &RawValue,
        candidates: &[Candidate],
    ) -> Result<PreemptionResult, String> {
        let mut arguments = PreemptionArguments { pod, node_name_to_victims: None, node_name_to_meta_victims: None };
        for Candidate { node, victims, violations, .. } in candidates {
            let violations = *violations;
            if extender.has_node_cache {
                let pods = Some(victims.iter().map(|pod| MetaPod { uid: pod.meta().uid.to_string() }).collect());
                arguments.node_name_to_meta_victims.get_or_insert_default().insert(node, Victims { pods, violations });
            } else {
                let reads: Vec<_> = victims.iter().map(|pod| self.pod_text(pod)).collect();
                let pods =
                    Some(join_all(reads).await.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?);
                arguments.node_name_to_victims.get_or_insert_default().insert(node, Victims { pods, violations });
            }
        }
        extender.endpoint.post(verb, &arguments, extender.timeout).await.map_err(|error| error.message)
    }

    /// Whether an extender binds a pod.
    pub fn binds(&self, pod: &PodView) -> bool {
        !self.with_verb(pod, |extender| &extender.bind).is_empty()
    }

    /// Binds a pod through its extender. After a lost answer the extender has the time `grace` to finish.
    pub async fn bind(&self, binding: &PodBinding, grace: Duration) -> BindingResult {
        let Some((extender, verb)) = self.with_verb(&binding.view, |extender| &extender.bind).pop() else {
            return binder::bind(&self.client, binding).await;
        };
        let meta = binding.view.meta();
        let arguments = BindingArguments {
            pod_name: &meta.name,
            pod_namespace: &meta.namespace,
            pod_uid: &meta.uid,
            node: &binding.node,
        };
        // In place of an ignorable extender the scheduler binds to the same node, so a late binding does no harm.
        let timeout = if extender.is_ignorable { extender.timeout } else { extender.timeout.max(BIND_PATIENCE) };
        let response = tokio::select! {
            response = extender.endpoint.post(verb, &arguments, timeout) => response,
            outcome = self.await_settled(binding, extender.timeout.max(MIN_INTERVAL)) => return outcome,
        };
        let (why, may_be_running) = match response {
            Ok(BindingResponse { error: Some(why) }) if !why.is_empty() => (why, false),
            Ok(_) => return BindingResult::Bound,
            Err(error) => (error.message, error.may_be_running),
        };
        if extender.is_ignorable {
            skip(&why);
            return binder::bind(&self.client, binding).await;
        }

        if may_be_running {
            tracing::warn!(pod = meta.key(), "an extender has not answered a binding: {why}");
            tokio::time::sleep(grace).await;
        }
        // The extender may have failed after it bound the pod.
        binder::refusal(&self.client, binding, shortened(&why).into()).await
    }

    /// Reads a pod at intervals until it is bound or deleted. A hanging request then gives up its slot.
    async fn await_settled(&self, binding: &PodBinding, interval: Duration) -> BindingResult {
        tokio::time::sleep(interval).await;
        let meta = binding.view.meta();
        tracing::warn!(pod = meta.key(), "an extender is slow to bind; the pod keeps its node");
        loop {
            match binder::get_pod(&self.client, binding).await {
                BindingResult::Unknown(_) => {}
                BindingResult::Changed(view) if view.meta().uid == meta.uid && view.node_name.is_empty() => {}
                outcome => return outcome,
            }
            tokio::time::sleep(interval).await;
        }
    }
}

fn skip(why: &str) {
    static WARNED: Mutex<Option<Instant>> = Mutex::new(None);
    let mut warned = WARNED.lock();
    if warned.is_none_or(|at| at.elapsed() >= MIN_INTERVAL) {
        *warned = Some(Instant::now());
        tracing::warn!("an extender is skipped: {}", shortened(why));
    }
}

fn shortened(message: &str) -> &str {
    &message[..message.floor_char_boundary(MAX_MESSAGE)]
}

/// Moves the rejected nodes from `nodes` to `verdicts`. An error changes neither.
fn apply_filter(
    extender: &Extender,
    result: FilterResult,
    nodes: &mut Vec<Arc<str>>,
    verdicts: &mut Verdicts,
) -> Result<(), String> {
    if let Some(error) = result.error.filter(|error| !error.is_empty()) {
        return Err(error);
    }
    let whole = result.nodes.and_then(|list| list.items).unwrap_or_default();
    let passed: FxHashSet<&str> = match &result.node_names {
        Some(names) if extender.has_node_cache => names.iter().map(String::as_str).collect(),
        _ => whole.iter().map(|node| &*node.metadata.name).collect(),
    };
    let offered: FxHashSet<&str> = nodes.iter().map(|node| &**node).collect();
    if let Some(node) = passed.difference(&offered).min() {
        let url = &extender.endpoint.url;
        return Err(format!(
            "extender {url:?} claims a filtered node {node:?} which is not found in the input node list"
        ));
    }

    let failed = result.failed_nodes.unwrap_or_default();
    let unresolvable = result.failed_and_unresolvable_nodes.unwrap_or_default();
    let mut reasons: BTreeMap<&str, Arc<str>> = BTreeMap::new();
    for node in nodes.extract_if(.., |node| !passed.contains(&**node)) {
        verdicts.rejected += 1;
        verdicts.unresolvable += usize::from(unresolvable.contains_key(&*node));
        let given = unresolvable.get(&*node).or(failed.get(&*node)).map(|why| shortened(why));
        let why = given.filter(|why| reasons.len() < MAX_REASONS || reasons.contains_key(why)).unwrap_or(REJECTED);
        Arc::make_mut(&mut verdicts.advice).reject(node, reasons.entry(why).or_insert_with(|| why.into()).clone());
    }
    Ok(())
}

fn chosen_candidates(
    extender: &Extender,
    result: PreemptionResult,
    offered: &[Candidate],
) -> Result<Vec<Candidate>, String> {
    let url = &extender.endpoint.url;
    let mut chosen = Vec::new();
    for (node, Victims { pods, violations }) in result.victims.unwrap_or_default() {
        let candidate = offered.iter().find(|candidate| *candidate.node == node);
        let candidate = candidate
            .ok_or_else(|| format!("extender: {url} claims to preempt on node {node}, which is not a candidate"))?;
        let mut uids: FxHashSet<&str> = pods.iter().flatten().map(|pod| pod.uid.as_str()).collect();
        let victims: Vec<_> = candidate.residents.iter().filter(|pod| uids.remove(&*pod.meta().uid)).cloned().collect();
        if let Some(uid) = uids.iter().min() {
            return Err(format!(
                "extender: {url} claims to preempt pod (UID: {uid}) on node: {node}, but the pod is not found on that node"
            ));
        }
        if !victims.is_empty() {
            chosen.push(Candidate { victims, violations, ..candidate.clone() });
        } else if !extender.is_ignorable {
            return Err(format!("expected at least one victim pod on node {node:?}"));
        }
    }
    Ok(chosen)
}
