//! Number of replicas for a metric ("Horizontal Pod Autoscaling: Algorithm details" of the Kubernetes documentation).
//!
//! All amounts are in thousandths.

use std::collections::BTreeMap;

use crate::view::Seconds;

/// Number of replicas that no autoscaler exceeds.
const MAX_REPLICAS: f64 = i32::MAX as f64;

/// Share by which a metric can differ from its target without an effect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Tolerance {
    pub down: f64,
    pub up: f64,
}

impl Tolerance {
    fn covers(self, ratio: f64) -> bool {
        (1.0 - self.down..=1.0 + self.up).contains(&ratio)
    }
}

/// Times after which the CPU usage of a pod counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Startup {
    /// Time after its start in which a pod can use more CPU than usual.
    pub cpu_initialization: Seconds,
    /// Time after its start in which a pod that is not ready yet counts as starting.
    pub initial_readiness: Seconds,
}

/// Measured usage of a pod.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sample {
    pub value: i64,
    pub at: Seconds,
    /// Length of the measured period in seconds.
    pub window: Seconds,
}

/// Pod of the scaled workload.
#[derive(Clone, Debug, Default)]
pub(super) struct PodState {
    pub name: String,
    /// Whether the pod is terminating or has failed.
    pub is_gone: bool,
    pub is_pending: bool,
    pub is_ready: bool,
    /// Whether the pod has the condition `Ready` at all.
    pub has_readiness: bool,
    pub ready_since: Seconds,
    /// Start time. 0 if the pod has not started.
    pub started: Seconds,
}

/// Samples by pod name.
pub(super) type Samples = BTreeMap<String, Sample>;

/// Pods by what their samples are worth.
struct Groups {
    ready: usize,
    unready: Vec<String>,
    missing: Vec<String>,
}

/// Sorts the pods, and removes the samples that do not count.
fn group(pods: &[PodState], samples: &mut Samples, is_cpu: bool, startup: Startup, now: Seconds) -> Groups {
    let mut groups = Groups { ready: 0, unready: Vec::new(), missing: Vec::new() };
    for pod in pods {
        if pod.is_gone {
            samples.remove(&pod.name);
            continue;
        }
        let sample = samples.get(&pod.name).copied();
        let is_starting = match sample {
            _ if pod.is_pending => true,
            None => {
                groups.missing.push(pod.name.clone());
                continue;
            }
            Some(_) if !is_cpu => false,
            Some(_) if !pod.has_readiness || pod.started == 0 => true,
            Some(sample) if pod.started + startup.cpu_initialization > now => {
                !pod.is_ready || sample.at < pod.ready_since + sample.window
            }
            Some(_) => !pod.is_ready && pod.started + startup.initial_readiness > pod.ready_since,
        };
        if is_starting {
            samples.remove(&pod.name);
            groups.unready.push(pod.name.clone());
        } else {
            groups.ready += 1;
        }
    }
    groups
}

/// Target of a metric that is measured for each pod.
pub(super) enum Target<'a> {
    /// Average usage.
    Average(i64),
    /// Percentage of the requests, which are given by pod name.
    Utilization { percent: i64, requests: &'a BTreeMap<String, i64> },
}

/// Usage of all pods: ratio to the target, average usage, and percentage of the requests.
type Usage = (f64, i64, Option<i64>);

impl Target<'_> {
    fn usage(&self, samples: &Samples) -> Result<Usage, String> {
        let total = |values: &mut dyn Iterator<Item = i64>| values.fold(0i64, i64::saturating_add);
        match self {
            Target::Average(target) => {
                let average = total(&mut samples.values().map(|sample| sample.value)) / samples.len().max(1) as i64;
                Ok((average as f64 / *target as f64, average, None))
            }
            Target::Utilization { percent, requests } => {
                let known = || samples.iter().filter(|(name, _)| requests.contains_key(*name));
                let used = total(&mut known().map(|(_, sample)| sample.value));
                let requested = total(&mut known().map(|(name, _)| requests[name]));
                if requested == 0 {
                    return Err("no metrics returned matched known pods".into());
                }
                let utilization = used.saturating_mul(100) / requested;
                Ok((utilization as f64 / *percent as f64, used / known().count() as i64, Some(utilization)))
            }
        }
    }

    /// Returns the usage that a pod without a sample is assumed to have when the others are below the target.
    fn assumed(&self, pod: &str) -> i64 {
        match self {
            Target::Average(target) => *target,
            Target::Utilization { percent, requests } => {
                requests.get(pod).copied().unwrap_or(0).saturating_mul(*percent.max(&100)) / 100
            }
        }
    }
}

/// Result for one metric.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Proposal {
    pub replicas: i64,
    /// Average usage.
    pub average: i64,
    /// Percentage of the requests.
    pub utilization: Option<i64>,
}

/// Properties of a workload that the calculation uses.
pub(super) struct Workload<'a> {
    /// `spec.replicas` of the scale.
    pub replicas: i64,
    pub pods: &'a [PodState],
    pub tolerance: Tolerance,
    pub startup: Startup,
    pub now: Seconds,
}

fn ceil(replicas: f64) -> i64 {
    replicas.ceil().clamp(0.0, MAX_REPLICAS) as i64
}

/// Returns the number of replicas for a metric that is measured for each pod. Pods without a sample count as idle when
/// the number grows and as fully used when it shrinks, so that missing samples never increase a change.
///
/// # Errors
/// Returns a message if there are no pods or no samples.
pub(super) fn for_pods(
    workload: &Workload<'_>,
    mut samples: Samples,
    is_cpu: bool,
    target: &Target<'_>,
) -> Result<Proposal, String> {
    if workload.pods.is_empty() {
        return Err("no pods returned by selector while calculating replica count".into());
    }
    let groups = group(workload.pods, &mut samples, is_cpu, workload.startup, workload.now);
    if samples.is_empty() {
        return Err("did not receive metrics for targeted pods (pods might be unready)".into());
    }
    let (ratio, average, utilization) = target.usage(&samples)?;
    let proposal = |replicas| Ok(Proposal { replicas, average, utilization });
    let grows_with_unready = !groups.unready.is_empty() && ratio > 1.0;
    if !grows_with_unready && groups.missing.is_empty() {
        let stays = workload.tolerance.covers(ratio);
        return proposal(if stays { workload.replicas } else { ceil(ratio * groups.ready as f64) });
    }
    let sample = |value| Sample { value, at: 0, window: 0 };
    if ratio < 1.0 {
        samples.extend(groups.missing.iter().map(|pod| (pod.clone(), sample(target.assumed(pod)))));
    } else if ratio > 1.0 {
        samples.extend(groups.missing.iter().map(|pod| (pod.clone(), sample(0))));
    }
    if grows_with_unready {
        samples.extend(groups.unready.iter().map(|pod| (pod.clone(), sample(0))));
    }
    let (adjusted, ..) = target.usage(&samples)?;
    let is_reversed = (ratio < 1.0 && adjusted > 1.0) || (ratio > 1.0 && adjusted < 1.0);
    let replicas = ceil(adjusted * samples.len() as f64);
    let is_opposite =
        (adjusted < 1.0 && replicas > workload.replicas) || (adjusted > 1.0 && replicas < workload.replicas);
    let stays = workload.tolerance.covers(adjusted) || is_reversed || is_opposite;
    proposal(if stays { workload.replicas } else { replicas })
}

/// Returns the number of replicas for a metric with a single value and a target for it.
///
/// # Errors
/// Returns a message if there are no pods.
pub(super) fn for_value(workload: &Workload<'_>, value: i64, target: i64) -> Result<i64, String> {
    let ratio = value as f64 / target as f64;
    if workload.replicas == 0 {
        return Ok(ceil(ratio));
    }
    if workload.tolerance.covers(ratio) {
        return Ok(workload.replicas);
    }
    if workload.pods.is_empty() {
        return Err(
            "unable to calculate ready pods: no pods returned by selector while calculating replica count".into()
        );
    }
    let ready = workload.pods.iter().filter(|pod| pod.is_ready && !pod.is_pending).count();
    Ok(ceil(ratio * ready as f64))
}

/// Returns the number of replicas for a metric with a single value and a target for each pod, and the average value.
/// `current`: number of existing pods.
pub(super) fn for_average(tolerance: Tolerance, current: i64, value: i64, target: i64) -> (i64, i64) {
    let ratio = value as f64 / (target as f64 * current as f64);
    let replicas = if tolerance.covers(ratio) { current } else { ceil(value as f64 / target as f64) };
    let average = (value as f64 / current as f64).ceil();
    (replicas, if average.is_finite() { average as i64 } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: Tolerance = Tolerance { down: 0.1, up: 0.1 };
    const STARTUP: Startup = Startup { cpu_initialization: 300, initial_readiness: 30 };
    const NOW: Seconds = 10_000;

    fn pod(name: &str) -> PodState {
        PodState {
            name: name.into(),
            is_ready: true,
            has_readiness: true,
            ready_since: 1010,
            started: 1000,
            ..PodState::default()
        }
    }

    fn samples(values: &[(&str, i64)]) -> Samples {
        values.iter().map(|(name, value)| ((*name).into(), Sample { value: *value, at: NOW, window: 60 })).collect()
    }

    fn workload(pods: &[PodState], replicas: i64) -> Workload<'_> {
        Workload { replicas, pods, tolerance: TOLERANCE, startup: STARTUP, now: NOW }
    }

    /// Returns the replicas for a CPU target of 50 % and requests of 1,000 per pod.
    fn cpu(pods: &[PodState], values: &[(&str, i64)]) -> i64 {
        let requests = pods.iter().map(|pod| (pod.name.clone(), 1000)).collect();
        let target = Target::Utilization { percent: 50, requests: &requests };
        for_pods(&workload(pods, pods.len() as i64), samples(values), true, &target).unwrap().replicas
    }

    #[test]
    fn the_ratio_of_usage_and_target_scales() {
        let pods = [pod("a"), pod("b")];
        assert_eq!(cpu(&pods, &[("a", 1000), ("b", 1000)]), 4);
        assert_eq!(cpu(&pods, &[("a", 500), ("b", 540)]), 2, "within the tolerance");
        assert_eq!(cpu(&pods, &[("a", 100), ("b", 100)]), 1);
        let target = Target::Average(100);
        let proposal = for_pods(&workload(&pods, 2), samples(&[("a", 300), ("b", 100)]), false, &target).unwrap();
        assert_eq!((proposal.replicas, proposal.average), (4, 200));
    }

    #[test]
    fn missing_samples_dampen_the_change() {
        let pods = [pod("a"), pod("b"), pod("c")];
        assert_eq!(cpu(&pods, &[("a", 1000), ("b", 1000)]), 4, "the third pod counts as idle");
        assert_eq!(cpu(&pods, &[("a", 100), ("b", 100)]), 3, "the third pod counts as fully used");
        let mut starting = pods.clone();
        (starting[2].started, starting[2].ready_since, starting[2].is_ready) = (NOW - 10, NOW - 10, false);
        assert_eq!(cpu(&starting, &[("a", 1000), ("b", 1000), ("c", 9000)]), 4);
        let mut gone = pods.clone();
        gone[2].is_gone = true;
        assert_eq!(cpu(&gone, &[("a", 500), ("b", 500), ("c", 9000)]), 3);
    }

    #[test]
    fn without_samples_there_is_no_result() {
        let target = Target::Average(100);
        let error = for_pods(&workload(&[pod("a")], 1), Samples::new(), false, &target).unwrap_err();
        assert_eq!(error, "did not receive metrics for targeted pods (pods might be unready)");
        assert!(for_pods(&workload(&[], 1), samples(&[("a", 1)]), false, &target).is_err());
    }

    #[test]
    fn single_values_scale_by_pods_or_by_average() {
        let pods = [pod("a"), pod("b")];
        assert_eq!(for_value(&workload(&pods, 2), 3000, 1000), Ok(6));
        assert_eq!(for_value(&workload(&pods, 2), 1050, 1000), Ok(2));
        assert_eq!(for_value(&workload(&[], 0), 3000, 1000), Ok(3));
        assert_eq!(for_average(TOLERANCE, 2, 10_000, 1000), (10, 5000));
        assert_eq!(for_average(TOLERANCE, 2, 2100, 1000), (2, 1050));
        assert_eq!(for_average(TOLERANCE, 0, 2100, 1000), (3, 0));
    }
}
