//! Whole objects that a page needs beside its tables.

use serde_json::Value;

use crate::format::{number, title};
use crate::json::{take, text};
use crate::request::Request;
use crate::table::TableError;

/// Objects of one lookup.
pub const MAX_OBJECTS: usize = 1000;

/// Objects, and a sentence on why there may be more.
#[derive(Default)]
pub struct Found {
    pub objects: Vec<Value>,
    pub gap: Option<String>,
}

/// Lists a resource in a namespace, or in all if it is empty. `query` has selectors, escaped.
pub async fn list(request: &Request, group: &str, plural: &str, namespace: &str, query: &str) -> Found {
    let Some(resource) = request.resources.find(group, plural) else {
        return Found { objects: Vec::new(), gap: Some(format!("The API server does not serve {plural}.")) };
    };
    let path = format!("{}?limit={MAX_OBJECTS}&{query}", resource.collection(namespace));
    match request.account.api.get::<Value>(&path).await {
        Ok(mut list) => {
            let gap = cut_off(&list, &title(resource));
            let objects = if let Value::Array(objects) = take(&mut list, "items") { objects } else { Vec::new() };
            Found { objects, gap }
        }
        Err(error) => Found { objects: Vec::new(), gap: Some(TableError::from(&error).gap(&title(resource))) },
    }
}

/// Says that a list has more pages.
pub fn cut_off(list: &Value, what: &str) -> Option<String> {
    let has_more = !text(&list["metadata"], "continue").is_empty();
    has_more.then(|| format!("Only the first {} {what} were read.", number(MAX_OBJECTS)))
}
