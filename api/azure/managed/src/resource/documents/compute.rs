//! `Microsoft.Compute`: SSH keys.

use kelson_objects::json_object;

#[json_object]
pub struct SshPublicKeyProperties {
    public_key: String,
}

#[json_object]
pub struct SshGenerateKeyPairInputParameters {
    encryption_type: Option<String>,
}
