//! The input of a replay: nodes, jobs, and the other objects that scheduling depends on.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kelson_common::{sort, text};
use kelson_sched::{NodeSelection, PackingSettings};
use kelson_wire::kube::{Client, Gvr};
use rustc_hash::FxHashMap;

use crate::devices::view::ResourceSliceView;
use crate::kinds::QUEUES;
use crate::pod_groups::view::PodGroupView;
use crate::replay::job::{Amounts, Job};
use crate::replay::mapping::{Mapping, Subject};
use crate::replay::objects::{Change, Objects, view};
use crate::replay::trace::{Trace, WHOLE};
use crate::replay::{cluster_pods, manifests};
use crate::view::{NodeView, PodView};

/// Largest input file.
pub const MAX_FILE_BYTES: usize = 256 << 20;
const MAX_QUEUES: usize = 1000;
/// Each shared GPU is an object of about 3 KiB.
const MAX_SHARED_GPUS: i64 = 200_000;

/// What the price of a node can depend on.
#[derive(Debug)]
#[non_exhaustive]
pub struct PricedNode<'a> {
    pub gpus: f64,
    labels: &'a [(Arc<str>, Arc<str>)],
}

impl PricedNode<'_> {
    /// Empty if the node lacks the label.
    pub fn label(&self, key: &str) -> &str {
        self.labels.iter().find(|(have, _)| **have == *key).map_or("", |(_, value)| value)
    }
}

/// Collects the files or the cluster of a [`Workload`].
#[derive(Debug, Default)]
pub struct WorkloadReader {
    pub(super) trace: Trace,
    pub(super) objects: Objects,
    pub(super) notes: Vec<String>,
}

/// Nodes and jobs to replay.
#[derive(Debug, Default)]
pub struct Workload {
    pub(super) objects: Objects,
    /// The price of an hour in millionths, by the name of the node.
    pub(super) nodes: FxHashMap<Arc<str>, Option<i128>>,
    pub(super) capacity: Amounts,
    /// In the order of arrival, from 0.
    pub(super) jobs: Vec<Job>,
    pub(super) daemons: Vec<Arc<PodView>>,
    /// The jobs of the trace get their GPUs through claims.
    pub(super) shares_gpus: bool,
    /// What was left out or assumed.
    pub(super) notes: Vec<String>,
    /// Only in a shadow.
    pub(super) period: Option<Period>,
}

/// The time in which a shadow has followed a cluster.
#[derive(Debug)]
pub(super) struct Period {
    /// In milliseconds.
    pub length: u64,
    /// In the order of their time. Those at 0 create the objects of the start.
    pub changes: Vec<Change>,
    /// What the pod grouper of a profile with queues would have written.
    pub groups: Vec<Arc<PodGroupView>>,
}

impl WorkloadReader {
    pub(super) fn has_only(&self, kinds: &[Gvr]) -> bool {
        self.trace.nodes.is_empty() && self.trace.jobs.is_empty() && self.objects.has_only(kinds)
    }

    /// Lets later files of jobs have other columns, as in `arrival=submitted,duration=runtime:min,cpu:=4`.
    ///
    /// # Errors
    /// If the text has an unknown name or unit.
    pub fn map_job_columns(&mut self, mapping: &str) -> Result<(), String> {
        Mapping::parse(Subject::Jobs, mapping).map(|mapping| self.trace.mappings.push(mapping))
    }

    /// Like [`WorkloadReader::map_job_columns`], for files of nodes.
    ///
    /// # Errors
    /// If the text has an unknown name or unit.
    pub fn map_node_columns(&mut self, mapping: &str) -> Result<(), String> {
        Mapping::parse(Subject::Nodes, mapping).map(|mapping| self.trace.mappings.push(mapping))
    }

    /// Adds a CSV file of nodes or jobs, the output of Slurm's `sacct`, or API objects in YAML or JSON. The content
    /// decides which it is.
    ///
    /// # Errors
    /// Returns a message with the name of the file and the line.
    pub fn add_file(&mut self, name: &str, content: &[u8]) -> Result<(), String> {
        let named = |why: String| format!("{name}: {why}");
        if content.len() > MAX_FILE_BYTES {
            return Err(named(format!("larger than {} MiB; split it", MAX_FILE_BYTES >> 20)));
        }
        let text = text::decode(content).map_err(|why| named(why.to_string()))?;
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let is_yaml = text.lines().any(|line| line.starts_with("apiVersion:") || line.starts_with("kind:"));
        if is_yaml || text.trim_start().starts_with('{') || name.ends_with(".yaml") {
            return self.objects.read(&text).map_err(named);
        }

        let notes = self.trace.read(&text).map_err(named)?;
        self.notes.extend(notes.into_iter().map(named));
        Ok(())
    }

    /// Adds the objects of a cluster. It only lists them.
    ///
    /// # Errors
    /// Returns the resource that could not be listed, and why.
    #[inline(never)]
    pub fn add_cluster<'a>(&'a mut self, client: &'a Client) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let forbidden = self.objects.load(client).await?;
            if !forbidden.is_empty() {
                self.notes.push(format!("left out, because you may not list them: {}", forbidden.join(", ")));
            }
            Ok(())
        })
    }

    /// `price` returns what an hour costs of a node for which the trace has no price.
    ///
    /// # Errors
    /// If nodes or jobs are missing, or an object is malformed.
    pub fn finish(mut self, price: &dyn Fn(&PricedNode<'_>) -> Option<f64>) -> Result<Workload, String> {
        if let Some(unused) = self.trace.mappings.iter().find(|mapping| !mapping.is_used) {
            let columns = unused.columns().join(", ");
            return Err(format!("{}: no CSV file has all of the columns {columns}", unused.subject.flag()));
        }
        let shares_gpus = self.trace.shares_gpus();
        self.add_trace_nodes(shares_gpus)?;
        let WorkloadReader { mut trace, objects, notes } = self;
        let slices: Vec<Arc<ResourceSliceView>> =
            objects.of(&Gvr::RESOURCE_SLICES).map(view).collect::<Result<_, _>>()?;
        let cluster_pods::ClusterPods { mut jobs, daemons } = cluster_pods::read(&objects, &slices)?;
        let mut workload = Workload { objects, daemons, shares_gpus, notes, ..Workload::default() };
        let node_gpus = workload.count_nodes(&trace, &slices, price)?;
        if workload.nodes.is_empty() {
            return Err("no nodes: add a CSV file of nodes, or the output of kubectl get nodes -o yaml".into());
        }
        workload.notes.extend(trace.divide_jobs(node_gpus)?);

        // The jobs of a trace follow the pods of a cluster.
        let last = start_at(&mut jobs, 0);
        let pods = jobs.len();
        jobs.extend(trace.jobs.drain(..).map(Job::from));
        start_at(&mut jobs[pods..], last);
        workload.jobs = jobs;
        if workload.jobs.is_empty() {
            let remedy = "no jobs: add a CSV file of jobs, or the output of kubectl get pods -A -o yaml".to_string();
            return Err([vec![remedy], workload.notes].concat().join("\n"));
        }
        workload.add_missing_queues()?;
        let unused: Vec<_> = workload.objects.unused.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        if !unused.is_empty() {
            workload.notes.push(format!("objects without effect (no controller runs): {}", unused.join(", ")));
        }
        Ok(workload)
    }

    fn add_trace_nodes(&mut self, shares_gpus: bool) -> Result<(), String> {
        if shares_gpus {
            if self.objects.of(&Gvr::NODES).next().is_some() {
                return Err("jobs with parts of GPUs need their nodes in a CSV file too".into());
            }
            if self.trace.nodes.iter().map(|node| node.gpus).sum::<i64>() > MAX_SHARED_GPUS {
                return Err(format!("more than {MAX_SHARED_GPUS} shared GPUs; use fewer nodes"));
            }
            self.objects.add(manifests::device_class())?;
        }
        for node in &self.trace.nodes {
            self.objects.add(manifests::node(node, shares_gpus))?;
            if shares_gpus && node.gpus > 0 {
                self.objects.add(manifests::slice(node))?;
            }
        }
        Ok(())
    }
}

/// Returns the node of a slice, and the thousandths of its GPUs.
pub(super) fn gpus_of_slice(view: &ResourceSliceView) -> Option<(&str, i128)> {
    let settings = PackingSettings::default();
    let slice = &view.slice;
    let NodeSelection::Node(node) = &slice.reach else { return None };
    let gpus = slice.devices.iter().filter(|device| settings.is_gpu_device(&slice.driver, device));
    Some((node, gpus.count() as i128 * i128::from(WHOLE)))
}

/// Sorts jobs, and shifts them so that the first arrives at `start`. Returns the last arrival.
fn start_at(jobs: &mut [Job], start: u64) -> u64 {
    sort::by_key(jobs, |job| job.arrival);
    let first = jobs.first().map_or(0, |job| job.arrival);
    jobs.iter_mut().for_each(|job| job.arrival = job.arrival - first + start);
    jobs.last().map_or(start, |job| job.arrival)
}

impl Workload {
    /// Returns the GPUs of the largest node.
    pub(super) fn count_nodes(
        &mut self,
        trace: &Trace,
        slices: &[Arc<ResourceSliceView>],
        price: &dyn Fn(&PricedNode<'_>) -> Option<f64>,
    ) -> Result<i64, String> {
        let mut devices: FxHashMap<&str, i128> = FxHashMap::default();
        for (node, gpus) in slices.iter().filter_map(|slice| gpus_of_slice(slice)) {
            *devices.entry(node).or_default() += gpus;
        }

        let given: FxHashMap<&str, f64> =
            trace.nodes.iter().filter_map(|node| Some((&*node.name, node.price?))).collect();
        let mut cordoned = 0;
        let mut most_gpus = 0;
        for node in self.objects.of(&Gvr::NODES) {
            let node: Arc<NodeView> = view(node)?;
            cordoned += usize::from(node.spec.unschedulable);
            let name = &node.spec.name;
            let mut capacity = Amounts::of(&node.spec.allocatable);
            capacity.gpu += devices.get(&**name).unwrap_or(&0);
            self.capacity.add(capacity, 1);
            most_gpus = most_gpus.max(capacity.gpu / i128::from(WHOLE));
            let priced = PricedNode { gpus: capacity.gpu as f64 / WHOLE as f64, labels: &node.spec.labels };
            let hourly = given.get(&**name).copied().or_else(|| price(&priced));
            self.nodes.insert(name.clone(), hourly.map(|hourly| i128::from((hourly * 1e6).round() as i64)));
        }
        self.daemons.retain(|pod| self.nodes.contains_key(&pod.node_name));

        if cordoned > 0 {
            self.notes.push(format!("cordoned nodes, which count as capacity but get no pods: {cordoned}"));
        }
        let unpriced = self.nodes.values().filter(|price| price.is_none()).count();
        if (1..self.nodes.len()).contains(&unpriced) {
            self.notes.push(format!("the cost leaves out {unpriced} nodes without a price"));
        }
        Ok(i64::try_from(most_gpus).unwrap_or(i64::MAX))
    }

    /// Creates the queues that jobs name, if the input defines none.
    pub(super) fn add_missing_queues(&mut self) -> Result<(), String> {
        let named: BTreeSet<&str> = self.jobs.iter().map(Job::queue).filter(|name| !name.is_empty()).collect();
        if named.len() > MAX_QUEUES {
            return Err(format!("the jobs name more than {MAX_QUEUES} queues; merge some"));
        }
        if named.is_empty() || self.objects.of(&QUEUES).next().is_some() {
            return Ok(());
        }
        self.notes.push("no Queue objects were given, so queues have equal weights and no guarantees".into());
        named.into_iter().try_for_each(|name| self.objects.add(manifests::queue(name)))
    }
}
