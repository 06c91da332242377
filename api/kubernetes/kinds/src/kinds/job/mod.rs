//! Job: runs pods until a number of them succeeds. CronJobs have its spec as their template.

mod indexes;
mod status;

use std::collections::HashSet;
use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::{Map, Value, json};

use crate::defaults::edit::{child_mut, copy_field, items_mut, set_default};
use crate::features::{Gate, enabled};
use crate::strategy::{Generation, SelectableField, Strategy};
use crate::table::view::{self, Condition, Meta, Text, View, is_true};
use crate::table::workload::WorkloadSpec;
use crate::table::{Cells, Column, Table, duration};
use crate::validate::check::{at_most, domain_path, formatted, max_bytes, non_empty, non_negative, supported};
use crate::validate::error::quote;
use crate::validate::meta::{IMMUTABLE, immutable};
use crate::validate::read::{boolean, child, has_condition, int, list, text};
use crate::validate::scheduling::same_pod_affinity;
use crate::validate::selector::{self, label_selector};
use crate::validate::warnings::Warnings;
use crate::validate::workload::{self, SELECTOR, labels_of, mismatch};
use crate::validate::{Errors, Path, format, internal, pod_spec};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("status.successful").at("status.succeeded").or_value("0")],
    generation: Generation::Spec,
    orphans: true,
    defaults: &[("Job", default_job)],
    pod_template: workload::POD_SPEC,
    prepare_create,
    validate,
    // From 1.37, an update may change the generated labels.
    validate_create: |job, errors| {
        if since(37) {
            generated_selector(job, errors)
        }
    },
    validate_update,
    validate_status: status::validate,
    validate_status_update: status::validate_update,
    status_inputs: Some(status::SPEC_INPUTS),
    warn: |job, warnings| warn_spec(child(job, "spec"), &Path::ROOT.field("spec"), warnings),
    warn_create: workload::warn_name,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<JobView<'_>>(text, now)),
    ..Strategy::new("batch/v1", "Job")
};

/// Most rules of a policy, and most patterns of a rule.
const MAX_RULES: usize = 20;
/// Longest name of a controller, in bytes.
const MAX_MANAGED_BY: usize = 63;

/// Most pods at once, and most failed indexes, of an indexed Job. Its status lists indexes, and has to stay small.
const MAX_INDEXES: i64 = 100_000;

/// The same for a Job with more completions than that and a back-off limit per index.
const MAX_INDEXES_OF_LARGE: i64 = 10_000;

/// A job without labels takes those of its template.
fn default_job(job: &mut Map) {
    let labels = job.get("spec").and_then(|spec| spec.pointer("/template/metadata/labels")).cloned();
    if let (Some(labels), Some(metadata)) = (labels, child_mut(job, "metadata")) {
        set_default(metadata, "labels", labels);
    }
    if let Some(spec) = child_mut(job, "spec") {
        default_spec(spec);
    }
}

/// The counts and policies of a job. The template of a CronJob does not get them.
fn default_spec(spec: &mut Map) {
    if !spec.contains_key("completions") && !spec.contains_key("parallelism") {
        spec.insert("completions".into(), 1.into());
    }
    set_default(spec, "parallelism", 1);
    let backoff = if spec.contains_key("backoffLimitPerIndex") { i32::MAX } else { 6 };
    set_default(spec, "backoffLimit", backoff);
    let replace = if spec.contains_key("podFailurePolicy") { "Failed" } else { "TerminatingOrFailed" };
    set_default(spec, "podReplacementPolicy", replace);
    set_default(spec, "completionMode", "NonIndexed");
    set_default(spec, "manualSelector", false);
    set_default(spec, "suspend", false);
}

/// Whether a new object is a Job without labels. Ask before it gets its defaults.
pub fn inherits_labels(object: &Value) -> bool {
    object["kind"] == "Job" && object["apiVersion"] == "batch/v1" && object["metadata"].get("labels").is_none()
}

/// Removes the labels that such a Job got as defaults, after admission has seen them. Its preparation copies them
/// again, together with the generated ones.
pub fn remove_inherited_labels(job: &mut Value) {
    if job["metadata"]["labels"] == job["spec"]["template"]["metadata"]["labels"]
        && let Some(Value::Object(metadata)) = job.get_mut("metadata")
    {
        metadata.remove("labels");
    }
}

fn prepare_create(job: &mut Map) {
    generate_selector(job);
    default_job(job);
}

/// Labels that tie pods to their job, unless the user wants to select by hand.
fn generate_selector(map: &mut Map) {
    let [name, uid] = ["name", "uid"].map(|field| map.get("metadata").map_or("", |own| text(own, field)).to_owned());
    let Some(Value::Object(spec)) = map.get_mut("spec") else { return };
    if spec.get("manualSelector") == Some(&Value::Bool(true)) {
        return;
    }
    let labels = child_mut(spec, "template")
        .and_then(|template| child_mut(template, "metadata"))
        .and_then(|metadata| child_mut(metadata, "labels"));
    if let Some(labels) = labels {
        for (key, value) in [
            ("job-name", &name),
            ("batch.kubernetes.io/job-name", &name),
            ("controller-uid", &uid),
            ("batch.kubernetes.io/controller-uid", &uid),
        ] {
            set_default(labels, key, value.as_str());
        }
    }
    if let Some(labels) = child_mut(spec, "selector").and_then(|selector| child_mut(selector, "matchLabels")) {
        set_default(labels, "batch.kubernetes.io/controller-uid", uid);
    }
}

/// The rules of a Job.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    if !since(37) {
        generated_selector(object, errors);
    }
    job_spec(spec, &path, errors);
    let wanted = child(spec, "selector");
    let template = child(spec, "template");
    if wanted.is_null() {
        errors.required(&path.field("selector"), "");
    }
    label_selector(wanted, &path.field("selector"), errors);
    if selector::matches(wanted, labels_of(template)) == Some(false) && selector::is_valid(wanted) {
        mismatch(template, &path.field("template"), errors);
    }
    if let Some(completions) = int(spec, "completions").filter(|count| *count > 0 && is_indexed(spec)) {
        let name = text(child(object, "metadata"), "name");
        let last = format!("{name}-{}", completions - 1);
        if !format::dns_label(&last).is_empty() {
            let detail = format!("will not able to create pod with invalid DNS label: {last}");
            errors.invalid(&Path::ROOT.field("metadata.name"), name, detail);
        }
    }
}

/// `jobTemplate.spec` of a CronJob.
pub(super) fn validate_template(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    job_spec(spec, path, errors);
    if let Some(selector) = spec.get("selector") {
        errors.invalid_internal(&path.field("selector"), selector, SELECTOR, "`selector` will be auto-generated");
    }
    if boolean(spec, "manualSelector") {
        errors.not_supported(&path.field("manualSelector"), true, &["nil", "false"]);
    }
}

fn is_indexed(spec: &Value) -> bool {
    spec["completionMode"] == "Indexed"
}

fn job_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let counts = [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ];
    non_negative(spec, &counts, path, errors);
    if spec.get("maxFailedIndexes").is_some() && spec.get("backoffLimitPerIndex").is_none() {
        errors.required(&path.field("backoffLimitPerIndex"), "when maxFailedIndexes is specified");
    }
    if let Some(name) = spec["managedBy"].as_str() {
        domain_path(name, &path.field("managedBy"), errors);
        max_bytes(spec, "managedBy", MAX_MANAGED_BY, path, errors);
    }
    supported(spec, "completionMode", &["NonIndexed", "Indexed"], path, errors);
    if is_indexed(spec) {
        indexes(spec, path, errors);
        success_policy(spec, &path.field("successPolicy"), errors);
    } else {
        let is_plain = spec["completionMode"].as_str().is_none_or(|mode| mode == "NonIndexed");
        for name in ["backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"] {
            if let Some(value) = spec.get(name).filter(|value| is_plain || value.is_object()) {
                let detail = "requires indexed completion mode";
                errors.invalid_internal(&path.field(name), value, "batch/SuccessPolicy", detail);
            }
        }
    }
    failure_policy(spec, &path.field("podFailurePolicy"), errors);
    let has_policy = spec.get("podFailurePolicy").is_some();
    let replacements: &[&str] = if has_policy { &["Failed"] } else { &["Failed", "TerminatingOrFailed"] };
    supported(spec, "podReplacementPolicy", replacements, path, errors);
    pod_spec::template(child(spec, "template"), &path.field("template"), errors);
    let restart_path = path.field("template.spec.restartPolicy");
    match text(&spec["template"]["spec"], "restartPolicy") {
        "" | "Always" => errors.required(&restart_path, "valid values: \"OnFailure\", \"Never\""),
        "OnFailure" if has_policy => {
            let detail = "only \"Never\" is supported when podFailurePolicy is specified";
            errors.invalid(&restart_path, "OnFailure", detail);
        }
        "OnFailure" | "Never" => {}
        policy => errors.not_supported(&restart_path, policy, &["OnFailure", "Never"]),
    }
}

fn indexes(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let completions = int(spec, "completions");
    if completions.is_none() {
        errors.required(&path.field("completions"), "when completion mode is Indexed");
    }
    let is_large = completions > Some(MAX_INDEXES) && spec.get("backoffLimitPerIndex").is_some();
    if is_large && spec.get("maxFailedIndexes").is_none() {
        let detail = format!("must be specified when completions is above {MAX_INDEXES}");
        errors.required(&path.field("maxFailedIndexes"), detail);
    }
    if let Some((failed, _)) = int(spec, "maxFailedIndexes").zip(completions).filter(|(failed, all)| failed > all) {
        errors.invalid(&path.field("maxFailedIndexes"), failed, "must be less than or equal to completions");
    }
    for (name, when) in [("parallelism", " when completion mode is Indexed"), ("maxFailedIndexes", "")] {
        let value = int(spec, name).unwrap_or_default();
        if value > MAX_INDEXES {
            errors.invalid(&path.field(name), value, format!("must be less than or equal to {MAX_INDEXES}{when}"));
        }
        if is_large && value > MAX_INDEXES_OF_LARGE {
            let detail = format!(
                "must be less than or equal to {MAX_INDEXES_OF_LARGE} when completions are above {MAX_INDEXES} and \
                 used with backoff limit per index"
            );
            errors.invalid(&path.field(name), value, detail);
        }
    }
}

/// A field that must be one of a few values, which the message lists also if it is absent.
fn listed(parent: &Value, name: &str, values: &[&str], path: &Path<'_>, errors: &mut Errors) {
    if text(parent, name).is_empty() {
        let values: Vec<String> = values.iter().map(|value| quote(value)).collect();
        errors.required(&path.field(name), format!("valid values: [{}]", values.join(" ")));
    } else {
        supported(parent, name, values, path, errors);
    }
}

fn failure_policy(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(policy) = spec.get("podFailurePolicy") else { return };
    at_most(policy, "rules", MAX_RULES, path, errors);
    let containers =
        ["containers", "initContainers"].into_iter().flat_map(|name| list(&spec["template"]["spec"], name));
    let containers: HashSet<&str> = containers.map(|container| text(container, "name")).collect();
    for (rule, path) in path.field("rules").items(list(policy, "rules")) {
        listed(rule, "action", &["Count", "FailIndex", "FailJob", "Ignore"], &path, errors);
        if rule["action"] == "FailIndex" && spec.get("backoffLimitPerIndex").is_none() {
            errors.invalid(&path.field("action"), "FailIndex", "requires the backoffLimitPerIndex to be set");
        }
        if let Some(codes) = rule.get("onExitCodes") {
            exit_codes(codes, &containers, &path.field("onExitCodes"), errors);
        }
        at_most(rule, "onPodConditions", MAX_RULES, &path, errors);
        let patterns = list(rule, "onPodConditions");
        for (pattern, path) in path.field("onPodConditions").items(patterns) {
            formatted(pattern, "type", format::qualified_name, &path, errors);
            listed(pattern, "status", &["False", "True", "Unknown"], &path, errors);
        }
        let detail = match (rule.get("onExitCodes"), patterns) {
            (Some(_), [_, ..]) => "specifying both OnExitCodes and OnPodConditions is not supported",
            (None, []) => "specifying one of OnExitCodes and OnPodConditions is required",
            _ => continue,
        };
        errors.invalid_without_value(&path, detail);
    }
}

fn exit_codes(codes: &Value, containers: &HashSet<&str>, path: &Path<'_>, errors: &mut Errors) {
    listed(codes, "operator", &["In", "NotIn"], path, errors);
    if let Some(name) = codes["containerName"].as_str().filter(|name| !containers.contains(name)) {
        let detail = "must be one of the container or initContainer names in the pod template";
        errors.invalid(&path.field("containerName"), name, detail);
    }
    at_most(codes, "values", 255, path, errors);
    let path = path.field("values");
    let values: Vec<i64> = list(codes, "values").iter().filter_map(Value::as_i64).collect();
    if values.is_empty() {
        errors.invalid(&path, codes["values"].clone(), "at least one value is required");
    }
    let mut seen = HashSet::new();
    for (at, value) in values.iter().enumerate() {
        if *value == 0 && codes["operator"] == "In" {
            errors.invalid(&path.index(at), 0, "must not be 0 for the In operator");
        }
        if !seen.insert(value) {
            errors.duplicate(&path.index(at), *value);
        }
    }
    if !values.is_sorted() {
        errors.invalid(&path, codes["values"].clone(), "must be ordered");
    }
}

fn success_policy(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    /// Longest list of indexes, in bytes.
    const MAX_BYTES: usize = 64 << 10;
    let (Some(policy), Some(completions)) = (spec.get("successPolicy"), int(spec, "completions")) else { return };
    let detail = "at least one rules must be specified when the successPolicy is specified";
    non_empty(policy, "rules", detail, path, errors);
    at_most(policy, "rules", MAX_RULES, path, errors);
    for (rule, path) in path.field("rules").items(list(policy, "rules")) {
        let mut bounds = vec![(completions, "specified completions")];
        if let Some(indexes) = rule["succeededIndexes"].as_str() {
            max_bytes(rule, "succeededIndexes", MAX_BYTES, &path, errors);
            let path = path.field("succeededIndexes");
            let count = self::indexes::count(indexes, completions).unwrap_or_else(|why| {
                errors.invalid(&path, indexes, format!("error parsing succeededIndexes: {why}"));
                0
            });
            bounds.push((count, "indexes in the specified succeededIndexes field"));
        } else if rule.get("succeededCount").is_none() {
            errors.required(&path, "at least one of succeededCount or succeededIndexes must be specified");
        }
        non_negative(rule, &["succeededCount"], &path, errors);
        let Some(count) = int(rule, "succeededCount") else { continue };
        for (most, what) in bounds.into_iter().filter(|(most, _)| count > *most) {
            let detail = format!("must be less than or equal to {most} (the number of {what})");
            errors.invalid(&path.field("succeededCount"), count, detail);
        }
    }
}

/// The labels that tie a Job's pods to it are the server's to choose.
fn generated_selector(object: &Value, errors: &mut Errors) {
    let metadata = child(object, "metadata");
    let spec = child(object, "spec");
    let Some(wanted) = spec.get("selector").filter(|_| !boolean(spec, "manualSelector")) else { return };
    let uid = text(metadata, "uid");
    let name = text(metadata, "name");
    let generated = json!({
        "controller-uid": uid, "batch.kubernetes.io/controller-uid": uid,
        "job-name": name, "batch.kubernetes.io/job-name": name,
    });
    let labels = labels_of(child(spec, "template"));
    let path = Path::ROOT.field("spec.template.metadata.labels");
    for (key, value) in generated.as_object().into_iter().flatten() {
        let detail = || format!("must be '{}'", value.as_str().unwrap_or_default());
        match labels.get(key) {
            None => errors.required(&path.entry(key), detail()),
            Some(found) if found != value => errors.invalid(&path.entry(key), labels.clone(), detail()),
            Some(_) => {}
        }
    }
    if selector::matches(wanted, &generated) == Some(false) && selector::is_valid(wanted) {
        errors.invalid_internal(&Path::ROOT.field("spec.selector"), wanted, SELECTOR, "`selector` not auto-generated");
    }
}

/// The immutable fields of a Job.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old_spec = child(old, "spec");
    let path = Path::ROOT.field("spec");
    let completions = int(spec, "completions");
    if !is_indexed(spec) {
        immutable(spec, old_spec, "completions", &path, errors);
    } else if ![None, int(old_spec, "completions"), int(spec, "parallelism")].contains(&completions) {
        errors.invalid(&path.field("completions"), completions, "can only be modified in tandem with spec.parallelism");
    }
    workload::keeps_selector(object, old, errors);
    template_update(child(spec, "template"), old, &path, errors);
    immutable(spec, old_spec, "completionMode", &path, errors);
    internal::immutable(spec, old_spec, "podFailurePolicy", "batch/PodFailurePolicy", &path, errors);
    immutable(spec, old_spec, "backoffLimitPerIndex", &path, errors);
    if spec["managedBy"] != old_spec["managedBy"] {
        errors.invalid(&path.field("managedBy"), spec["managedBy"].clone(), IMMUTABLE);
    }
    internal::immutable(spec, old_spec, "successPolicy", "batch/SuccessPolicy", &path, errors);
}

/// A queue may choose the nodes and the resources of a suspended Job that has no pods. `path` is that of the spec.
fn template_update(template: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let before = &old["spec"]["template"];
    let old_status = child(old, "status");
    let is_suspended = boolean(child(old, "spec"), "suspend");
    let is_new = is_suspended && old_status.get("startTime").is_none();
    let is_stopped = is_new && since(36) || is_suspended && has_condition(old_status, "Suspended", "True");
    let is_idle = is_stopped && int(old_status, "active").unwrap_or_default() == 0;
    let may_move = if enabled(Gate::MutableSchedulingDirectivesForSuspendedJobs) { is_idle } else { is_new };
    let may_resize = is_idle && enabled(Gate::MutablePodResourcesForSuspendedJobs);
    let pod = child(template, "spec");
    let old_pod = child(before, "spec");
    let mut restored = pod.as_object().cloned().unwrap_or_default();
    if may_move && same_pod_affinity(pod, old_pod) {
        for name in ["affinity", "nodeSelector", "schedulingGates", "tolerations"] {
            copy_field(&mut restored, old_pod, name);
        }
    }
    if may_resize {
        for name in ["containers", "initContainers"] {
            for (container, before) in items_mut(&mut restored, name).zip(list(old_pod, name)) {
                copy_field(container, before, "resources");
            }
        }
    }
    let keeps_pod = old_pod.as_object() == Some(&restored);
    let fixed_metadata = |template: &Value| {
        let mut metadata = child(template, "metadata").as_object().cloned().unwrap_or_default();
        metadata.retain(|name, _| !may_move || name != "labels" && name != "annotations");
        metadata
    };
    if may_resize && !keeps_pod {
        errors.invalid_internal(&path.field("template.spec"), pod, "core/PodSpec", IMMUTABLE);
    } else if !keeps_pod || !may_resize && fixed_metadata(template) != fixed_metadata(before) {
        errors.invalid_internal(&path.field("template"), template, "core/PodTemplateSpec", IMMUTABLE);
    }
}

/// Warnings about the spec of a Job at `path`.
pub(super) fn warn_spec(spec: &Value, path: &Path<'_>, warnings: &mut Warnings) {
    let is_large =
        int(spec, "completions") > Some(MAX_INDEXES) && int(spec, "parallelism") > Some(MAX_INDEXES_OF_LARGE);
    if is_indexed(spec) && is_large {
        let detail = "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than \
                      10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail";
        warnings.add(path, detail);
    }
    warnings.template(child(spec, "template"), &path.field("template"));
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Status"),
    Column::string("Completions"),
    Column::string("Duration"),
    Column::AGE,
    Column::string("Containers").wide(),
    Column::string("Images").wide(),
    Column::string("Selector").wide(),
];

#[json_view]
struct JobView<'a> {
    metadata: Meta<'a>,
    spec: WorkloadSpec<'a>,
    status: JobStatus<'a>,
}

impl JobView<'_> {
    fn status(&self) -> &'static str {
        let has = |kind| is_true(&self.status.conditions, kind);
        match () {
            () if has("Complete") => "Complete",
            () if has("Failed") => "Failed",
            () if self.metadata.deletion_timestamp.is_some() => "Terminating",
            () if has("Suspended") => "Suspended",
            () if has("FailureTarget") => "FailureTarget",
            () if has("SuccessCriteriaMet") && since(34) => "SuccessCriteriaMet",
            () => "Running",
        }
    }

    fn completions(&self) -> String {
        let succeeded = self.status.succeeded;
        match (self.spec.completions, self.spec.parallelism.unwrap_or_default()) {
            (Some(completions), _) => format!("{succeeded}/{completions}"),
            (None, parallelism) if parallelism > 1 => format!("{succeeded}/1 of {parallelism}"),
            (None, _) => format!("{succeeded}/1"),
        }
    }

    fn duration(&self, now: SystemTime) -> String {
        match (&self.status.start_time, &self.status.completion_time) {
            (None, _) => String::new(),
            (Some(start), None) => duration::since(Some(start), now),
            (Some(start), Some(end)) => duration::between(start, end).unwrap_or_default(),
        }
    }
}

impl<'a> View<'a> for JobView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let mut cells = vec![
            (&self.metadata.name).into(),
            self.status().into(),
            self.completions().into(),
            self.duration(now).into(),
            self.metadata.age(now).into(),
        ];
        self.spec.wide(&mut cells);
        cells
    }
}

#[json_view]
struct JobStatus<'a> {
    succeeded: i64,
    start_time: Option<Text<'a>>,
    completion_time: Option<Text<'a>>,
    conditions: Vec<Condition<'a>>,
}
