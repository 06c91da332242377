//! Reads metrics: `metrics.k8s.io` for CPU and memory, `custom.metrics.k8s.io` and `external.metrics.k8s.io`.

use kelson_common::duration::GoDuration;
use kelson_objects::{Object, core, json_view};
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::pod_requests::is_pod_level_resource;
use kelson_wire::kube::{Client, Gvr, LabelSelector, quantity, quota};
use kelson_wire::url::format_url;
use rustc_hash::FxHashMap;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::replicas::{Sample, Samples};
use crate::view::{MetricIdentifier, seconds};

const CUSTOM_API: &str = "/apis/custom.metrics.k8s.io/v1beta2";
/// Window of custom metrics that have none, in seconds.
const DEFAULT_WINDOW: i64 = 60;

#[derive(Debug, Deserialize)]
struct Items<T> {
    #[serde(deserialize_with = "null_default", bound(deserialize = "T: Deserialize<'de>"), default = "Vec::new")]
    items: Vec<T>,
}

#[json_view]
struct PodMetrics {
    metadata: Name,
    timestamp: Option<String>,
    /// Go duration, such as `15.5s`.
    window: String,
    containers: Vec<ContainerMetrics>,
}

#[json_view]
struct Name {
    name: String,
}

#[json_view]
struct ContainerMetrics {
    name: String,
    usage: StringMap,
}

#[json_view]
struct CustomMetric {
    described_object: Name,
    timestamp: Option<String>,
    window_seconds: Option<i64>,
    value: String,
}

/// Returns the usage of a resource by pod. Pods without a value for one of their containers are left out.
fn resource_samples(pods: &[PodMetrics], resource: &str, container: &str) -> Samples {
    let usage = |pod: &PodMetrics| {
        let containers = pod.containers.iter().filter(|one| container.is_empty() || one.name == container);
        let values: Option<Vec<i64>> =
            containers.map(|one| one.usage.get(resource).and_then(|text| quantity::millis(text))).collect();
        values.filter(|values| !values.is_empty()).map(|values| values.into_iter().fold(0, i64::saturating_add))
    };
    let sample = |pod: &PodMetrics| {
        let value = usage(pod)?;
        let window = GoDuration::parse(&pod.window).map_or(0, GoDuration::whole_seconds);
        let sample = Sample { value, at: seconds(pod.timestamp.as_deref()), window };
        Some((pod.metadata.name.clone(), sample))
    };
    pods.iter().filter_map(sample).collect()
}

/// Client of the metrics APIs. Amounts are in thousandths.
pub(super) struct MetricsClient<'a> {
    pub client: &'a Client,
    pub namespace: &'a str,
}

impl MetricsClient<'_> {
    async fn items<T: DeserializeOwned>(
        &self,
        api: &str,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Vec<T>, String> {
        let found = self.client.get_path::<Items<T>>(path, query).await;
        let items = found.map_err(|error| format!("unable to fetch metrics from {api} metrics API: {error}"))?.items;
        if items.is_empty() { Err(format!("no metrics returned from {api} metrics API")) } else { Ok(items) }
    }

    /// Returns the usage of CPU or memory. `container`: empty for whole pods.
    ///
    /// # Errors
    /// Returns a message if there are no metrics.
    pub(super) async fn resource(&self, selector: &str, resource: &str, container: &str) -> Result<Samples, String> {
        let path = format_url!("/apis/metrics.k8s.io/v1beta1/namespaces/{}/pods", self.namespace);
        let pods: Vec<PodMetrics> = self.items("resource", &path, &[("labelSelector", selector)]).await?;
        Ok(resource_samples(&pods, resource, container))
    }

    async fn custom(&self, path: &str, selector: &str, metric: &MetricIdentifier) -> Result<Vec<CustomMetric>, String> {
        let path = format_url!(path, "/{}", metric.name);
        let metric_selector = selector_of(metric);
        let query = [("labelSelector", selector), ("metricLabelSelector", metric_selector.as_str())];
        self.items("custom", &path, &query).await
    }

    /// Returns a custom metric by pod.
    ///
    /// # Errors
    /// Returns a message if there are no metrics.
    pub(super) async fn pods(&self, selector: &str, metric: &MetricIdentifier) -> Result<Samples, String> {
        let path = format_url!(CUSTOM_API, "/namespaces/{}/pods/*", self.namespace);
        let items = self.custom(&path, selector, metric).await?;
        let sample = |item: CustomMetric| {
            let window = item.window_seconds.unwrap_or(DEFAULT_WINDOW);
            let value = quantity::millis(&item.value)?;
            Some((item.described_object.name, Sample { value, at: seconds(item.timestamp.as_deref()), window }))
        };
        Ok(items.into_iter().filter_map(sample).collect())
    }

    /// Returns a custom metric of one object.
    ///
    /// # Errors
    /// Returns a message if there is no metric.
    pub(super) async fn object(&self, gvr: &Gvr, name: &str, metric: &MetricIdentifier) -> Result<i64, String> {
        let separator = if gvr.group.is_empty() { "" } else { "." };
        let resource = format!("{}{separator}{}", gvr.resource, gvr.group);
        let path = match gvr.namespaced {
            true => format_url!(CUSTOM_API, "/namespaces/{}/{}/{}", self.namespace, resource, name),
            false => format_url!(CUSTOM_API, "/{}/{}", resource, name),
        };
        let items = self.custom(&path, "", metric).await?;
        let value = items.first().and_then(|item| quantity::millis(&item.value));
        value.ok_or_else(|| "unable to fetch metrics from custom metrics API: invalid value".into())
    }

    /// Returns the sum of an external metric.
    ///
    /// # Errors
    /// Returns a message if there are no metrics.
    pub(super) async fn external(&self, metric: &MetricIdentifier) -> Result<i64, String> {
        let path = format_url!("/apis/external.metrics.k8s.io/v1beta1/namespaces/{}/{}", self.namespace, metric.name);
        let items: Vec<CustomMetric> =
            self.items("external", &path, &[("labelSelector", &selector_of(metric))]).await?;
        Ok(items.iter().filter_map(|item| quantity::millis(&item.value)).fold(0, i64::saturating_add))
    }
}

fn selector_of(metric: &MetricIdentifier) -> String {
    metric.selector.as_ref().map(LabelSelector::to_query).unwrap_or_default()
}

/// Returns the requests of a pod in thousandths: the sum of its containers and sidecars, or those of one container.
/// A pod with requests at pod level counts with its effective requests, which include the overhead.
///
/// # Errors
/// Returns a message if a container has no request.
pub(super) fn requests(pod: &serde_json::Value, resource: &str, container: &str) -> Result<i64, String> {
    let pod = core::Pod::of(pod);
    let name = pod.metadata().name();
    let spec = pod.spec();
    if container.is_empty() && spec.resources().requests().keys().any(is_pod_level_resource) {
        // Without the status, which would add the amounts of a resize.
        let effective = quota::pod_requests(&serde_json::json!({"spec": spec}));
        let request = effective.get(resource).and_then(|request| i64::try_from(request.millis()).ok());
        return request.ok_or_else(|| format!("missing pod-level request for {resource} in Pod {name}"));
    }
    let amount = |one: &core::Container| one.resources().requests().get(resource).and_then(quantity::millis);
    let sidecars = spec.init_containers().iter().filter(|one| one.restart_policy() == Some("Always"));
    let mut sum = None;
    for one in spec.containers().iter().chain(sidecars) {
        let own = one.name();
        if container.is_empty() || own == container {
            let missing = || format!("missing request for {resource} in container {own} of Pod {name}");
            sum = Some(sum.unwrap_or(0i64).saturating_add(amount(one).ok_or_else(missing)?));
        }
    }
    sum.ok_or_else(|| format!("container {container} not found in Pod {name}"))
}

/// Requests by what pods of one template have in common.
pub(super) type RequestCache = FxHashMap<String, i64>;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn usage_is_summed_if_all_containers_have_a_value() {
        let pods: Vec<PodMetrics> = serde_json::from_value(json!([
            {"metadata": {"name": "a"}, "timestamp": "2026-01-01T00:00:00Z", "window": "1m30.5s", "containers": [
                {"name": "x", "usage": {"cpu": "100m", "memory": "1Ki"}}, {"name": "y", "usage": {"cpu": "1"}}]},
            {"metadata": {"name": "b"}, "containers": []},
        ]))
        .unwrap();
        let cpu = resource_samples(&pods, "cpu", "");
        assert_eq!((cpu.len(), cpu["a"].value, cpu["a"].window), (1, 1100, 90));
        assert_eq!(resource_samples(&pods, "cpu", "y")["a"].value, 1000);
        assert!(resource_samples(&pods, "memory", "").is_empty());
    }

    #[test]
    fn a_window_in_milliseconds_is_not_read_as_minutes() {
        let pod = json!({"metadata": {"name": "a"}, "window": "1500ms", "containers": [{"usage": {"cpu": "1"}}]});
        assert_eq!(resource_samples(&[serde_json::from_value(pod).unwrap()], "cpu", "")["a"].window, 1);
    }

    #[test]
    fn requests_are_those_of_containers_and_sidecars() {
        let request = |name: &str, cpu: &str| json!({"name": name, "resources": {"requests": {"cpu": cpu}}});
        let mut sidecar = request("side", "50m");
        sidecar["restartPolicy"] = json!("Always");
        let pod = json!({"metadata": {"name": "p"}, "spec": {
            "containers": [request("a", "100m"), request("b", "1")], "initContainers": [request("setup", "9"), sidecar],
        }});
        assert_eq!(requests(&pod, "cpu", ""), Ok(1150));
        assert_eq!(requests(&pod, "cpu", "b"), Ok(1000));
        assert_eq!(requests(&pod, "cpu", "c").unwrap_err(), "container c not found in Pod p");
        let missing = "missing request for memory in container a of Pod p";
        assert_eq!(requests(&pod, "memory", "").unwrap_err(), missing);
    }

    #[test]
    fn a_pod_with_requests_at_pod_level_counts_its_effective_requests() {
        let mut pod = json!({"metadata": {"name": "p"}, "spec": {
            "containers": [{"name": "a", "resources": {"requests": {"cpu": "100m", "memory": "5"}}}],
            "resources": {"requests": {"cpu": "1"}}, "overhead": {"cpu": "7m"},
        }});
        assert_eq!((requests(&pod, "cpu", ""), requests(&pod, "memory", "")), (Ok(1007), Ok(5000)));
        assert_eq!(requests(&pod, "cpu", "a"), Ok(100));
        assert_eq!(requests(&pod, "other", "").unwrap_err(), "missing pod-level request for other in Pod p");
        pod["spec"]["resources"]["requests"] = json!({});
        assert_eq!(requests(&pod, "cpu", ""), Ok(100));
    }
}
