//! The YAML editor of a form. Without scripts it is a text area.

use maud::{Html, html};

use crate::manifest::Problem;
use crate::request::Call;

/// The text of a form's field. Browsers send CR LF line ends.
pub fn sent(call: &Call, name: &str) -> String {
    call.form.get(name).replace("\r\n", "\n")
}

/// The problems of a text, and the field `text`. The script marks each problem at its line.
pub fn field(call: &Call, text: &str, problems: &[Problem]) -> Html {
    html! {
        @for Problem { line, message, .. } in problems {
            p.notice.err data-line=[line] data-message=(message) role="alert" { "✕ " @if let Some(line) = line { "Line " (line) ": " } (message) }
        }
        div.code #editor hidden data-script=(call.shared.assets.url("editor.js")) {}
        // Browsers drop the first line break of a text area.
        textarea #text name="text" aria-label="YAML" rows="24" spellcheck="false" autocomplete="off" wrap="off" { "\n" (text) }
    }
}

/// The keys of the editor.
pub fn keys() -> Html {
    html! { span.muted.keys { kbd { "Ctrl Enter" } " reviews. " kbd { "Esc" } " " kbd { "Tab" } " leaves the editor." } }
}
