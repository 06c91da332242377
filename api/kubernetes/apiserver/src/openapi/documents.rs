//! Documents in parts: each part is made at first use and kept until what it is made of changes.
//!
//! The hash of a document comes from its inputs, so that the index is there without a single document. Version 2 is one
//! document for everything, joined from the texts of its parts.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::Bytes;
use kelson_kinds::schema;
use kelson_tree::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::format::{Document, Format, assemble};
use super::gnostic;
use crate::json_scan;

/// The code and data that make documents. A program that makes them in another way has other hashes.
const GENERATOR: [&str; 7] = [
    include_str!("custom.rs"),
    include_str!("custom_text.rs"),
    include_str!("descriptions.txt"),
    include_str!("documents.rs"),
    include_str!("enums.txt"),
    include_str!("paths.rs"),
    include_str!("schemas.rs"),
];

static GENERATOR_HASH: LazyLock<[u8; 32]> = LazyLock::new(|| {
    let mut hash = Sha256::new();
    GENERATOR.iter().chain(schema::sources()).for_each(|text| hash.update(text));
    hash.finalize().into()
});

/// Paths and schemas of a document.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Content {
    pub paths: Map,
    pub schemas: Map,
}

/// What makes the content of a part.
pub(crate) trait Source: Send + Sync {
    fn content(&self, format: Format) -> Content;

    /// The content for version 2 as text.
    fn version_2(&self) -> PartText {
        let Content { paths, schemas } = self.content(Format::V2);
        PartText { paths: Value::Object(paths).to_string(), definitions: Value::Object(schemas).to_string() }
    }

    /// The same in protobuf.
    fn version_2_protobuf(&self) -> Vec<u8> {
        let Content { paths, schemas } = self.content(Format::V2);
        gnostic::encode_part(&json!({"paths": paths, "definitions": schemas}))
    }
}

impl<F: Fn(Format) -> Content + Send + Sync> Source for F {
    fn content(&self, format: Format) -> Content {
        self(format)
    }
}

/// A part of the documents: the resources of one group version.
pub(crate) struct Part {
    /// Changes with the inputs. SHA-256 in upper-case hex; also good as an ETag.
    pub hash: String,
    source: Box<dyn Source>,
    v3: OnceLock<Bytes>,
    v2: OnceLock<PartText>,
    v2_protobuf: OnceLock<Bytes>,
}

/// The objects `paths` and `definitions` of version 2 as JSON text.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct PartText {
    pub paths: String,
    pub definitions: String,
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Part({})", self.hash)
    }
}

impl Part {
    /// `inputs`: everything that the content depends on, beside this program.
    pub fn new(inputs: &[u8], source: impl Source + 'static) -> Arc<Part> {
        let hash = Sha256::new().chain_update(*GENERATOR_HASH).chain_update(inputs).finalize();
        let hash = hex::encode_upper(hash);
        let source = Box::new(source);
        Arc::new(Part { hash, source, v3: OnceLock::new(), v2: OnceLock::new(), v2_protobuf: OnceLock::new() })
    }

    fn v3(&self, version: &str) -> Bytes {
        let make = || {
            let Content { paths, schemas } = self.source.content(Format::V3);
            assemble(paths, schemas, version, Format::V3).to_string().into()
        };
        self.v3.get_or_init(make).clone()
    }

    fn v2(&self) -> &PartText {
        self.v2.get_or_init(|| self.source.version_2())
    }

    fn v2_protobuf(&self) -> &Bytes {
        self.v2_protobuf.get_or_init(|| self.source.version_2_protobuf().into())
    }
}

/// An API of another server.
#[derive(Debug)]
pub(crate) struct Remote {
    /// Where its document of version 3 is: `apis/example.com/v1`.
    pub path: String,
    /// Its part of version 2, with a text that changes with it.
    pub content: Option<(String, Arc<Content>)>,
}

/// All documents of a server at one moment.
#[derive(Debug)]
pub(crate) struct Documents {
    /// Shown as the version of each document.
    version: String,
    /// The parts that are documents of version 3, by path: `api/v1`, `apis/apps/v1`.
    groups: BTreeMap<String, Arc<Part>>,
    /// The parts of version 2.
    parts: Vec<Arc<Part>>,
    /// What other servers have for version 2. Definitions that a part has too are left out.
    remote: Vec<Arc<Content>>,
    /// Changes with any of the documents.
    pub hash: String,
    index: Bytes,
    v2: OnceLock<Bytes>,
    v2_protobuf: OnceLock<Bytes>,
}

impl Documents {
    pub fn new(
        version: &str,
        groups: BTreeMap<String, Arc<Part>>,
        parts: Vec<Arc<Part>>,
        remote: Vec<Remote>,
    ) -> Documents {
        let index = index(&groups, &remote);
        let remote: Vec<_> = remote.into_iter().filter_map(|api| api.content).collect();
        let mut hash = Sha256::new().chain_update(&index);
        remote.iter().for_each(|(tag, _)| hash.update(tag));
        Documents {
            version: version.to_owned(),
            groups,
            parts,
            remote: remote.into_iter().map(|(_, content)| content).collect(),
            hash: hex::encode_upper(hash.finalize()),
            index,
            v2: OnceLock::new(),
            v2_protobuf: OnceLock::new(),
        }
    }

    pub fn groups(&self) -> &BTreeMap<String, Arc<Part>> {
        &self.groups
    }

    pub fn parts(&self) -> &[Arc<Part>] {
        &self.parts
    }

    /// The index of version 3.
    pub fn index(&self) -> Bytes {
        self.index.clone()
    }

    /// The document of version 3 of one group and version.
    pub fn group(&self, path: &str) -> Option<Document> {
        let part = self.groups.get(path.trim_matches('/'))?;
        Some(Document { json: part.v3(&self.version), hash: part.hash.clone() })
    }

    /// The document of version 2.
    pub fn v2(&self) -> Bytes {
        self.v2.get_or_init(|| self.join()).clone()
    }

    /// The same in protobuf, as `openapi.v2.Document`.
    pub fn v2_protobuf(&self) -> Bytes {
        // Encoded messages one after the other are the message with the fields of all.
        let make = || {
            let mut encoded = gnostic::encode_part(&self.frame());
            self.parts.iter().for_each(|part| encoded.extend_from_slice(part.v2_protobuf()));
            if !self.remote.is_empty() {
                let Content { paths, schemas } = self.merge_remote();
                encoded.extend_from_slice(&gnostic::encode_part(&json!({"paths": paths, "definitions": schemas})));
            }
            encoded.into()
        };
        self.v2_protobuf.get_or_init(make).clone()
    }

    /// The document of version 2 without paths and definitions.
    fn frame(&self) -> Value {
        assemble(Map::new(), Map::new(), &self.version, Format::V2)
    }

    fn join(&self) -> Bytes {
        let remote = self.merge_remote();
        let remote_paths = Value::Object(remote.paths).to_string();
        let remote_schemas = Value::Object(remote.schemas).to_string();
        let mut frame = self.frame();
        if let Some(frame) = frame.as_object_mut() {
            frame.remove("paths");
            frame.remove("definitions");
        }
        let mut text = frame.to_string();
        text.pop();
        let parts = || self.parts.iter().map(|part| part.v2());
        text.push_str(",\"paths\":{");
        join_members(parts().map(|part| &*part.paths).chain([&*remote_paths]), &mut text);
        text.push_str("},\"definitions\":{");
        join_members(parts().map(|part| &*part.definitions).chain([&*remote_schemas]), &mut text);
        text.push_str("}}");
        text.into()
    }

    /// The documents of other servers without what is defined before.
    fn merge_remote(&self) -> Content {
        let mut merged = Content::default();
        if self.remote.is_empty() {
            return merged;
        }
        let names = |text: &str| -> Vec<String> {
            json_scan::members(text.as_bytes(), 0).map(|(name, _)| String::from_utf8_lossy(name).into_owned()).collect()
        };
        let own: HashSet<String> = self.parts.iter().flat_map(|part| names(&part.v2().definitions)).collect();
        for content in &self.remote {
            merged.paths.extend(content.paths.clone());
            for (name, schema) in content.schemas.iter().filter(|(name, _)| !own.contains(name.as_str())) {
                merged.schemas.entry(name).or_insert_with(|| schema.clone());
            }
        }
        merged
    }
}

/// Appends the members of JSON objects, separated by commas.
fn join_members<'a>(objects: impl Iterator<Item = &'a str>, to: &mut String) {
    let mut is_first = true;
    for members in objects.map(|object| &object[1..object.len() - 1]).filter(|members| !members.is_empty()) {
        if !std::mem::take(&mut is_first) {
            to.push(',');
        }
        to.push_str(members);
    }
}

/// The index of documents of version 3. Those of other servers are there without a hash.
fn index(groups: &BTreeMap<String, Arc<Part>>, remote: &[Remote]) -> Bytes {
    let entry = |path: &str, query: String| {
        (path.to_owned(), json!({ "serverRelativeURL": format!("/openapi/v3/{path}{query}") }))
    };
    let own = groups.iter().map(|(path, part)| entry(path, format!("?hash={}", part.hash)));
    let paths: Map = own.chain(remote.iter().map(|api| entry(&api.path, String::new()))).collect();
    json!({ "paths": paths }).to_string().into()
}
