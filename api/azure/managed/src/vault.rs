//! The secrets of a key vault: their versions and limits, and their documents in the vault's own API.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::error::{ArmError, ArmResult};
use crate::guid::random_guid;

pub const VAULTS: &str = "Microsoft.KeyVault/vaults";
/// Most secrets of a vault, deleted ones included.
pub const MAX_SECRETS: usize = 1000;
/// Most versions of a secret. A new one replaces the oldest.
const MAX_VERSIONS: usize = 25;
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
        let mut granted = policy["permissions"]["secrets"].as_array().into_iter().flatten().filter_map(Value::as_str);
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
    pub fn property(&self, name: &str) -> &Value {
        &self.resource["properties"][name]
    }

    /// Key of a secret among those of the region, and its scope in role assignments.
    pub fn secret_key(&self, name: &str) -> String {
        format!("{}/secrets/{}", self.key, name.to_lowercase())
    }

    /// Whether its network rules keep out the clients of a region, which have neither a public address nor a subnet.
    pub fn is_closed(&self) -> bool {
        let is = |value: &Value, word: &str| value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(word));
        let access = self.property("publicNetworkAccess");
        is(access, "Disabled")
            || is(access, "SecuredByPerimeter")
            || is(&self.property("networkAcls")["defaultAction"], "Deny")
    }

    /// How long a deleted secret can be recovered, in days.
    fn retention(&self) -> u64 {
        self.property("softDeleteRetentionInDays").as_u64().unwrap_or(90).clamp(7, 90)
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
        format!("{}{collection}/{name}", self.property("vaultUri").as_str().unwrap_or_default())
    }

    /// A version without its value.
    pub fn document(&self, secret: &Secret, version: &SecretVersion) -> Value {
        let is_protected = *self.property("enablePurgeProtection") == true;
        let mut document = Value::Object(version.metadata.clone());
        document["id"] = format!("{}/{}", self.url("secrets", &secret.name), version.id).into();
        document["attributes"] = json!({
            "enabled": version.is_enabled, "nbf": version.not_before, "exp": version.expires,
            "created": version.created, "updated": version.updated, "recoverableDays": self.retention(),
            "recoveryLevel": if is_protected { "Recoverable" } else { "Recoverable+Purgeable" },
        });
        if let Some(deleted) = secret.deleted {
            document["recoveryId"] = self.url("deletedsecrets", &secret.name).into();
            document["deletedDate"] = deleted.into();
            document["scheduledPurgeDate"] = self.purge_time(secret).into();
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
    pub fn update(&mut self, body: &Value, now: u64) -> ArmResult<()> {
        let has_texts = |tags: &Map<String, Value>| tags.values().all(Value::is_string);
        let fields = [
            ("contentType", body["contentType"].is_string()),
            ("tags", body["tags"].as_object().is_some_and(has_texts)),
        ];
        for (name, is_valid) in fields.into_iter().filter(|(name, _)| !body[*name].is_null()) {
            if !is_valid {
                return Err(bad_parameter(format!("The property {name} has a value of the wrong type.")));
            }
            self.metadata.insert(name.into(), body[name].clone());
        }
        if json!(self.metadata).to_string().len() > MAX_METADATA {
            return Err(bad_parameter(format!("Content type and tags have at most {MAX_METADATA} bytes together.")));
        }
        let attributes = &body["attributes"];
        self.is_enabled = match &attributes["enabled"] {
            Value::Null => self.is_enabled,
            other => other.as_bool().ok_or_else(|| bad_parameter("attributes.enabled must be true or false."))?,
        };
        self.not_before = attributes["nbf"].as_i64().or(self.not_before);
        self.expires = attributes["exp"].as_i64().or(self.expires);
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
        let value = body["value"].as_str().filter(|value| value.len() <= MAX_VALUE);
        let value =
            value.ok_or_else(|| bad_parameter(format!("The value must be a text of up to {MAX_VALUE} bytes.")))?;
        let id = random_guid().replace('-', "");
        let value = value.to_owned();
        let mut version = SecretVersion { id, value, is_enabled: true, created: now, ..SecretVersion::default() };
        version.update(body, now)?;
        self.versions.push(version);
        self.versions.drain(..self.versions.len().saturating_sub(MAX_VERSIONS));
        Ok(())
    }

    /// Index of the version with this id; of the newest one for an empty id.
    pub fn position(&self, id: &str) -> ArmResult<usize> {
        let found = self.versions.iter().rposition(|version| id.is_empty() || version.id.eq_ignore_ascii_case(id));
        found.ok_or_else(|| no_secret(&format!("{}/{id}", self.name)))
    }
}
