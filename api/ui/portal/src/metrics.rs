//! Recent usage of CPU and memory. `metrics.k8s.io` has only the present, so the portal samples what a user has opened.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use kelson_objects::meta::ObjectMeta;
use kelson_objects::{List, Map, Object, json_object};
use kelson_wire::kube::{ApiError, quantity};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use crate::api::Api;
use crate::table::TableError;
use crate::time;

const INTERVAL: Duration = Duration::from_secs(10);
/// Samples of one object: an hour.
const MAX_SAMPLES: usize = 360;
/// Objects that are sampled for one user. The one that was not looked at for longest makes room.
const MAX_SAMPLERS: usize = 16;
/// Sampling ends this long after the last look.
const IDLE: Duration = Duration::from_secs(15 * 60);

/// NodeMetrics, PodMetrics, those of a container, or a list.
#[json_object]
struct Metrics {
    metadata: ObjectMeta,
    /// Of a container.
    name: String,
    usage: Map<String>,
    containers: List<Metrics>,
    items: List<Metrics>,
}

/// Usage of a node or a container.
#[derive(Clone, Debug)]
pub struct Consumer {
    /// Name of the node or pod.
    pub name: String,
    pub container: String,
    pub millicores: i64,
    pub bytes: i64,
}

/// The sum of all consumers at one time.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Seconds since 1970.
    pub at: i64,
    pub millicores: i64,
    pub bytes: i64,
}

/// What is known of one path of the API.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub samples: VecDeque<Sample>,
    /// Of the last answer.
    pub consumers: Vec<Consumer>,
    /// Why the last request failed.
    pub error: Option<TableError>,
}

impl History {
    fn record(&mut self, answer: Result<Metrics, ApiError>) {
        self.error = answer.as_ref().err().map(TableError::from);
        self.consumers = answer.as_ref().map(consumers).unwrap_or_default();
        if self.consumers.is_empty() {
            return;
        }
        let sum = |of: fn(&Consumer) -> i64| self.consumers.iter().map(of).fold(0, i64::saturating_add);
        let sample = Sample { at: time::now(), millicores: sum(|one| one.millicores), bytes: sum(|one| one.bytes) };
        self.samples.push_back(sample);
        if self.samples.len() > MAX_SAMPLES {
            self.samples.pop_front();
        }
    }
}

fn consumers(answer: &Metrics) -> Vec<Consumer> {
    let objects = if answer.items().is_present() { answer.items().as_slice() } else { std::slice::from_ref(answer) };
    let mut found = Vec::new();
    for object in objects {
        let parts =
            if object.usage().is_present() { std::slice::from_ref(object) } else { object.containers().as_slice() };
        found.extend(parts.iter().map(|part| Consumer {
            name: object.metadata().name().into(),
            container: part.name().into(),
            millicores: part.usage().get("cpu").and_then(quantity::millis).unwrap_or(0),
            bytes: part.usage().get("memory").and_then(quantity::units).unwrap_or(0),
        }));
    }
    found
}

struct Sampler {
    history: Arc<Mutex<History>>,
    _task: AbortOnDropHandle<()>,
    used: Instant,
}

/// The histories of one user, by API path.
#[derive(Default)]
pub struct Samplers(Mutex<HashMap<String, Sampler>>);

impl Samplers {
    /// The history of a path. The first call begins it.
    pub async fn history(&self, api: &Api, path: &str) -> History {
        if let Some(sampler) = self.0.lock().get_mut(path) {
            sampler.used = Instant::now();
            return sampler.history.lock().clone();
        }
        let mut first = History::default();
        first.record(api.get(path).await);
        let history = Arc::new(Mutex::new(first.clone()));
        let task = tokio::spawn(sample(api.clone(), path.into(), history.clone()).boxed());
        let mut samplers = self.0.lock();
        if samplers.len() >= MAX_SAMPLERS {
            let oldest = samplers.iter().min_by_key(|(_, sampler)| sampler.used).map(|(path, _)| path.clone());
            oldest.and_then(|path| samplers.remove(&path));
        }
        samplers.insert(path.into(), Sampler { history, _task: AbortOnDropHandle::new(task), used: Instant::now() });
        first
    }

    /// Ends what is not looked at any more.
    pub fn sweep(&self) {
        self.0.lock().retain(|_, sampler| sampler.used.elapsed() < IDLE);
    }
}

async fn sample(api: Api, path: String, history: Arc<Mutex<History>>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let answer = api.get(&path).await;
        history.lock().record(answer);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn containers_add_up_and_a_missing_answer_is_no_zero() {
        let container = json!({"name": "app", "usage": {"cpu": "250000000n", "memory": "1024Ki"}});
        let pods = json!({"items": [{"metadata": {"name": "a"}, "containers": [container, container]}]});
        let mut history = History::default();
        for _ in 0..=MAX_SAMPLES {
            history.record(Ok(pods.clone().into()));
        }
        history.record(Ok(json!({"items": []}).into()));
        history.record(Err(ApiError::Transport("down".into())));
        assert_eq!(history.samples.len(), MAX_SAMPLES);
        assert!(history.samples.iter().all(|sample| (sample.millicores, sample.bytes) == (500, 2 << 20)));
        assert!(history.error.is_some() && history.consumers.is_empty());
    }
}
