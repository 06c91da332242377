//! The variables that a request gives the expressions of webhooks and policies.

use kelson_tree::Value;

use super::super::Attributes;
use super::expressions::RequestVariables;
use crate::auth::{self, ResourceAttributes};
use crate::cel::{self, AccessCheck, Answer, Question};
use crate::request::fields;

/// The variables `authorizer` and `authorizer.requestResource`, which are the same for all hooks of a request.
pub struct Authorizers {
    any: cel::Value<'static>,
    request_resource: cel::Value<'static>,
}

impl Authorizers {
    pub fn new(attributes: &Attributes<'_>) -> Authorizers {
        let check = access_check(attributes);
        let (resource, subresource) = attributes.resource_names();
        let question = Question {
            group: attributes.request.target.served.resource.group.clone(),
            resource: resource.into(),
            subresource: subresource.into(),
            namespace: attributes.namespace.to_string(),
            name: attributes.name.to_string(),
            ..Question::default()
        };
        Authorizers {
            request_resource: cel::Value::Access(check.clone().request_resource(question)),
            any: cel::Value::Access(check.authorizer()),
        }
    }
}

impl<'a> RequestVariables<'a> {
    /// The variables of a request. `object` and `old` are in the version of the hook, null where there is none.
    pub fn new(
        authorizers: &Authorizers,
        object: &'a Value,
        old: &'a Value,
        request: &'a Value,
    ) -> RequestVariables<'a> {
        RequestVariables(vec![
            ("object", cel::Value::from_tree(object)),
            ("oldObject", cel::Value::from_tree(old)),
            ("request", cel::Value::from_tree(request)),
            ("authorizer.requestResource", authorizers.request_resource.clone()),
            ("authorizer", authorizers.any.clone()),
        ])
    }

    /// Adds a variable.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: &'a Value) -> RequestVariables<'a> {
        self.0.push((name, cel::Value::from_tree(value)));
        self
    }
}

/// The authorizer for expressions.
fn access_check(attributes: &Attributes<'_>) -> AccessCheck {
    let authorizer = attributes.request.access.authorizer.clone();
    let requester = attributes.request.user.clone();
    AccessCheck::new(move |question| {
        let account = question.service_account.as_ref().map(|(namespace, name)| {
            let group = format!("system:serviceaccounts:{namespace}");
            let groups = ["system:serviceaccounts", &group, "system:authenticated"];
            auth::User::new(&format!("system:serviceaccount:{namespace}:{name}"), &groups)
        });
        let user = account.as_ref().unwrap_or(&requester);
        let selector = fields::parse(&question.field_selector).unwrap_or_default();
        let resource = question.path.is_empty().then(|| ResourceAttributes {
            group: &question.group,
            version: "*",
            resource: &question.resource,
            subresource: &question.subresource,
            namespace: &question.namespace,
            name: &question.name,
            field_selector: &selector,
            label_selector: &question.label_selector,
        });
        let asked = auth::Attributes { user, verb: &question.verb, path: &question.path, resource };
        let verdict = authorizer.evaluate_blocking(&asked);
        let error = Some(verdict.error).filter(|error| !error.is_empty());
        Answer { is_allowed: verdict.allowed, reason: verdict.reason, error }
    })
}
