//! The file of `--encryption-provider-config`: an EncryptionConfiguration.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_objects::Object;
use kelson_schema::validate::{Errors, Path};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::config_file::{self, ConfigDocument, duration};
use crate::storage::GroupResource;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct EncryptionFile {
    pub resources: Vec<ResourceRule>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ResourceRule {
    pub resources: Vec<String>,
    pub providers: Vec<ProviderSpec>,
}

/// Has exactly one field.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ProviderSpec {
    pub aesgcm: Option<KeyList>,
    pub aescbc: Option<KeyList>,
    pub secretbox: Option<KeyList>,
    pub identity: Option<IgnoredAny>,
    pub kms: Option<KmsSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct KeyList {
    pub keys: Vec<KeySpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct KeySpec {
    pub name: String,
    secret: String,
}

impl KeySpec {
    /// `None` if it is not in base64. As in Go, line breaks do not count.
    pub fn secret(&self) -> Option<Vec<u8>> {
        STANDARD.decode(self.secret.replace(['\r', '\n'], "")).ok()
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct KmsSpec {
    api_version: String,
    pub name: String,
    endpoint: String,
    pub cachesize: Option<i32>,
    #[serde(deserialize_with = "duration")]
    pub timeout: Option<Duration>,
}

impl KmsSpec {
    pub fn is_v1(&self) -> bool {
        matches!(self.api_version.as_str(), "" | "v1")
    }

    /// The socket of `unix:///PATH` or `unix:///@NAME`.
    pub fn socket(&self) -> &str {
        let path = self.endpoint.strip_prefix("unix://").or(self.endpoint.strip_prefix("unix:")).unwrap_or_default();
        if path.starts_with("/@") { &path[1..] } else { path }
    }
}

/// Reads and checks a file. Where it `is_reloaded`, providers of KMS v1 need different names, too.
pub(super) fn parse(text: &str, is_reloaded: bool) -> Result<EncryptionFile, String> {
    // Installers still write the names from before Kubernetes 1.13.
    let file: EncryptionFile = match config_file::parse(text)? {
        old if ConfigDocument::of(&old).kind() == "EncryptionConfig" => {
            config_file::decode_value(old, "EncryptionConfig", &["v1"])?
        }
        new => config_file::decode_value(new, "EncryptionConfiguration", &["apiserver.config.k8s.io/v1"])?,
    };
    let mut errors = Errors::default();
    let root = Path::ROOT.field("resources");
    require_one(&file.resources, &root, &mut errors);
    let mut kms_names = BTreeSet::new();
    for (at, rule) in file.resources.iter().enumerate() {
        let path = root.index(at);
        check_resources(&rule.resources, &path.field("resources"), &mut errors);
        let path = path.field("providers");
        require_one(&rule.providers, &path, &mut errors);
        for (at, provider) in rule.providers.iter().enumerate() {
            check_provider(provider, &path.index(at), &mut errors);
            if let Some(kms) = &provider.kms {
                let is_repeated = !kms_names.insert(&kms.name) && (is_reloaded || !kms.is_v1());
                check_kms(kms, is_repeated, &path.index(at).field("kms"), &mut errors);
            }
        }
    }
    config_file::reject(&errors)?;
    let names: Vec<&String> = file.resources.iter().flat_map(|rule| &rule.resources).collect();
    for (at, name) in names.iter().enumerate() {
        if let Some(earlier) = names[..at].iter().find(|earlier| earlier.starts_with('*') && covers(earlier, name)) {
            return Err(format!("resource {name:?} is masked by earlier rule {earlier:?}"));
        }
    }
    Ok(file)
}

/// Whether an entry of `resources` stands for a resource.
pub(super) fn matches(entry: &str, resource: GroupResource<'_>) -> bool {
    let entry = GroupResource::parse(entry);
    entry == resource || (entry.resource == "*" && (entry.group == "*" || entry.group == resource.group))
}

fn covers(entry: &str, other: &str) -> bool {
    matches(entry, GroupResource::parse(other))
}

fn require_one<T>(list: &[T], path: &Path<'_>, errors: &mut Errors) {
    if list.is_empty() {
        errors.required(path, format!("at least one {path} is required"));
    }
}

fn check_resources(names: &[String], path: &Path<'_>, errors: &mut Errors) {
    require_one(names, path, errors);
    if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
        errors.invalid(path, json!(names), "the same resource cannot be specified multiple times");
    }
    if names.iter().any(|one| names.iter().any(|other| one != other && covers(one, other))) {
        let why = "using overlapping resources such as 'secrets' and '*.' in the same resource list is not allowed as \
                   they will be masked";
        errors.invalid(path, json!(names), why);
    }
    for (at, name) in names.iter().enumerate() {
        let GroupResource { group, resource } = GroupResource::parse(name);
        let why = match (resource, group) {
            _ if name.chars().any(char::is_uppercase) => "resource name should not contain capital letters",
            _ if name == "*" => {
                "use '*.' to encrypt all the resources from core API group or *.* to encrypt all resources"
            }
            ("apiserveripinfo" | "serviceipallocations" | "servicenodeportallocations", "") => {
                "resources which do not have REST API/s cannot be encrypted"
            }
            (_, "events.k8s.io") => {
                "'*.events.k8s.io' objects are stored using the 'events' API group in etcd. Use 'events' instead in \
                 the config file"
            }
            (_, "extensions") => "'extensions' group has been removed and cannot be used for encryption",
            (_, "*") if resource != "*" => "encrypting the same resource across groups is not supported",
            _ => continue,
        };
        errors.invalid(&path.index(at), name.as_str(), why);
    }
}

fn check_provider(provider: &ProviderSpec, path: &Path<'_>, errors: &mut Errors) {
    let lists = [("aesgcm", &provider.aesgcm), ("aescbc", &provider.aescbc), ("secretbox", &provider.secretbox)];
    let lists: Vec<_> = lists.into_iter().filter_map(|(name, list)| Some((name, list.as_ref()?))).collect();
    match lists.len() + usize::from(provider.identity.is_some()) + usize::from(provider.kms.is_some()) {
        0 => {
            let why =
                "provider does not contain any of the expected providers: KMS, AESGCM, AESCBC, Secretbox, Identity";
            errors.invalid(path, json!({}), why);
        }
        1 => {}
        _ => {
            let why = "more than one provider specified in a single element, should split into different list elements";
            errors.invalid(path, "REDACTED", why);
        }
    }
    for (name, list) in lists {
        let (lengths, shown) =
            if name == "secretbox" { (&[32][..], "[32]") } else { (&[16, 24, 32][..], "[16 24 32]") };
        let path = path.field(name);
        let path = path.field("keys");
        if list.keys.is_empty() {
            errors.required(&path, "at least one keys is required");
        }
        for (at, key) in list.keys.iter().enumerate() {
            let path = path.index(at);
            if key.name.is_empty() {
                errors.required(&path.field("name"), "name is a mandatory field for a key");
            }
            let path = path.field("secret");
            match key.secret().map(|secret| secret.len()) {
                Some(0) => errors.required(&path, "secret is a mandatory field for a key"),
                Some(length) if lengths.contains(&length) => {}
                Some(length) => {
                    let why = format!("secret is not of the expected length, got {length}, expected one of {shown}");
                    errors.invalid(&path, "REDACTED", why);
                }
                None => errors.invalid(&path, "REDACTED", "secrets must be base64 encoded"),
            }
        }
    }
}

fn check_kms(kms: &KmsSpec, is_repeated: bool, path: &Path<'_>, errors: &mut Errors) {
    let KmsSpec { name, endpoint, api_version, .. } = kms;
    if name.is_empty() {
        errors.required(&path.field("name"), "name is a mandatory field for a provider");
    }
    let mut refuse = |field: &str, value: &str, why: String| errors.invalid(&path.field(field), value, why);
    if !kms.is_v1() && name.contains(':') {
        refuse("name", name, format!("invalid KMS provider name {name}, must not contain ':'"));
    }
    if is_repeated {
        refuse("name", name, format!("duplicate KMS provider name {name}, names must be unique"));
    }
    if kms.timeout == Some(Duration::ZERO) {
        refuse("timeout", "0s", "timeout should be a positive value".into());
    }
    match endpoint.split_once(':').map_or("", |(scheme, _)| scheme) {
        "unix" => {}
        _ if endpoint.is_empty() => refuse("endpoint", "", "endpoint is a mandatory field for a kms".into()),
        scheme => {
            let why = format!("unsupported scheme {scheme:?} for KMS provider, only unix is supported");
            refuse("endpoint", endpoint, why);
        }
    }
    if !kms.is_v1() && api_version != "v2" {
        let why = "unsupported apiVersion apiVersion for KMS provider, only v1 and v2 are supported";
        refuse("apiVersion", api_version, why.into());
    }
    let why = match kms.cachesize {
        Some(_) if !kms.is_v1() => "cachesize is not supported in v2",
        Some(0) => "cachesize should be a positive value, or negative to disable",
        _ => return,
    };
    errors.invalid(&path.field("cachesize"), kms.cachesize, why);
}
