//! `generateKeyPair` of `Microsoft.Compute/sshPublicKeys`. The private key is returned once and not stored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rsa::pkcs1::EncodeRsaPrivateKey as _;
use rsa::traits::PublicKeyParts as _;
use rsa::{Generate as _, PrivateKey};
use serde_json::json;
use tokio::sync::Semaphore;

use super::request::{Reply, Request, no_such_path};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::resource::ResourceId;
use crate::resource::documents::{Properties, Resource, SshGenerateKeyPairInputParameters, SshPublicKeyProperties};

/// A key takes about a second of one core, so requests wait for each other.
static GENERATOR: Semaphore = Semaphore::const_new(1);

/// Creates an RSA key of 3072 bits, and stores its public part in the resource.
///
/// # Errors
/// If the resource does not exist or has a key, and for other types of keys.
pub async fn generate(region: &Region, request: &Request, action: &ResourceId) -> ArmResult<Reply> {
    let id = ResourceId::parse(action.parent()).ok_or_else(|| no_such_path(request))?;
    let parameters = SshGenerateKeyPairInputParameters::from(request.json()?);
    if parameters.encryption_type().is_some_and(|kind| !kind.eq_ignore_ascii_case("RSA")) {
        let message =
            "This region generates only RSA keys. Create other keys with ssh-keygen, and send the public key.";
        return Err(ArmError::parameter("encryptionType", message));
    }

    let without_key = |resource: Option<&serde_json::Value>| match resource {
        None => Err(ArmError::no_resource(&id.kind(), id.name(), id.group.as_deref().unwrap_or_default())),
        Some(found) if SshPublicKeyProperties::of_resource(found).public_key().is_empty() => Ok(found.clone()),
        Some(_) => Err(ArmError::not_allowed_now("The resource has a public key already.")),
    };
    without_key(region.resource(&id.text).as_ref())?;

    let permit = GENERATOR.acquire().await;
    let pair = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let key = PrivateKey::try_generate().ok()?;
        Some((public_line(&key.e_bytes(), &key.n_bytes()), pem(key.to_pkcs1_der().ok()?.as_bytes())))
    });
    let (public, private) = pair.await.ok().flatten().ok_or_else(|| ArmError::internal("no key was generated"))?;

    let stored = region.put_resource(&id, |before| {
        let mut resource = without_key(before)?;
        SshPublicKeyProperties::of_resource_mut(&mut resource).set_public_key(&public);
        Ok(resource)
    });
    let resource = Resource::from(stored.await?.1);
    Ok(Reply::ok(json!({"id": resource.id(), "publicKey": public, "privateKey": private})))
}

/// A line of `authorized_keys` (RFC 4253, section 6.6). The numbers are big-endian.
fn public_line(exponent: &[u8], modulus: &[u8]) -> String {
    let mut blob = Vec::new();
    for field in [b"ssh-rsa".as_slice(), exponent, modulus] {
        let mut field: Vec<u8> = field.iter().copied().skip_while(|byte| *byte == 0).collect();
        // Numbers have a sign bit.
        if field.first().is_some_and(|byte| *byte >= 0x80) {
            field.insert(0, 0);
        }
        blob.extend(u32::try_from(field.len()).unwrap_or(u32::MAX).to_be_bytes());
        blob.extend(field);
    }
    format!("ssh-rsa {}", STANDARD.encode(blob))
}

fn pem(der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|chunk| STANDARD.encode(chunk)).collect();
    let label = "RSA PRIVATE KEY";
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_of_a_public_key_are_minimal_and_positive() {
        assert_eq!(super::public_line(&[0, 1, 0, 1], &[0x80, 2]), "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAAAAwCAAg==");
    }
}
