//! Secret: sensitive data that pods read as variables or files.

use std::time::SystemTime;

use base64::Engine as _;
use kelson_objects::json_view;
use kelson_tree::{Map, Value};
use kelson_wire::kube::meta::null_default;
use x509_parser::pem::Pem;
use x509_parser::public_key::PublicKey;

use crate::defaults::edit::{child_mut, copy_field, map_text};
use crate::strategy::{Revalidation, SelectableField, Strategy};
use crate::table::view::{self, Keys, Meta, Text, View};
use crate::table::{Cells, Column, Table};
use crate::validate::check::problems;
use crate::validate::config_data::{DATA_MAX, decoded_length, keeps_data};
use crate::validate::read::{child, map, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, embedded_json, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[SelectableField::new("type")],
    defaults: &[("Secret", merge_string_data)],
    prepare_update,
    validate,
    revalidation: Revalidation::ContentOrAnnotations,
    immutable: &["type"],
    validate_update: keeps_data,
    warn_write: warn,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<SecretView<'_>>(text, now)),
    ..Strategy::new("v1", "Secret")
};

/// `stringData` is a way to write `data`, never stored.
fn merge_string_data(secret: &mut Map) {
    let Some(Value::Object(plain)) = secret.remove("stringData") else { return };
    let Some(data) = child_mut(secret, "data") else { return };
    for (key, value) in plain {
        let encoded = base64::engine::general_purpose::STANDARD.encode(value.as_str().unwrap_or_default());
        data.insert(key, encoded.into());
    }
}

fn prepare_update(secret: &mut Map, old: &Value) {
    if map_text(secret, "type").is_empty() {
        copy_field(secret, old, "type");
    }
}

/// The rules of a Secret.
fn validate(object: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("data");
    let data = child(object, "data");
    let mut size = 0;
    for (key, value) in map(object, "data").into_iter().flatten() {
        problems(format::config_key(key), key, &path.entry(key), errors);
        size += decoded_length(value.as_str().unwrap_or_default());
    }
    if size > DATA_MAX {
        errors.too_long(&path, DATA_MAX);
    }
    let require = |errors: &mut Errors, key: &str| {
        if data.get(key).is_none() {
            errors.required(&path.entry(key), "");
        }
    };
    match text(object, "type") {
        "kubernetes.io/service-account-token" => {
            let key = "kubernetes.io/service-account.name";
            let metadata = child(object, "metadata");
            if text(child(metadata, "annotations"), key).is_empty() {
                errors.required(&Path::ROOT.field("metadata").field("annotations").entry(key), "");
            }
        }
        "kubernetes.io/dockercfg" => docker(data, ".dockercfg", &path, errors),
        "kubernetes.io/dockerconfigjson" => docker(data, ".dockerconfigjson", &path, errors),
        "kubernetes.io/basic-auth" if data.get("username").is_none() && data.get("password").is_none() => {
            require(errors, "username");
            require(errors, "password");
        }
        "kubernetes.io/ssh-auth" if text(data, "ssh-privatekey").is_empty() => {
            errors.required(&path.entry("ssh-privatekey"), "");
        }
        "kubernetes.io/tls" => {
            require(errors, "tls.crt");
            require(errors, "tls.key");
        }
        _ => {}
    }
}

fn docker(data: &Value, key: &str, path: &Path<'_>, errors: &mut Errors) {
    let Some(encoded) = data.get(key).and_then(Value::as_str) else {
        return errors.required(&path.entry(key), "");
    };
    let decoded = base64::engine::general_purpose::STANDARD.decode(encoded).unwrap_or_default();
    if let Err(error) = embedded_json::parse(&decoded, Value::is_object, "map[string]interface {}") {
        errors.invalid(&path.entry(key), "<secret contents redacted>", error);
    }
}

fn warn(secret: &Value, warnings: &mut Warnings) {
    if secret["type"] == "kubernetes.io/tls"
        && let Err(why) = key_pair(child(secret, "data"))
    {
        warnings.push(why);
    }
}

/// Checks that a TLS Secret has a certificate and its key. Keys that do not contain their public part are not compared.
fn key_pair(data: &Value) -> Result<(), String> {
    let blocks = |name: &str| -> Vec<Pem> {
        let decoded = base64::engine::general_purpose::STANDARD.decode(text(data, name)).unwrap_or_default();
        Pem::iter_from_buffer(&decoded).map_while(Result::ok).collect()
    };
    let is_key = |block: &&Pem| block.label.ends_with("PRIVATE KEY");
    let skipped = |blocks: &[Pem]| {
        let labels: Vec<&str> = blocks.iter().map(|block| block.label.as_str()).collect();
        format!("input after skipping PEM blocks of the following types: [{}]", labels.join(" "))
    };
    let chain = blocks("tls.crt");
    let keys = blocks("tls.key");
    let certificate = chain.iter().find(|block| block.label == "CERTIFICATE").ok_or_else(|| match &chain[..] {
        [] => "tls: failed to find any PEM data in certificate input".to_owned(),
        [only] if is_key(&only) => "tls: failed to find certificate PEM data in certificate input, but did find a \
                                    private key; PEM inputs may have been switched"
            .to_owned(),
        others => format!("tls: failed to find \"CERTIFICATE\" PEM block in certificate {}", skipped(others)),
    })?;
    let key = keys.iter().find(is_key).ok_or_else(|| match &keys[..] {
        [] => "tls: failed to find any PEM data in key input".to_owned(),
        [only] if only.label == "CERTIFICATE" => {
            "tls: found a certificate rather than a key in the PEM for the private key".to_owned()
        }
        others => {
            format!("tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key {}", skipped(others))
        }
    })?;
    let certificate = certificate.parse_x509().map_err(|_| "x509: malformed certificate")?;
    let differs = match certificate.public_key().parsed() {
        Ok(PublicKey::RSA(public)) => memchr::memmem::find(&key.contents, public.modulus).is_none(),
        // The point is the end of the key, in a bit string without padding.
        Ok(PublicKey::EC(public)) => {
            let tail = key.contents.rchunks(public.data().len() + 1).next().unwrap_or_default();
            tail.starts_with(&[0, 4]) && !tail.ends_with(public.data())
        }
        _ => false,
    };
    if differs { Err("tls: private key does not match public key".to_owned()) } else { Ok(()) }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::string("Type"), Column::string("Data"), Column::AGE];

#[json_view]
struct SecretView<'a> {
    metadata: Meta<'a>,
    #[serde(rename = "type")]
    kind: Text<'a>,
    #[serde(deserialize_with = "null_default")]
    data: Keys<'a>,
}

impl<'a> View<'a> for SecretView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        vec![(&self.metadata.name).into(), (&self.kind).into(), self.data.len().into(), self.metadata.age(now).into()]
    }
}
