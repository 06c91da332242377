//! The user of a request, and what users may do.

mod abac;
mod access_control;
mod authentication;
mod authorizer;
mod chain;
mod config;
pub mod enrollment;
mod field_permissions;
pub mod impersonation;
pub mod node;
pub mod rbac;
pub mod request;
pub mod user;

pub use access_control::AccessControl;
pub use authentication::{
    Authenticator, BoundObject, CertificateCheck, ClientCertificate, ConnectionIdentity, KubernetesClaims,
    OutdatedToken, TokenClaims,
};
pub use authorizer::{Attributes, Authorizer, Decision, ResourceAttributes};
pub use chain::AuthorizerChain;
pub use config::{AuthenticationConfig, AuthorizationMode, RequestHeaderConfig};
pub use field_permissions::may_use_signer;
pub use user::User;
