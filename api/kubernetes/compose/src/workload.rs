//! The workload of a service: a Deployment, a DaemonSet or a Job.

use kelson_objects::Object;
use kelson_objects::apps::DeploymentSpec;
use kelson_objects::batch::JobSpec;
use kelson_objects::core::{PodSpec, PodTemplateSpec};
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::Result;
use crate::field::Field;
use crate::names::{SERVICE_LABEL, dns_label};
use crate::schema::{Dependency, Deploy, Placement, RestartPolicy, Service, UpdateConfig};

/// Label of the nodes that stand for a Swarm's managers.
const SYSTEM_POOL: (&str, &str) = ("kubernetes.azure.com/mode", "system");

impl Converter<'_> {
    pub fn workload(&self, name: &str, service: &Service, mut pod: PodTemplateSpec) -> Result<Json> {
        let deploy = service.deploy();
        deploy.check_keys(Deploy::KEYS)?;
        let mode = deploy.mode().text_or(if self.must_complete(name)? { "replicated-job" } else { "replicated" })?;
        let replicas = deploy.replicas().or(service.scale()).optional_number::<u32>()?.unwrap_or(1);
        self.placement(name, &deploy.placement(), pod.spec_mut())?;
        let mut metadata = self.metadata(name, Some(name));
        self.annotate(&deploy.labels(), &mut metadata)?;

        let selector = json!({"matchLabels": {SERVICE_LABEL: name}});
        let (version, kind, mut spec) = match mode {
            "replicated" => {
                let mut spec = json!({"replicas": replicas, "selector": selector});
                self.update(&deploy.update_config(), replicas, pod.spec(), DeploymentSpec::of_mut(&mut spec))?;
                ("apps/v1", "Deployment", spec)
            }
            "global" => ("apps/v1", "DaemonSet", json!({"selector": selector})),
            "replicated-job" => ("batch/v1", "Job", json!({"completions": replicas, "parallelism": replicas})),
            "global-job" => {
                self.note_at(&deploy.mode(), "the job runs once, not once on each node");
                ("batch/v1", "Job", json!({}))
            }
            other => {
                return Err(service.error(format!("deploy.mode {other:?} is neither replicated nor global, nor a job")));
            }
        };
        self.restart(service, (kind == "Job").then(|| JobSpec::of_mut(&mut spec)), pod.spec_mut())?;

        // All three kinds have the template at the same place.
        *DeploymentSpec::of_mut(&mut spec).template_mut() = pod;
        Ok(json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}))
    }

    /// Whether another service expects this one to run to completion, as a migration does.
    fn must_complete(&self, name: &str) -> Result<bool> {
        let services = self.all_services()?;
        let mut all = services.iter().flat_map(|(_, service)| service.depends_on().entries().unwrap_or_default());
        Ok(all.any(|(needed, dependency)| {
            dns_label(needed) == name
                && Dependency(dependency).condition().text() == Ok("service_completed_successfully")
        }))
    }

    /// How many pods change at once. Without a rule, a service with a claim stops the old pod first: a volume belongs
    /// to one node at a time.
    fn update(&self, config: &UpdateConfig, replicas: u32, pod: &PodSpec, spec: &mut DeploymentSpec) -> Result<()> {
        let has_claim = pod.volumes().iter().any(|volume| volume.persistent_volume_claim().is_present());
        if config.node.is_null() && !has_claim {
            return Ok(());
        }
        config.check_keys(UpdateConfig::KEYS)?;

        // 0 means all at once.
        let parallelism = config.parallelism().optional_number::<u32>()?.unwrap_or(1);
        let parallelism = if parallelism == 0 { replicas.max(1) } else { parallelism };
        let bounds = match config.order().text_or("stop-first")? {
            "start-first" => json!({"maxSurge": parallelism, "maxUnavailable": 0}),
            "stop-first" => json!({"maxSurge": 0, "maxUnavailable": parallelism}),
            other => return Err(config.error(format!("the order {other:?} is neither start-first nor stop-first"))),
        };
        *spec.strategy_mut() = json!({"type": "RollingUpdate", "rollingUpdate": bounds}).into();

        if let Some(delay) = config.delay().present() {
            spec.set_min_ready_seconds(delay.seconds()?);
        }
        if config.failure_action().text() == Ok("rollback") {
            self.note_at(&config.failure_action(), "a rollout that fails stops; `kubectl rollout undo` takes it back");
        }
        Ok(())
    }

    fn restart(&self, service: &Service, job: Option<&mut JobSpec>, pod: &mut PodSpec) -> Result<()> {
        let policy = service.deploy().restart_policy();
        policy.check_keys(RestartPolicy::KEYS)?;
        // `restart` counts where there is no policy.
        let field = if policy.node.is_null() { service.restart() } else { policy.condition() };
        let condition = field.text_or("any")?;
        let (condition, attempts) = condition.split_once(':').unwrap_or((condition, ""));
        let never = match condition {
            "any" | "always" | "unless-stopped" | "on-failure" => false,
            "none" | "no" | "false" => true,
            other => {
                return Err(service.error(format!("the restart policy {other:?} is none of any, on-failure and none")));
            }
        };

        let Some(job) = job else {
            if never || condition == "on-failure" {
                let text =
                    "a service that ends is started again in any case; deploy.mode replicated-job runs to its end";
                self.note_at(&field, text);
            }
            return Ok(());
        };
        pod.set_restart_policy(if never { "Never" } else { "OnFailure" });
        job.set_backoff_limit(policy.max_attempts().optional_number::<u32>()?.or_else(|| attempts.parse().ok()));
        Ok(())
    }

    fn placement(&self, name: &str, placement: &Placement, pod: &mut PodSpec) -> Result<()> {
        placement.check_keys(Placement::KEYS)?;
        let mut expressions = Vec::new();
        for constraint in placement.constraints().items_or_one()? {
            expressions.extend(self.constraint(&constraint)?);
        }
        if !expressions.is_empty() {
            let required =
                pod.affinity_mut().node_affinity_mut().required_during_scheduling_ignored_during_execution_mut();
            required.node_selector_terms_mut().push(json!({"matchExpressions": expressions}));
        }
        if let Some(preferences) = placement.preferences().present() {
            self.note_at(&preferences, "the scheduler spreads pods over nodes and zones by itself");
        }

        let selector = json!({"matchLabels": {SERVICE_LABEL: name}});
        match placement.max_replicas_per_node().optional_number::<u32>()? {
            Some(1) => {
                let term = json!({"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"});
                let anti_affinity = pod.affinity_mut().pod_anti_affinity_mut();
                anti_affinity.required_during_scheduling_ignored_during_execution_mut().push(term);
            }
            Some(2..) => {
                self.note_at(placement, "pods are spread evenly over the nodes, which has no exact number for each");
                pod.topology_spread_constraints_mut().push(json!({
                    "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
                    "labelSelector": selector,
                }));
            }
            _ => {}
        }
        Ok(())
    }

    /// `node.labels.disk == ssd` as a requirement on the node's labels.
    fn constraint(&self, field: &Field) -> Result<Option<Json>> {
        let text = field.text()?;
        let (key, value, is_equal) = match (text.split_once("!="), text.split_once("==")) {
            (Some((key, value)), _) => (key.trim(), value.trim(), false),
            (_, Some((key, value))) => (key.trim(), value.trim(), true),
            _ => return Err(field.error(format!("{text:?} is not a constraint such as node.labels.disk == ssd"))),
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
                None => return Err(field.error(format!("{key} cannot be enforced; use node.hostname or node.labels"))),
            },
        };
        Ok(Some(json!({"key": key, "operator": if is_equal { "In" } else { "NotIn" }, "values": [value]})))
    }
}
