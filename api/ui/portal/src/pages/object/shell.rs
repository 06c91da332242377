//! A shell in a container, over the API server's WebSocket for `exec`.

use http::{HeaderName, Method, Request as HttpRequest, StatusCode, header};
use kelson_wire::kube::{ApiError, FailureCause};
use kelson_wire::url::format_url;
use maud::html;

use super::frame::frame;
use crate::reply::{Failure, Reply};
use crate::subject::Subject;

/// Program that runs unless the user names another one.
const SHELL: &str = "sh";
/// Headers of the browser's handshake that the API server needs.
const HANDSHAKE: [HeaderName; 5] = [
    header::CONNECTION,
    header::UPGRADE,
    header::SEC_WEBSOCKET_KEY,
    header::SEC_WEBSOCKET_VERSION,
    header::SEC_WEBSOCKET_PROTOCOL,
];

/// API path of the process.
fn path(subject: &Subject, container: &str, command: &str) -> String {
    let words = command.split_whitespace().map(|word| format_url!("&command={}", word)).collect::<String>();
    format_url!(subject.path(), "/exec?stdin=true&stdout=true&tty=true&container={}", container) + words.as_str()
}

/// The tab `Shell`; a request for a WebSocket at the same address opens it.
pub async fn page(subject: &Subject<'_>) -> Result<Reply, Failure> {
    let query = &subject.request.query;
    let containers = super::logs::containers(subject);
    let chosen = query.get_or("container", subject.pod().spec().containers()[0].name());
    let command = if query.get("command").trim().is_empty() { SHELL } else { query.get("command").trim() };
    let path = path(subject, chosen, command);
    if subject.request.upgrade.is_some() && subject.request.headers.contains_key(header::UPGRADE) {
        return open(subject, &path).await;
    }
    // Without a WebSocket the API server checks everything else, and then asks for one.
    let refusal = match subject.request.account.api.bytes(&path).await {
        Err(error) if error.code() != 400 => crate::table::TableError::from(&error).message,
        Err(error) if error.failure_cause() != Some(FailureCause::UpgradeRequired) => error.to_string(),
        _ => String::new(),
    };
    let url = subject.url();
    let socket = query.with("tab", "shell").with("container", chosen).with("command", command).to_url(&url);
    let body = html! {
        form.tools action=(url) {
            input type="hidden" name="tab" value="shell";
            label { "Container " select name="container" { @for name in &containers { option selected[*name == *chosen] { (name) } } } }
            label { "Command " input name="command" value=(command) autocomplete="off" spellcheck="false"; }
            button type="submit" { "Open" }
            span #ended role="status" data-keep {}
        }
        @if !refusal.is_empty() { p.notice.err { "✕ " (refusal) } }
        @else {
            div.terminal #terminal data-socket=(socket) data-script=(subject.request.shared.assets.url("terminal.js")) data-keep {
                textarea aria-label="Shell input. Ctrl Shift Escape leaves it." autocapitalize="off" autocomplete="off" spellcheck="false" rows="1" {}
            }
            p.muted { "Keys go to the shell while it has the focus. " kbd { "Ctrl Shift Esc" } " leaves it." }
            noscript { p.notice.wrn { "! A shell needs JavaScript." } }
        }
    };
    Ok(frame(subject, "shell", body, Vec::new()))
}

/// Passes the browser's handshake on. What follows it goes from connection to connection.
async fn open(subject: &Subject<'_>, path: &str) -> Result<Reply, Failure> {
    let mut request = HttpRequest::builder().method(Method::GET).uri(path);
    for name in &HANDSHAKE {
        for value in subject.request.headers.get_all(name) {
            request = request.header(name, value);
        }
    }
    if let Some(upgrade) = &subject.request.upgrade {
        request = request.extension(upgrade.clone());
    }
    let request = request.body(bytes::Bytes::new()).map_err(|error| Failure::Invalid(error.to_string()))?;
    let response = subject.request.account.api.0.call(request).await;
    let response = response.map_err(|error| Failure::Api(ApiError::Transport(error)))?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return Ok(Reply::Switch(response));
    }
    Err(Failure::Invalid("The API server refused the shell.".into()))
}
