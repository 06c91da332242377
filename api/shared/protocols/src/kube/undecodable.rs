//! Objects that a component's view cannot decode: left out, logged once each, and counted.

use std::collections::{BTreeMap, HashSet};

use kelson_common::prometheus::{Kind, TextWriter};
use kelson_tree::Value;
use parking_lot::Mutex;
use serde::Deserialize;

use super::cache::{AnyObject, Decode};
use super::meta::ObjectMeta;
use crate::panics;

/// Undecodable objects that one reflector remembers, so that it logs each once. Objects beyond it are only counted.
const MAX_LOGGED: usize = 1_000;

/// Name of the counter.
const METRIC: &str = "kelson_undecodable_objects_total";

/// Undecodable objects of this process, by component and resource.
static COUNTS: Mutex<BTreeMap<(String, &'static str), u64>> = Mutex::new(BTreeMap::new());

/// Decodes the objects of one reflector, and reports those that its view does not accept.
pub(super) struct Decoder {
    decode: Decode,
    component: String,
    resource: &'static str,
    /// Keys of the objects that were logged and have not been decodable since.
    logged: HashSet<String>,
}

impl Decoder {
    pub fn new(decode: Decode, component: &str, resource: &'static str) -> Decoder {
        Decoder { decode, component: component.to_string(), resource, logged: HashSet::new() }
    }

    pub fn reads_trees(&self) -> bool {
        self.decode.reads_trees
    }

    /// The object, or the metadata of one that cannot be decoded. The metadata is empty if it is malformed, too.
    pub fn decode(&mut self, text: &str) -> Result<AnyObject, Box<ObjectMeta>> {
        let decode = self.decode.text;
        self.attempt(|| decode(text), || serde_json::from_str(text))
    }

    /// Like [`Decoder::decode`], for a tree.
    pub fn decode_tree(&mut self, tree: &Value) -> Result<AnyObject, Box<ObjectMeta>> {
        let decode = self.decode.tree;
        self.attempt(|| decode(tree), || Stub::deserialize(tree))
    }

    fn attempt(
        &mut self,
        decode: impl FnOnce() -> serde_json::Result<AnyObject>,
        decode_stub: impl FnOnce() -> serde_json::Result<Stub>,
    ) -> Result<AnyObject, Box<ObjectMeta>> {
        // Views compute while they are decoded, with numbers that users choose.
        let decoded = panics::catch("reflector", decode);
        match decoded.unwrap_or_else(|panic| Err(serde::de::Error::custom(panic))) {
            Ok(object) => {
                if !self.logged.is_empty() {
                    self.logged.remove(&object.metadata().key());
                }
                Ok(object)
            }
            Err(error) => {
                let meta = Box::new(decode_stub().map(|stub| stub.metadata).unwrap_or_default());
                self.report(meta.key(), &error);
                Err(meta)
            }
        }
    }

    fn report(&mut self, key: String, error: &serde_json::Error) {
        *COUNTS.lock().entry((self.component.clone(), self.resource)).or_default() += 1;
        if self.logged.len() < MAX_LOGGED && !self.logged.contains(&key) {
            let component = &self.component;
            let resource = self.resource;
            tracing::warn!(component, resource, object = key, %error, "object skipped: it cannot be decoded");
            self.logged.insert(key);
        }
    }
}

/// The metadata of any object.
#[derive(Deserialize)]
pub(super) struct Stub {
    pub metadata: ObjectMeta,
}

/// Appends the counter of undecodable objects of this process, in Prometheus' text format.
pub fn write_undecodable_objects(text: &mut String) {
    let help = "Listed or watched objects that a component could not decode and left out.";
    let mut writer = TextWriter::new(text);
    writer.describe(METRIC, Kind::Counter, help);
    for ((component, resource), count) in &*COUNTS.lock() {
        writer.sample(METRIC, &[("component", component), ("resource", resource)], count);
    }
}
