//! Runs the steps of the [table](super::table) that handle a request, and the mutating webhooks and policies.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use kelson_tree::Value;

use super::chain::{Action, Phase, Steps};
use super::metrics::Stage;
use super::{Attributes, Operation, connect_options, dynamic, namespace};
use crate::cluster::system_fields;
use crate::registry::{Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::ApiResult;

/// Whether the objects of the request's resource steer admission, as quotas and webhooks do.
pub fn is_configured_by(request: &ApiRequest<'_>) -> bool {
    let core = &request.cluster.core;
    let written = &request.target.served.storage;
    let read = [
        &core.ingress_classes,
        &core.limit_ranges,
        &core.namespaces,
        &core.priority_classes,
        &core.resource_quotas,
        &core.runtime_classes,
        &core.service_accounts,
        &core.storage_classes,
    ];
    read.into_iter().chain(&core.admission).any(|served| Arc::ptr_eq(&served.storage, written))
}

/// Whether a webhook or a policy may want to see this operation on the resource of a request.
pub fn has_hooks(request: &ApiRequest<'_>, operation: Operation) -> bool {
    dynamic::is_concerned(&Attributes::new(request, operation, false))
}

/// Runs steps until one refuses. A step that changes a borrowed object gets a copy.
async fn run(
    steps: Steps<'_>,
    stage: Stage,
    attributes: &Attributes<'_>,
    object: &mut Cow<'_, Value>,
) -> ApiResult<()> {
    // The end of one step is the beginning of the next, which halves the readings of the clock.
    let mut last_end = None;
    for step in steps {
        if (step.is_idle)(attributes) {
            continue;
        }
        let began = last_end.unwrap_or_else(Instant::now);
        let result = match step.action {
            Action::Check(check) => check(attributes, object),
            Action::Change(change) => change(attributes, object.to_mut()),
            Action::CheckAsync(check) => check(attributes, object).await,
            Action::ChangeAsync(change) => change(attributes, object.to_mut()).await,
        };
        let ended = Instant::now();
        last_end = Some(ended);
        if let Some(plugin) = step.plugin {
            let metrics = &attributes.request.admission.metrics;
            metrics.observe_plugin(plugin, stage, attributes.operation, result.is_err(), ended - began);
        }
        result?;
    }
    Ok(())
}

fn observe_stage(attributes: &Attributes<'_>, stage: Stage, began: Instant, result: &ApiResult<()>) {
    let metrics = &attributes.request.admission.metrics;
    metrics.observe_stage(stage, attributes.operation, result.is_err(), began.elapsed());
}

/// Runs the mutating phase on an object, or on what is exchanged with a subresource. A new object has its defaults
/// before and after.
///
/// # Errors
/// What the first plugin refuses.
pub async fn mutate(attributes: &mut Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let mut changed = Cow::Owned(object.take());
    let began = Instant::now();
    let result = run_mutating(attributes, &mut changed).await;
    observe_stage(attributes, Stage::Mutating, began, &result);
    *object = changed.into_owned();
    result
}

async fn run_mutating(attributes: &mut Attributes<'_>, object: &mut Cow<'_, Value>) -> ApiResult<()> {
    let steps = Steps::of(attributes);
    let has_hooks = !dynamic::is_idle(attributes.request);
    if has_hooks || steps.read_namespace() {
        namespace::load(attributes).await?;
    }

    let is_update = attributes.operation == Operation::Update;
    let is_resize = attributes.subresource == Some(Subresource::Resize);
    let is_builtin = attributes.resource().codec.is_none() && attributes.exchanged.is_none();
    if is_update && is_builtin && (has_hooks || is_resize) {
        strategy::add_defaults(attributes.resource(), object.to_mut());
    }
    if is_update && has_hooks {
        // A client may leave out the namespace that its path has.
        system_fields::set_namespace(attributes.resource(), &attributes.namespace, object.to_mut())?;
    }

    run(steps.in_phase(Phase::Mutating), Stage::Mutating, attributes, object).await?;
    if has_hooks {
        attributes.is_hooked = true;
        let mut rounds = dynamic::MutationRounds::default();
        // Boxed, as all rare steps are: the future of a request is as large as its largest step, and is copied.
        Box::pin(dynamic::mutate(attributes, object.to_mut(), &mut rounds)).await?;
        if rounds.changed && attributes.operation != Operation::Delete {
            // The built-in plugins see what webhooks made of the object, and webhooks what came after them.
            rounds.repeat();
            run(steps.in_phase(Phase::Mutating), Stage::Mutating, attributes, object).await?;
            Box::pin(dynamic::mutate(attributes, object.to_mut(), &mut rounds)).await?;
        }
    }
    run(steps.in_phase(Phase::AfterHooks), Stage::Mutating, attributes, object).await
}

/// Runs the validating phase on an object in its final form. For a deletion `object` is the present one.
///
/// # Errors
/// What the first plugin refuses.
pub async fn validate(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let began = Instant::now();
    let steps = Steps::of(attributes).in_phase(Phase::Validating);
    let result = run(steps, Stage::Validating, attributes, &mut Cow::Borrowed(object)).await;
    observe_stage(attributes, Stage::Validating, began, &result);
    result
}

/// Runs both phases for a request that opens a connection to a pod, node or service. Returns its options
/// (`PodExecOptions`) as they were admitted: hooks may have changed them.
///
/// # Errors
/// What the first plugin refuses.
pub async fn connect(request: &ApiRequest<'_>) -> ApiResult<Value> {
    let mut attributes = Attributes::new(request, Operation::Connect, false);
    let mut options = connect_options::options(request)?;
    mutate(&mut attributes, &mut options).await?;
    validate(&attributes, &options).await?;
    Ok(options)
}

/// Runs both phases for the deletion of an object.
///
/// # Errors
/// What the first plugin refuses.
pub async fn delete(attributes: &mut Attributes<'_>, object: &Value) -> ApiResult<()> {
    let began = Instant::now();
    let result = run_mutating(attributes, &mut Cow::Borrowed(object)).await;
    observe_stage(attributes, Stage::Mutating, began, &result);
    result?;
    validate(attributes, object).await
}
