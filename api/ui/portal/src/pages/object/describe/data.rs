//! The keys of a ConfigMap or Secret. The value of a Secret's key is sent only on request.

use maud::{Markup, html};
use serde_json::Value;

use super::fields::long_text;
use crate::format::count;
use crate::json::{entries, take};
use crate::manifest::secret_bytes;
use crate::query::Query;
use crate::subject::Subject;

/// Takes the data out of `rest`.
pub fn html(subject: &Subject, rest: &mut Value) -> Markup {
    let is_secret = subject.is("", "secrets");
    if !is_secret && !subject.is("", "configmaps") {
        return html! {};
    }
    let (_, binary) = (take(rest, "data"), take(rest, "binaryData"));
    let data = &subject.object["data"];
    html! {
        h2 { "Data" }
        @if entries(data).chain(entries(&binary)).next().is_none() { p.empty { "It has no keys." } } @else {
            div.panel { dl.fields.data {
                @for (key, value) in entries(data) {
                    dt { code { (key) } }
                    dd { @if is_secret { (secret(subject, key, value)) } @else { (long_text(value.as_str().unwrap_or_default())) } }
                }
                @for (key, value) in entries(&binary) { dt { code { (key) } } dd { (count(secret_bytes(value).len(), "byte")) } }
            } }
        }
    }
}

fn secret(subject: &Subject, key: &str, value: &Value) -> Markup {
    let bytes = secret_bytes(value);
    let url = Query::default().with("reveal", key).to_url(&subject.url());
    html! {
        @if subject.request.query.get("reveal") == key {
            @match std::str::from_utf8(&bytes) {
                Ok(text) => { pre tabindex="0" { "\n" (text) } }
                Err(_) => { "Not text. In base64:" pre tabindex="0" { (value.as_str().unwrap_or_default()) } }
            }
            a href=(subject.url()) { "Hide" }
        } @else {
            span.muted { (count(bytes.len(), "byte")) } " " a.button href=(url) aria-label={ "Reveal " (key) } { "Reveal" }
        }
    }
}
