//! The secrets of a key vault: their versions and limits, and their documents in the vault's own API.

use kelson_objects::Object;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::error::{ArmError, ArmResult};
use crate::guid::random_guid;
use crate::resource::documents::{AccessPolicyEntry, Properties, SecretBundle, VaultProperties};

pub const VAULTS: &str = "Microsoft.KeyVault/vaults";
/// Most secrets of a vault, deleted ones included.
pub const MAX_SECRETS: usize = 1000;
/// Most versions of a secret, if they are large. A new one replaces the oldest that is disabled.
const MAX_VERSIONS: usize = 25;
/// Size of all versions as JSON, in bytes, up to which a secret can have more of them.
const SMALL_HISTORY: usize = 512 << 10;
/// Longest value, in bytes, as in Azure.
const MAX_VALUE: usize = 25 << 10;
/// Most bytes of the content type and the tags of a version together, as JSON.
const MAX_METADATA: usize = 8 << 10;
/// Seconds of a day.
const DAY: u64 = 24 * 3600;

/// What a caller may do with secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    Get,
    List,
    Set,
    Update,
    Delete,
    Recover,
    Purge,
}

impl Permission {
    /// Its data action in Azure RBAC.
    pub fn action(self) -> String {
        let name = match self {
            Permission::Get => "getSecret/action",
            Permission::List => "readMetadata/action",
            Permission::Set => "setSecret/action",
            Permission::Update => "update/action",
            Permission::Delete => "delete",
            Permission::Recover => "recover/action",
            Permission::Purge => "purge/action",
        };
        format!("{VAULTS}/secrets/{name}")
    }

    /// Whether the `secrets` of an access policy include it. `all` leaves out the purge.
    pub fn is_in(self, policy: &Value) -> bool {
        let own = format!("{:?}", if self == Permission::Update { Permission::Set } else { self });
        let mut granted = AccessPolicyEntry::of(policy).permissions().secrets().iter();
        granted.any(|one| one.eq_ignore_ascii_case(&own) || (one.eq_ignore_ascii_case("all") && self != Self::Purge))
    }
}

/// A vault, with its stored resource.
pub struct Vault {
    /// Its id in lower case.
    pub key: String,
    pub resource: std::sync::Arc<Value>,
}

impl Vault {
    pub fn properties(&self) -> &VaultProperties {
        VaultProperties::of_resource(&self.resource)
    }

    /// Key of a secret among those of the region, and its scope in role assignments.
    pub fn secret_key(&self, name: &str) -> String {
        format!("{}/secrets/{}", self.key, name.to_lowercase())
    }

    /// Whether its network rules keep out the clients of a region, which have neither a public address nor a subnet.
    pub fn is_closed(&self) -> bool {
        let access = self.properties().public_network_access();
        access.eq_ignore_ascii_case("Disabled")
            || access.eq_ignore_ascii_case("SecuredByPerimeter")
            || self.properties().network_acls().default_action().eq_ignore_ascii_case("Deny")
    }

    /// How long a deleted secret can be recovered, in days.
    fn retention(&self) -> u64 {
        self.properties().soft_delete_retention_in_days().unwrap_or(90).clamp(7, 90)
    }

    /// When a deleted secret is gone for good, in seconds since 1970.
    pub fn purge_time(&self, secret: &Secret) -> Option<u64> {
        secret.deleted.map(|deleted| self.end_of_retention(deleted))
    }

    /// The same for anything that was deleted at this time.
    pub fn end_of_retention(&self, deleted: u64) -> u64 {
        deleted + self.retention() * DAY
    }

    /// The id of a secret in `collection`, which is `secrets` or `deletedsecrets`.
    pub fn url(&self, collection: &str, name: &str) -> String {
        format!("{}{collection}/{name}", self.properties().vault_uri())
    }

    /// A version without its value.
    pub fn document(&self, secret: &Secret, version: &SecretVersion) -> SecretBundle {
        let is_protected = self.properties().enable_purge_protection();
        let mut document = SecretBundle::from(Value::Object(version.metadata.clone()));
        document.set_id(format!("{}/{}", self.url("secrets", &secret.name), version.id));
        *document.attributes_mut().json_mut() = json!({
            "enabled": version.is_enabled, "nbf": version.not_before, "exp": version.expires,
            "created": version.created, "updated": version.updated, "recoverableDays": self.retention(),
            "recoveryLevel": if is_protected { "Recoverable" } else { "Recoverable+Purgeable" },
        });
        if let Some(deleted) = secret.deleted {
            document.set_recovery_id(self.url("deletedsecrets", &secret.name));
            document.set_deleted_date(deleted);
            document.set_scheduled_purge_date(self.purge_time(secret));
        }
        document
    }
}

/// It has no `Debug`, so that no value reaches a log.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Secret {
    /// As spelled at its creation.
    pub name: String,
    /// The newest is last.
    pub versions: Vec<SecretVersion>,
    /// When it was deleted, in seconds since 1970.
    pub deleted: Option<u64>,
}

/// Times are seconds since 1970. As in Azure, `not_before` and `expires` only inform clients.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SecretVersion {
    pub id: String,
    pub value: String,
    pub is_enabled: bool,
    /// `contentType` and `tags`.
    metadata: Map<String, Value>,
    not_before: Option<i64>,
    expires: Option<i64>,
    created: u64,
    updated: u64,
}

fn bad_parameter(message: impl Into<String>) -> ArmError {
    ArmError::bad("BadParameter", message)
}

pub fn no_secret(name: &str) -> ArmError {
    ArmError::new(404, "SecretNotFound", format!("A secret with (name/id) {name} was not found in this key vault."))
}

impl SecretVersion {
    /// Takes the attributes, the content type and the tags that a request has.
    pub fn update(&mut self, body: &SecretBundle, now: u64) -> ArmResult<()> {
        let has_texts = |tags: &Map<String, Value>| tags.values().all(Value::is_string);
        let fields = [
            ("contentType", body.content_type(), body.content_type().is_string()),
            ("tags", body.tags(), body.tags().as_object().is_some_and(has_texts)),
        ];
        for (name, value, is_valid) in fields.into_iter().filter(|(_, value, _)| !value.is_null()) {
            if !is_valid {
                return Err(bad_parameter(format!("The property {name} has a value of the wrong type.")));
            }
            self.metadata.insert(name.into(), value.clone());
        }
        if json!(self.metadata).to_string().len() > MAX_METADATA {
            return Err(bad_parameter(format!("Content type and tags have at most {MAX_METADATA} bytes together.")));
        }

        let attributes = body.attributes();
        self.is_enabled = match attributes.enabled() {
            Value::Null => self.is_enabled,
            other => other.as_bool().ok_or_else(|| bad_parameter("attributes.enabled must be true or false."))?,
        };
        self.not_before = attributes.nbf().or(self.not_before);
        self.expires = attributes.exp().or(self.expires);
        self.updated = now;
        Ok(())
    }
}

impl Secret {
    /// A secret without versions.
    pub fn new(name: &str) -> ArmResult<Secret> {
        if !(1..=127).contains(&name.len()) || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(bad_parameter("The name of a secret has 1 to 127 letters, digits and dashes."));
        }
        Ok(Secret { name: name.into(), ..Secret::default() })
    }

    /// Adds the version that a request describes.
    pub fn add_version(&mut self, body: &Value, now: u64) -> ArmResult<()> {
        let body = SecretBundle::of(body);
        let value = body.value().as_str().filter(|value| value.len() <= MAX_VALUE);
        let value =
            value.ok_or_else(|| bad_parameter(format!("The value must be a text of up to {MAX_VALUE} bytes.")))?;

        let id = random_guid().replace('-', "");
        let value = value.to_owned();
        let mut version = SecretVersion { id, value, is_enabled: true, created: now, ..SecretVersion::default() };
        version.update(body, now)?;
        let is_small = |all: &[SecretVersion]| serde_json::to_vec(all).is_ok_and(|json| json.len() < SMALL_HISTORY);
        while self.versions.len() >= MAX_VERSIONS && !is_small(&self.versions) {
            let Some(unused) = self.versions.iter().position(|old| !old.is_enabled) else {
                let message = "The secret has too many versions. Disable those that may be deleted.";
                return Err(ArmError::conflict("Conflict", message));
            };
            self.versions.remove(unused);
        }
        self.versions.push(version);
        Ok(())
    }

    /// Index of the version with this id; of the newest one for an empty id.
    pub fn position(&self, id: &str) -> ArmResult<usize> {
        let found = self.versions.iter().rposition(|version| id.is_empty() || version.id.eq_ignore_ascii_case(id));
        found.ok_or_else(|| no_secret(&format!("{}/{id}", self.name)))
    }
}
