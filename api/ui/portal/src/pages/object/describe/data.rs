//! The keys of a ConfigMap or Secret. The value of a Secret's key is sent only on request.

use kelson_objects::core::ConfigMap;
use maud::{Html, html};

use super::fields::long_text;
use crate::format::count;
use crate::manifest::secret_bytes;
use crate::query::Query;
use crate::subject::Subject;

/// `None` for other kinds.
pub fn html(subject: &Subject) -> Option<Html> {
    let is_secret = subject.is("", "secrets");
    if !is_secret && !subject.is("", "configmaps") {
        return None;
    }

    // A Secret has its values in the same field.
    let object = subject.object.cast::<ConfigMap>();
    let data = object.data();
    let binary = object.binary_data();
    Some(html! {
        h2 { "Data" }
        @if data.is_empty() && binary.is_empty() { p.empty { "It has no keys." } } @else {
            div.panel { dl.fields.data {
                @for key in data.keys() {
                    @let value = data.get(key).unwrap_or_default();
                    dt { code { (key) } }
                    dd { @if is_secret { (secret(subject, key, value)) } @else { (long_text(value)) } }
                }
                @for (key, value) in binary.iter() { dt { code { (key) } } dd { (count(secret_bytes(value).len(), "byte")) } }
            } }
        }
    })
}

fn secret(subject: &Subject, key: &str, value: &str) -> Html {
    let bytes = secret_bytes(value);
    let url = Query::default().with("reveal", key).to_url(&subject.url());
    html! {
        @if subject.request.query.get("reveal") == key {
            @match std::str::from_utf8(&bytes) {
                Ok(text) => { pre tabindex="0" { "\n" (text) } }
                Err(_) => { "Binary data, in base64:" pre tabindex="0" { (value) } }
            }
            a href=(subject.url()) { "Hide" }
        } @else {
            span.muted { (count(bytes.len(), "byte")) } " " a.button href=(url) aria-label={ "Reveal " (key) } { "Reveal" }
        }
    }
}
