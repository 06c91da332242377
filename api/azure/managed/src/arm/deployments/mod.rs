//! `Microsoft.Resources/deployments`: validation, what-if and deployment of templates, in a group or the subscription.
//!
//! A deployment makes the requests that its caller could make, with that caller's rights, one after another.

mod preview;
mod record;
mod run;

use std::sync::Arc;

use http::Method;
use kelson_objects::Object;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::request::{Reply, Request, no_such_path};
use super::{dispatch, generic};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::resource::documents::{DeploymentProperties, Properties, Resource, ResourceList};
use crate::resource::{ResourceId, deployment};
use crate::template::{Arguments, argument, field, jsonc};
use record::Record;
use run::{Deployment, Run, invalid_template};

/// Templates that are evaluated or deployed at a time; more get 429.
static PLACES: Semaphore = Semaphore::const_new(32);

/// Responds if the path is one of a deployment.
pub async fn route(region: &Arc<Region>, request: &Request) -> Option<ArmResult<Reply>> {
    let path = request.path();
    let lower = request.lower();
    // The operations of a group's deployment have a path without the namespace.
    if request.method == Method::GET && lower.len() > 6 && lower[2] == "resourcegroups" && lower[4] == "deployments" {
        let mut segments: Vec<&str> = path.split('/').collect();
        segments.insert(5, "providers/Microsoft.Resources");
        let request = Request::on_behalf(&request.caller, Method::GET, &segments.join("/"), &Value::Null);
        return Some(respond(region, &request, ResourceId::parse(&request.path())?).await);
    }
    let id = ResourceId::parse(&path).filter(deployment::is_part)?;
    Some(respond(region, request, id).await)
}

async fn respond(region: &Arc<Region>, request: &Request, id: ResourceId) -> ArmResult<Reply> {
    dispatch::guard(region, request)?;
    let own = ResourceId::parse(if id.types.len() == 1 { &id.text } else { id.parent() });
    let own = own.filter(|own| own.subscription.is_some()).ok_or_else(|| no_such_path(request))?;
    let existing = || {
        let message = format!("Deployment '{}' could not be found.", own.name());
        region.resource(&own.text).ok_or_else(|| ArmError::new(404, "DeploymentNotFound", message))
    };
    let part = id.types.get(1).map(|part| part.to_lowercase());
    match (&request.method, part.as_deref(), id.names.len()) {
        (&Method::GET, None, 1) => existing().map(Reply::ok),
        (&Method::GET, None, 0) => {
            let all = ResourceList::from(generic::get(region, request)?.into_document());
            let prefix = id.text.to_lowercase();
            let is_here = |one: &&Resource| one.id().is_some_and(|id| id.to_lowercase().starts_with(&prefix));
            Ok(Reply::list(all.value().iter().filter(is_here).map(|one| one.json().clone()).collect()))
        }
        (&Method::GET | &Method::HEAD, None | Some("operations"), _) => generic::one(region, request).await,
        (&Method::GET, Some("operationstatuses"), 2) => {
            let stored = existing()?;
            let properties = DeploymentProperties::of_resource(&stored);
            let status = json!({"status": properties.provisioning_state(), "error": properties.error()});
            Ok(Reply::ok(status).with_retry())
        }
        (&Method::PUT, None, 1) => create(region, request, own).await,
        (&Method::DELETE, None, 1) => record::delete(region, &own).await.map(|()| Reply::empty(204)),
        (&Method::POST, Some("cancel"), 1) => {
            existing()?;
            record::cancel(region, &own).await.map(|()| Reply::empty(204))
        }
        (&Method::POST, Some(action @ ("validate" | "whatif")), 1) => {
            let _place = place()?;
            let (deployment, properties) = read(request, own)?;
            let mut run = Run::preview(region, &request.caller);
            let result = run.start(&deployment).await;
            match action {
                "validate" => Ok(Reply::ok(run.validation(&deployment, result?))),
                _ => Ok(Reply::ok(run.what_if(&properties, result.map(drop)))),
            }
        }
        _ => Err(no_such_path(request)),
    }
}

fn place() -> ArmResult<tokio::sync::SemaphorePermit<'static>> {
    PLACES.try_acquire().map_err(|_| ArmError::new(429, "TooManyRequests", "Too many deployments are running."))
}

/// The deployment of a request, and its other properties.
fn read(request: &Request, id: ResourceId) -> ArmResult<(Deployment, Value)> {
    let body = jsonc::parse(&String::from_utf8_lossy(request.body())).map_err(|fault| {
        let message = format!("The request content was invalid and could not be deserialized: '{fault}'.");
        ArmError::bad("InvalidRequestContent", message)
    })?;
    let properties = field(&body, "properties");
    if let Some(name) =
        ["templateLink", "parametersLink", "onErrorDeployment"].iter().find(|name| !field(properties, name).is_null())
    {
        let message = format!("{name} is not supported: send the template and its parameters in the request.");
        return Err(ArmError::parameter(name, message));
    }
    let is_complete = match field(properties, "mode").as_str().unwrap_or("Incremental").to_lowercase().as_str() {
        "incremental" => false,
        "complete" if id.group.is_some() => true,
        _ => return Err(ArmError::parameter("mode", "The mode must be Incremental, or in a resource group Complete.")),
    };

    let mut arguments = Arguments::new();
    for (name, parameter) in field(properties, "parameters").as_object().into_iter().flatten() {
        arguments.insert(name.to_lowercase(), Some(argument(name, parameter).map_err(invalid_template)?));
    }
    let template = field(properties, "template").clone();
    let location = field(&body, "location").as_str().map(String::from);
    let deployment = Deployment { id, template, arguments, location, is_complete, tags: field(&body, "tags").clone() };
    Ok((deployment, properties.clone()))
}

/// Validates a template, and deploys it in the background.
async fn create(region: &Arc<Region>, request: &Request, id: ResourceId) -> ArmResult<Reply> {
    let place = place()?;
    let (deployment, _) = read(request, id)?;
    let previewed = Run::preview(region, &request.caller).start(&deployment).await?;
    let status = if region.resource(&deployment.id.text).is_some() { 200 } else { 201 };
    let (record, document) = Record::begin(region, deployment.document(previewed.parameters)).await?;
    let polled = format!("{}/operationStatuses/{}", deployment.id.text, record.correlation);
    let reply = Reply::json(status, document).polled_at(region, &polled);

    let region = region.clone();
    let caller = request.caller.clone();
    tokio::spawn(async move {
        let _place = place;
        // The record has the result.
        let _ = Run::real(&region, &caller).deploy(&deployment, record).await;
    });
    Ok(reply)
}
