//! The values by which expressions ask what the user of a request may do.

use std::sync::Arc;

use crate::types::{AUTHORIZER, RESOURCE_CHECK};

/// What an expression asks for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Question {
    /// Namespace and name; `None` for the user of the request.
    pub service_account: Option<(String, String)>,
    pub verb: String,
    /// For a path that is no resource.
    pub path: String,
    pub group: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    /// As the expression wrote them. A malformed one selects everything.
    pub field_selector: String,
    pub label_selector: String,
}

/// The decision of the authorizer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    pub is_allowed: bool,
    pub reason: String,
    /// Why the authorizer could not decide.
    pub error: Option<String>,
}

type Ask = dyn Fn(&Question) -> Answer + Send + Sync;

/// A way to ask the authorizer for the user of one request.
#[derive(Clone)]
pub struct AccessCheck(pub(crate) Arc<Ask>);

/// A question as far as an expression has built it.
#[derive(Clone)]
pub struct Access {
    pub(crate) type_name: &'static str,
    pub(crate) check: AccessCheck,
    pub(crate) question: Question,
}

impl AccessCheck {
    /// `ask` answers for the user of the request, or for the service account that the question names.
    pub fn new(ask: impl Fn(&Question) -> Answer + Send + Sync + 'static) -> AccessCheck {
        AccessCheck(Arc::new(ask))
    }

    /// The content of the variable `authorizer`.
    pub fn authorizer(self) -> Arc<Access> {
        Arc::new(Access { type_name: AUTHORIZER, check: self, question: Question::default() })
    }

    /// The content of `authorizer.requestResource`.
    pub fn request_resource(self, question: Question) -> Arc<Access> {
        Arc::new(Access { type_name: RESOURCE_CHECK, check: self, question })
    }
}
