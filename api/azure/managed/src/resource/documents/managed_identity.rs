//! `Microsoft.ManagedIdentity`: identities, and the issuers that they trust.

use kelson_objects::{List, json_object};
use serde_json::Value;

pub const IDENTITIES: &str = "Microsoft.ManagedIdentity/userAssignedIdentities";
/// The default audience of a federated credential.
pub const TOKEN_EXCHANGE: &str = "api://AzureADTokenExchange";

#[json_object]
pub struct UserAssignedIdentityProperties {
    client_id: Option<String>,
    principal_id: Option<String>,
}

#[json_object]
pub struct FederatedIdentityCredentialProperties {
    issuer: Value,
    subject: Value,
    audiences: List<String>,
}
