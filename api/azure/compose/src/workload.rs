//! The workload of a service: a Deployment, a DaemonSet or a Job.

use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::ComposeError;
use crate::field::Field;
use crate::names::SERVICE_LABEL;

const DEPLOY_KEYS: &[&str] = &[
    "mode",
    "replicas",
    "labels",
    "resources",
    "placement",
    "restart_policy",
    "update_config",
    "rollback_config",
    "endpoint_mode",
];

/// Label of the nodes that stand for a Swarm's managers.
const SYSTEM_POOL: (&str, &str) = ("kubernetes.azure.com/mode", "system");

impl Converter<'_> {
    pub fn workload(&self, name: &str, service: &Field, mut pod: Json) -> Result<Json, ComposeError> {
        let deploy = service.get("deploy");
        let get = |key: &str| deploy.as_ref().and_then(|deploy| deploy.get(key));
        if let Some(deploy) = &deploy {
            deploy.check_keys(DEPLOY_KEYS)?;
        }
        let mode = get("mode").map_or(Ok("replicated"), |mode| mode.text())?;
        let replicas = get("replicas").or_else(|| service.get("scale"));
        let replicas = replicas.map_or(Ok(1), |replicas| replicas.number::<u32>())?;
        self.placement(name, get("placement"), &mut pod)?;
        let mut metadata = self.metadata(name, Some(name));
        if let Some(annotations) = self.annotations(get("labels"))? {
            metadata["annotations"] = annotations;
        }
        let selector = json!({"matchLabels": {SERVICE_LABEL: name}});
        let (version, kind, spec) = match mode {
            "replicated" => {
                let mut spec = json!({"replicas": replicas, "selector": selector});
                self.update(get("update_config"), replicas, &pod, &mut spec)?;
                ("apps/v1", "Deployment", spec)
            }
            "global" => ("apps/v1", "DaemonSet", json!({"selector": selector})),
            "replicated-job" => ("batch/v1", "Job", json!({"completions": replicas, "parallelism": replicas})),
            "global-job" => {
                let field = get("mode").unwrap_or_else(|| service.clone());
                self.note_at(&field, "the job runs once, not once on each node");
                ("batch/v1", "Job", json!({}))
            }
            other => {
                return Err(service.error(format!("deploy.mode {other:?} is neither replicated nor global, nor a job")));
            }
        };
        let mut spec = spec;
        self.restart(service, get("restart_policy"), kind == "Job", &mut spec, &mut pod)?;
        spec["template"] = pod;
        Ok(json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}))
    }

    /// How many pods change at once. Without a rule, a service with a claim stops the old pod first: a volume belongs
    /// to one node at a time.
    fn update(&self, config: Option<Field>, replicas: u32, pod: &Json, spec: &mut Json) -> Result<(), ComposeError> {
        let strategy = |surge: Json, unavailable: Json| json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}});
        let Some(config) = config else {
            let volumes = pod["spec"]["volumes"].as_array().map(Vec::as_slice).unwrap_or_default();
            if volumes.iter().any(|volume| !volume["persistentVolumeClaim"].is_null()) {
                spec["strategy"] = strategy(0.into(), 1.into());
            }
            return Ok(());
        };
        config.check_keys(&["parallelism", "delay", "order", "failure_action", "monitor", "max_failure_ratio"])?;
        // 0 means all at once.
        let parallelism = config.get("parallelism").map_or(Ok(1), |field| field.number::<u32>())?;
        let parallelism = if parallelism == 0 { replicas.max(1) } else { parallelism };
        let order = config.get("order").map_or(Ok("stop-first"), |order| order.text())?;
        spec["strategy"] = match order {
            "start-first" => strategy(parallelism.into(), 0.into()),
            "stop-first" => strategy(0.into(), parallelism.into()),
            other => return Err(config.error(format!("the order {other:?} is neither start-first nor stop-first"))),
        };
        if let Some(delay) = config.get("delay") {
            spec["minReadySeconds"] = delay.seconds()?.into();
        }
        if let Some(action) = config.get("failure_action").filter(|action| action.text() == Ok("rollback")) {
            self.note_at(&action, "a rollout that fails stops; `kubectl rollout undo` takes it back");
        }
        Ok(())
    }

    fn restart(
        &self,
        service: &Field,
        policy: Option<Field>,
        is_job: bool,
        spec: &mut Json,
        pod: &mut Json,
    ) -> Result<(), ComposeError> {
        if let Some(policy) = &policy {
            policy.check_keys(&["condition", "delay", "max_attempts", "window"])?;
        }
        // `restart` counts where there is no policy.
        let condition = policy.as_ref().and_then(|policy| policy.get("condition"));
        let field = condition.or_else(|| service.get("restart").filter(|_| policy.is_none()));
        let condition = field.as_ref().map_or(Ok("any"), Field::text)?;
        let (condition, attempts) = condition.split_once(':').unwrap_or((condition, ""));
        let never = match condition {
            "any" | "always" | "unless-stopped" | "on-failure" => false,
            "none" | "no" | "false" => true,
            other => {
                return Err(service.error(format!("the restart policy {other:?} is none of any, on-failure and none")));
            }
        };
        if !is_job {
            if let Some(field) = field.filter(|_| never || condition == "on-failure") {
                self.note_at(
                    &field,
                    "a service that ends is started again in any case; deploy.mode replicated-job runs to its end",
                );
            }
            return Ok(());
        }
        pod["spec"]["restartPolicy"] = if never { "Never" } else { "OnFailure" }.into();
        let most = policy.and_then(|policy| policy.get("max_attempts"));
        if let Some(most) = most.map(|most| most.number::<u32>()).transpose()?.or_else(|| attempts.parse().ok()) {
            spec["backoffLimit"] = most.into();
        }
        Ok(())
    }

    fn placement(&self, name: &str, placement: Option<Field>, pod: &mut Json) -> Result<(), ComposeError> {
        let Some(placement) = placement else { return Ok(()) };
        placement.check_keys(&["constraints", "preferences", "max_replicas_per_node"])?;
        let mut expressions = Vec::new();
        for constraint in placement.get("constraints").map_or(Ok(Vec::new()), |list| list.items_or_one())? {
            expressions.extend(self.constraint(&constraint)?);
        }
        if !expressions.is_empty() {
            pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!({"nodeSelectorTerms": [{"matchExpressions": expressions}]});
        }
        if let Some(preferences) = placement.get("preferences") {
            self.note_at(&preferences, "the scheduler spreads pods over nodes and zones by itself");
        }
        let selector = json!({"matchLabels": {SERVICE_LABEL: name}});
        match placement.get("max_replicas_per_node").map(|most| most.number::<u32>()).transpose()? {
            Some(1) => {
                let term = json!({"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"});
                pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                    json!([term]);
            }
            Some(2..) => {
                self.note_at(&placement, "pods are spread evenly over the nodes, which has no exact number for each");
                let spread = json!({
                    "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
                    "labelSelector": selector,
                });
                pod["spec"]["topologySpreadConstraints"] = json!([spread]);
            }
            _ => {}
        }
        Ok(())
    }

    /// `node.labels.disk == ssd` as a requirement on the node's labels.
    fn constraint(&self, field: &Field) -> Result<Option<Json>, ComposeError> {
        let text = field.text()?;
        let (key, value, is_equal) = match (text.split_once("!="), text.split_once("==")) {
            (Some((key, value)), _) => (key.trim(), value.trim(), false),
            (_, Some((key, value))) => (key.trim(), value.trim(), true),
            _ => return Err(field.error(format!("{text:?} is no constraint such as node.labels.disk == ssd"))),
        };
        let value = value.trim_matches(['"', '\'']);
        let (key, value) = match key {
            "node.hostname" => ("kubernetes.io/hostname", value),
            "node.platform.os" => ("kubernetes.io/os", value),
            "node.platform.arch" => {
                let arch = [("x86_64", "amd64"), ("aarch64", "arm64")].into_iter().find(|(name, _)| *name == value);
                ("kubernetes.io/arch", arch.map_or(value, |(_, arch)| arch))
            }
            "node.role" => {
                let on_managers = (value == "manager") == is_equal;
                if !self.options.has_system_nodes {
                    self.note_at(field, "left out: the cluster has no system pool, which would stand for the managers");
                    return Ok(None);
                }
                self.note_at(field, "the nodes of the system pool stand for the managers");
                let operator = if on_managers { "In" } else { "NotIn" };
                return Ok(Some(json!({"key": SYSTEM_POOL.0, "operator": operator, "values": [SYSTEM_POOL.1]})));
            }
            key => match key.strip_prefix("node.labels.").or_else(|| key.strip_prefix("engine.labels.")) {
                Some(label) => (label, value),
                None => {
                    self.note_at(field, format!("left out: {key} has no equivalent"));
                    return Ok(None);
                }
            },
        };
        Ok(Some(json!({"key": key, "operator": if is_equal { "In" } else { "NotIn" }, "values": [value]})))
    }
}
