//! Conversion of custom resources by webhooks.

use std::borrow::Cow;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_kinds::custom::{check_converted_entries, go_type};
use kelson_tree::{Map, Value, json};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::runtime::{Handle, RuntimeFlavor};
use uuid::Uuid;

use crate::object::text_at;
use crate::outbound::{CallError, Destination, Outbound, WebhookTarget};

/// Maximum duration of a conversion.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of the converted objects that are kept for one definition, in bytes.
const MAX_KEPT: usize = 32 << 20;
/// Maximum number of objects of one request.
const MAX_OBJECTS: usize = 500;
const NO_OBJECT: &str = "the webhook returned no object";

/// Identifies the text of an object and the version to which it was converted.
type CacheKey = (u64, u64);

/// Converted objects in two generations: when the young one is full, the old one is dropped.
#[derive(Default)]
struct Cache {
    young: FxHashMap<CacheKey, Arc<Value>>,
    old: FxHashMap<CacheKey, Arc<Value>>,
    young_size: usize,
}

impl Cache {
    fn get(&self, key: &CacheKey) -> Option<Arc<Value>> {
        self.young.get(key).or_else(|| self.old.get(key)).cloned()
    }

    fn insert(&mut self, key: CacheKey, size: usize, object: Arc<Value>) {
        self.young.insert(key, object);
        self.young_size += size;
        if self.young_size > MAX_KEPT / 2 {
            self.old = std::mem::take(&mut self.young);
            self.young_size = 0;
        }
    }
}

/// Objects in the wanted version.
struct Converted {
    objects: Vec<Value>,
    /// Whether only `apiVersion` was changed, because the webhook's pod is simulated. Such results are not cached.
    is_skipped: bool,
}

/// The conversion webhook of one definition.
pub struct WebhookConverter {
    target: Result<WebhookTarget, String>,
    /// The first supported version of ConversionReview, `v1` or `v1beta1`; empty if there is none.
    review_version: &'static str,
    outbound: Arc<Outbound>,
    hashers: [RandomState; 2],
    cache: Mutex<Cache>,
}

impl WebhookConverter {
    /// `None` if the definition has no webhook.
    pub(crate) fn of(definition: &Value, outbound: &Arc<Outbound>) -> Option<Arc<WebhookConverter>> {
        let conversion = definition.pointer("/spec/conversion")?;
        if conversion["strategy"] != "Webhook" {
            return None;
        }
        let webhook = &conversion["webhook"];
        let versions = webhook["conversionReviewVersions"].as_array().into_iter().flatten();
        let review_version = versions
            .filter_map(Value::as_str)
            .find_map(|version| ["v1", "v1beta1"].into_iter().find(|known| *known == version));
        Some(Arc::new(WebhookConverter {
            target: WebhookTarget::parse(&without_blank_bundle(webhook["clientConfig"].clone())),
            review_version: review_version.unwrap_or(""),
            outbound: outbound.clone(),
            hashers: [RandomState::new(), RandomState::new()],
            cache: Mutex::default(),
        }))
    }

    /// The warning for clients if conversions are skipped at present.
    pub(crate) async fn skip_warning(&self) -> Option<String> {
        let destination = self.outbound.destination(self.target.as_ref().ok()?.server()).await;
        let Destination::Skipped(why) = destination else { return None };
        Some(format!("the conversion webhook was skipped, so fields that differ between versions are omitted: {why}"))
    }

    fn key(&self, text: &[u8], api_version: &str) -> CacheKey {
        let [first, second] = &self.hashers;
        (first.hash_one((text, api_version)), second.hash_one((text, api_version)))
    }

    /// Converts the texts of stored objects together, so that [`WebhookConverter::convert_text`] has them at hand.
    ///
    /// # Errors
    /// The webhook failed.
    pub async fn prepare(&self, texts: impl Iterator<Item = Cow<'_, [u8]>>, api_version: &str) -> Result<(), String> {
        let mut missing = Vec::new();
        for text in texts {
            let key = self.key(&text, api_version);
            if self.cache.lock().get(&key).is_none() {
                let object: Value = serde_json::from_slice(&text).map_err(|error| error.to_string())?;
                missing.push((key, text.len(), object));
            }
        }
        while !missing.is_empty() {
            let rest = missing.split_off(missing.len().min(MAX_OBJECTS));
            let batch = std::mem::replace(&mut missing, rest);
            let (keys, objects): (Vec<_>, Vec<_>) =
                batch.into_iter().map(|(key, size, object)| ((key, size), object)).unzip();
            let converted = self.convert(objects, api_version).await?;
            if converted.is_skipped {
                break;
            }
            let mut cache = self.cache.lock();
            for ((key, size), object) in keys.into_iter().zip(converted.objects) {
                cache.insert(key, size, Arc::new(object));
            }
        }
        Ok(())
    }

    /// Converts the text of a stored object. Blocks the thread if the result is not known.
    ///
    /// # Errors
    /// The webhook failed.
    pub fn convert_text(&self, text: &[u8], api_version: &str) -> Result<Arc<Value>, String> {
        let key = self.key(text, api_version);
        if let Some(known) = self.cache.lock().get(&key) {
            return Ok(known);
        }
        let object = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let mut converted = self.convert_blocking(object, api_version)?;
        let object = Arc::new(converted.objects.pop().ok_or(NO_OBJECT)?);
        if !converted.is_skipped {
            self.cache.lock().insert(key, text.len(), object.clone());
        }
        Ok(object)
    }

    /// Converts one object. Blocks the thread; others take over its tasks meanwhile.
    ///
    /// # Errors
    /// The webhook failed.
    pub fn convert_now(&self, object: Value, api_version: &str) -> Result<Value, String> {
        Ok(self.convert_blocking(object, api_version)?.objects.pop().ok_or(NO_OBJECT)?)
    }

    fn convert_blocking(&self, object: Value, api_version: &str) -> Result<Converted, String> {
        let runtime = Handle::try_current().map_err(|error| error.to_string())?;
        if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
            return Err("conversion webhooks need a runtime with several threads".into());
        }
        let convert = || runtime.block_on(self.convert(vec![object], api_version));
        tokio::task::block_in_place(convert)
    }

    /// Converts objects in one request. Those that have the version already are not sent.
    ///
    /// # Errors
    /// In upstream's words: the webhook cannot be called, refuses, or returns other objects.
    async fn convert(&self, mut objects: Vec<Value>, api_version: &str) -> Result<Converted, String> {
        let is_other = |object: &&Value| object["apiVersion"] != api_version;
        let sent: Vec<Value> = objects.iter().filter(is_other).cloned().collect();
        let Some(first) = sent.first() else { return Ok(Converted { objects, is_skipped: false }) };
        let text = |field: &str| first[field].as_str().unwrap_or("");
        let what = format!("conversion webhook for {}, Kind={}", text("apiVersion"), text("kind"));
        let converted = self.call(&sent, api_version).await.map_err(|error| format!("{what} failed: {error}"))?;
        let Some(converted) = converted else {
            objects.iter_mut().for_each(|object| object["apiVersion"] = api_version.into());
            return Ok(Converted { objects, is_skipped: true });
        };
        if converted.len() != sent.len() {
            return Err(format!("{what} returned {} objects, expected {}", converted.len(), sent.len()));
        }
        let places = objects.iter_mut().filter(|object| object["apiVersion"] != api_version);
        for (at, (original, mut converted)) in places.zip(converted).enumerate() {
            // kube-apiserver has other words for one object than for several.
            let invalid = |(part, why): (Part, String)| match (sent.len(), part) {
                (1, Part::Type) => format!("{what} returned invalid object at index 0: {why}"),
                (1, Part::Identity) => format!("{what} returned invalid object: {why}"),
                (1, Part::Metadata) => format!("{what} returned invalid metadata: {why}"),
                (_, Part::Metadata) => format!("{what} returned invalid metadata in object at index {at}: {why}"),
                _ => format!("{what} returned invalid converted object at index {at}: {why}"),
            };
            check(original, &converted, api_version).map_err(invalid)?;
            restore_metadata(original, &mut converted).map_err(|why| invalid((Part::Metadata, why)))?;
            *original = converted;
        }
        Ok(Converted { objects, is_skipped: false })
    }

    /// `None` if the call is skipped.
    async fn call(&self, objects: &[Value], api_version: &str) -> Result<Option<Vec<Value>>, String> {
        let target = self.target.as_ref().map_err(Clone::clone)?;
        if self.review_version.is_empty() {
            return Err("no supported conversion review versions".into());
        }
        let uid = Uuid::new_v4().to_string();
        let review_version = format!("apiextensions.k8s.io/{}", self.review_version);
        let review = json!({
            "kind": "ConversionReview", "apiVersion": review_version,
            "request": {"uid": uid, "desiredAPIVersion": api_version, "objects": objects},
        });
        let body = self.outbound.call_webhook(target, review.to_string(), TIMEOUT).await;
        if let Err(CallError::Skipped(_)) = body {
            return Ok(None);
        }
        let body = body.map_err(|error| error.to_string())?;
        let mut review: Value = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        if self.review_version == "v1" {
            if review["kind"] != "ConversionReview" || review["apiVersion"] != review_version.as_str() {
                let got = format!("{}, Kind={}", review["apiVersion"], review["kind"]).replace('"', "");
                return Err(format!("expected webhook response of {review_version}, Kind=ConversionReview, got {got}"));
            }
            if review["response"].is_object() && review["response"]["uid"] != uid.as_str() {
                let got = review["response"]["uid"].as_str().unwrap_or("");
                return Err(format!("expected response.uid={uid:?}, got {got:?}"));
            }
        }
        result(&mut review).map(Some)
    }
}

/// Removes a `caBundle` of white space, the placeholder of installers. The roots of the system apply then.
fn without_blank_bundle(mut client: Value) -> Value {
    let pem = client["caBundle"].as_str().and_then(|encoded| STANDARD.decode(encoded).ok());
    if pem.is_some_and(|pem| pem.trim_ascii().is_empty()) {
        client["caBundle"] = Value::Null;
    }
    client
}

/// The converted objects of a review.
fn result(review: &mut Value) -> Result<Vec<Value>, String> {
    let Some(response) = review.get_mut("response").filter(|response| response.is_object()) else {
        return Err("no response provided".into());
    };
    let status = text_at(response, "/result/status").to_owned();
    let message = text_at(response, "/result/message").to_owned();
    match (status.as_str(), message.as_str()) {
        ("Success", _) => match response["convertedObjects"].take() {
            Value::Array(objects) => Ok(objects.into_vec()),
            _ => Ok(Vec::new()),
        },
        (status, "") => Err(format!("response.result.status was '{status}', not 'Success'")),
        (_, message) => Err(message.to_string()),
    }
}

/// The part of a converted object that is wrong.
#[derive(Debug, PartialEq, Eq)]
enum Part {
    Type,
    Identity,
    Metadata,
}

/// Checks that a webhook returned the same object in the wanted version.
fn check(original: &Value, converted: &Value, api_version: &str) -> Result<(), (Part, String)> {
    let kind = text_at(original, "/kind");
    let got = text_at(converted, "/kind");
    if text_at(converted, "/apiVersion") != api_version {
        let got = text_at(converted, "/apiVersion");
        return Err((Part::Type, format!("invalid groupVersion (expected {api_version}, received {got})")));
    }
    if kind != got {
        return Err((Part::Type, format!("invalid kind (expected {kind}, received {got})")));
    }
    for (name, pointer) in [("name", "/metadata/name"), ("namespace", "/metadata/namespace"), ("UID", "/metadata/uid")]
    {
        let expected = text_at(original, pointer);
        let got = text_at(converted, pointer);
        if expected != got {
            return Err((Part::Identity, format!("must have the same {name}: {expected} != {got}")));
        }
    }
    Ok(())
}

/// Replaces the metadata with that of the original. A webhook may change labels and annotations only.
fn restore_metadata(original: &Value, converted: &mut Value) -> Result<(), String> {
    let returned = match converted.get_mut("metadata").map(Value::take) {
        Some(Value::Object(returned)) => returned,
        Some(other) => return Err(format!("invalid metadata of type {} in converted object", go_type(&other))),
        None => return Err("missing metadata in converted object".into()),
    };
    let mut metadata: Map = original["metadata"].as_object().cloned().unwrap_or_default();
    for field in ["labels", "annotations"] {
        match returned.get(field) {
            None | Some(Value::Null) => {
                metadata.remove(field);
            }
            Some(entries) if metadata.get(field) == Some(entries) => {}
            Some(Value::Object(entries)) => {
                if let Some((key, value)) = entries.iter().find(|(_, value)| !value.is_string()) {
                    let found = go_type(value);
                    return Err(format!(
                        "metadata.{field}[{key}] must be a string, but is {found} in converted object"
                    ));
                }
                check_converted_entries(field, entries)?;
                metadata.insert(field.into(), entries.clone().into());
            }
            Some(other) => {
                return Err(format!("invalid metadata.{field} of type {} in converted object", go_type(other)));
            }
        }
    }
    converted["metadata"] = metadata.into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_changes_labels_and_annotations_only() {
        let original = json!({"apiVersion": "g/v1", "kind": "K", "metadata":
            {"name": "a", "uid": "u", "generation": 3, "labels": {"a": "1"}, "annotations": {"x": "y"}}});
        let mut converted = json!({"apiVersion": "g/v2", "kind": "K", "metadata":
            {"name": "a", "uid": "u", "generation": 9, "labels": {"b": "2"}}, "spec": 1});
        assert_eq!(check(&original, &converted, "g/v2"), Ok(()));
        restore_metadata(&original, &mut converted).unwrap();
        assert_eq!(converted["metadata"], json!({"name": "a", "uid": "u", "generation": 3, "labels": {"b": "2"}}));
        let error = check(&original, &converted, "g/v3").unwrap_err().1;
        assert_eq!(error, "invalid groupVersion (expected g/v3, received g/v2)");
        converted["metadata"]["name"] = json!("b");
        assert_eq!(
            check(&original, &converted, "g/v2"),
            Err((Part::Identity, "must have the same name: a != b".into()))
        );
        converted["metadata"]["labels"] = json!({"a": "not valid"});
        let error = restore_metadata(&original, &mut converted).unwrap_err();
        assert!(error.starts_with("metadata.labels: Invalid value: \"not valid\""), "{error}");
    }

    #[test]
    fn a_bundle_of_white_space_counts_as_absent() {
        assert_eq!(without_blank_bundle(json!({"caBundle": "Cg=="}))["caBundle"], Value::Null);
        assert_eq!(without_blank_bundle(json!({"caBundle": "YWJj"}))["caBundle"], "YWJj");
    }

    #[test]
    fn failed_reviews_have_the_words_of_upstream() {
        for (review, error) in [
            (json!({}), "no response provided"),
            (
                json!({"response": {"result": {"status": "Failure"}}}),
                "response.result.status was 'Failure', not 'Success'",
            ),
            (json!({"response": {"result": {"status": "Failure", "message": "no"}}}), "no"),
        ] {
            assert_eq!(result(&mut review.clone()), Err(error.to_string()));
        }
    }
}
