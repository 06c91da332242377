//! The frame of a document in the versions 2 and 3 of OpenAPI.

use bytes::Bytes;
use kelson_tree::{Map, Value, json};

/// Which of the two formats a document is in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    V2,
    V3,
}

impl Format {
    /// A reference to a schema.
    pub(super) fn reference(self, name: &str) -> Value {
        let folder = if self == Format::V2 { "#/definitions/" } else { "#/components/schemas/" };
        json!({ "$ref": format!("{folder}{name}") })
    }
}

/// A whole document.
pub(super) fn assemble(paths: Map, schemas: Map, version: &str, format: Format) -> Value {
    let info = json!({"title": "Kubernetes", "version": version});
    let security = json!({
        "BearerToken": {"type": "apiKey", "description": "A bearer token.", "name": "authorization", "in": "header"},
    });
    match format {
        Format::V3 => json!({
            "openapi": "3.0.0",
            "info": info,
            "paths": paths,
            "components": {"schemas": schemas, "securitySchemes": security},
        }),
        Format::V2 => json!({
            "swagger": "2.0",
            "info": info,
            "paths": paths,
            "definitions": schemas,
            "securityDefinitions": security,
            "security": [{"BearerToken": []}],
        }),
    }
}

/// A document of version 3, with the hash that its URL carries.
#[derive(Clone, Debug)]
pub struct Document {
    /// The JSON text.
    pub json: Bytes,
    /// Changes with the document: 64 digits of upper-case hex. Also good as an ETag.
    pub hash: String,
}
