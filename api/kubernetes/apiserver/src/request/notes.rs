//! What a request reports beside its response: warnings for the client, and annotations for the audit log.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use http::{HeaderMap, HeaderValue, header};
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use tokio_util::sync::DropGuard;

/// Characters of all warnings of a response. Beyond them each warning is cut.
const MAX_TOTAL: usize = 4 * 1024;
/// Characters that remain of a warning that is cut.
const MAX_WARNING: usize = 256;
/// Warnings that are kept. No more than these fit into [`MAX_TOTAL`].
const MAX_WARNINGS: usize = 512;

/// The prefix of the annotations with the patches of webhooks. They have parts of objects, which the audit log shows
/// only from the level `Request` on.
pub const PATCH_ANNOTATION: &str = "patch.webhook.admission.k8s.io/";

/// Warnings and annotations of one request.
#[derive(Debug, Default)]
pub struct Notes {
    /// Each text once, in order of arrival.
    warnings: Mutex<Vec<String>>,
    annotations: Mutex<Vec<(String, String)>>,
    /// Whether decoding has dropped an empty list or map from the written object.
    pub(crate) has_empty_collection: AtomicBool,
    /// Whether that was the map of bytes of a ConfigMap or Secret.
    pub(crate) has_empty_data: AtomicBool,
    /// Whether that was in the resources of an init container that is no sidecar.
    pub(crate) has_empty_init_resources: AtomicBool,
    /// Whether the request needs a conversion webhook that is skipped, because its pods are simulated.
    pub(crate) skips_conversion: AtomicBool,
    /// Keeps a charge to a quota open until the request ends.
    pub(crate) quota_charge: OnceLock<DropGuard>,
}

impl Notes {
    /// Adds a warning, unless the request has it already.
    pub fn warn(&self, text: impl Into<String>) {
        let text = text.into();
        let mut warnings = self.warnings.lock();
        if !text.is_empty() && warnings.len() < MAX_WARNINGS && !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// Adds warnings.
    pub fn warn_all(&self, texts: impl IntoIterator<Item = String>) {
        texts.into_iter().for_each(|text| self.warn(text));
    }

    /// The warnings so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }

    /// Adds an annotation to the audit event of the request. The first value of a key stays.
    pub fn annotate(&self, key: impl Into<String>, value: impl Into<String>) {
        let key = key.into();
        let mut annotations = self.annotations.lock();
        if annotations.iter().all(|(known, _)| *known != key) {
            annotations.push((key, value.into()));
        }
    }

    /// Adds JSON text to an annotation that is an array, unless that has `limit` items.
    pub fn annotate_list(&self, key: &str, item: &str, limit: usize) {
        let mut annotations = self.annotations.lock();
        let Some((_, list)) = annotations.iter_mut().find(|(known, _)| known == key) else {
            return annotations.push((key.into(), format!("[{item}]")));
        };
        if serde_json::from_str::<Vec<IgnoredAny>>(list).is_ok_and(|items| items.len() < limit) {
            list.insert_str(list.len() - 1, &format!(",{item}"));
        }
    }

    /// The annotations for the audit log.
    pub fn annotations(&self) -> Vec<(String, String)> {
        self.annotations.lock().clone()
    }

    /// Writes the `Warning` headers.
    pub fn write_headers(&mut self, headers: &mut HeaderMap) {
        let warnings = self.warnings.get_mut();
        let is_cut = warnings.iter().map(|text| text.chars().count()).sum::<usize>() > MAX_TOTAL;
        let mut left = MAX_TOTAL;
        for warning in warnings {
            if is_cut && left == 0 {
                return;
            }
            let limit = if is_cut { MAX_WARNING } else { usize::MAX };
            let text: String = warning.chars().take(limit).collect();
            left = left.saturating_sub(text.chars().count());
            let quoted = text.replace('\\', "\\\\").replace('"', "\\\"");
            // Texts with control characters cannot be sent.
            if let Ok(value) = HeaderValue::from_bytes(format!("299 - \"{quoted}\"").as_bytes()) {
                headers.append(header::WARNING, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(warnings: &[String]) -> Vec<String> {
        let mut notes = Notes::default();
        notes.warn_all(warnings.to_vec());
        let mut headers = HeaderMap::new();
        notes.write_headers(&mut headers);
        let values = headers.get_all(header::WARNING).into_iter();
        values.map(|value| String::from_utf8(value.as_bytes().to_vec()).unwrap()).collect()
    }

    #[test]
    fn a_warning_is_sent_once_and_quoted() {
        let warnings = ["a \"b\" \\".to_string(), "a \"b\" \\".into(), "ü".into(), "\n".into(), String::new()];
        assert_eq!(headers(&warnings), [r#"299 - "a \"b\" \\""#, "299 - \"ü\""]);
    }

    #[test]
    fn many_warnings_are_cut() {
        let warnings: Vec<String> = (0..40).map(|number| format!("{number:02}{}", "x".repeat(400))).collect();
        let sent = headers(&warnings);
        assert_eq!(sent.len(), MAX_TOTAL / MAX_WARNING);
        assert!(sent.iter().all(|value| value.len() == MAX_WARNING + "299 - \"\"".len()));
    }

    #[test]
    fn a_list_grows_up_to_its_limit() {
        let notes = Notes::default();
        ["1", "{}", "3"].into_iter().for_each(|item| notes.annotate_list("a", item, 2));
        assert_eq!(notes.annotations()[0].1, "[1,{}]");
    }

    #[test]
    fn annotations_keep_their_first_value() {
        let notes = Notes::default();
        notes.annotate("a", "1");
        notes.annotate("a", "2");
        assert_eq!(notes.annotations(), [("a".to_string(), "1".to_string())]);
    }
}
