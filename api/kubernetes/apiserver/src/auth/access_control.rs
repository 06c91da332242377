//! The authenticator and the authorizers of a gateway.

use std::sync::Arc;

use super::rbac::Rbac;
use super::{Authenticator, AuthorizerChain};

/// Finds the user of a request, and decides what users may do.
pub struct AccessControl {
    pub authenticator: Authenticator,
    pub authorizer: Arc<AuthorizerChain>,
    /// Follows roles and bindings, also if it is not in the chain.
    pub rbac: Arc<Rbac>,
}
