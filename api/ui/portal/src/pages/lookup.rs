//! Whole objects that a page needs beside its tables.

use kelson_objects::Object;
use serde_json::Value;

use crate::any_object::AnyList;
use crate::format::{number, title};
use crate::request::Request;
use crate::table::TableError;

/// Objects of one lookup.
pub const MAX_OBJECTS: usize = 1000;

/// Objects, and a sentence on why there may be more.
pub struct Found<T> {
    pub objects: Vec<T>,
    pub gap: Option<String>,
}

impl Request {
    /// Lists a resource in a namespace, or in all if it is empty. `query` has selectors, escaped.
    pub async fn list<T: From<Value>>(&self, group: &str, plural: &str, namespace: &str, query: &str) -> Found<T> {
        let Some(resource) = self.resources.find(group, plural) else {
            return Found { objects: Vec::new(), gap: Some(format!("The API server does not serve {plural}.")) };
        };
        let path = format!("{}?limit={MAX_OBJECTS}&{query}", resource.collection(namespace));
        match self.account.api.get::<AnyList>(&path).await {
            Ok(mut list) => {
                let gap = cut_off(&list, &title(resource));
                let objects = list.items_mut().iter_mut().map(|item| T::from(item.json_mut().take())).collect();
                Found { objects, gap }
            }
            Err(error) => Found { objects: Vec::new(), gap: Some(TableError::from(&error).gap(&title(resource))) },
        }
    }
}

/// Says that a list has more pages.
pub fn cut_off(list: &AnyList, what: &str) -> Option<String> {
    let has_more = !list.metadata().r#continue().is_empty();
    has_more.then(|| format!("Only the first {} {what} were read.", number(MAX_OBJECTS)))
}
