//! Sign-in with a kubeconfig or a token.

use maud::{Html, html};

use super::layout;
use crate::state::PortalState;

/// The form. After it the user gets to `next`.
pub fn page(shared: &PortalState, next: &str, message: &str, theme: &str) -> Html {
    let is_region = shared.config.region.is_some();
    let body = html! {
        h1 { "Sign in to " (shared.config.cluster) }
        @if !message.is_empty() { p.notice.err role="alert" { "✕ " (message) } }
        form.sign-in action="/sign-in" method="post" {
            input type="hidden" name="next" value=(next);
            @if is_region { (region_fields()) } @else { (cluster_fields()) }
            button.primary type="submit" { "Sign in" }
        }
        p.muted { "On the machine that runs Kelson, " code { "kelson portal link" } " prints a link that signs in as administrator." }
    };
    layout::bare(shared, "Sign in", body, theme)
}

fn cluster_fields() -> Html {
    html! {
        p { "Sign in with your credentials for this cluster. Your usual permissions apply." }
        label for="credentials" { "Kubeconfig or token" }
        textarea #credentials name="credentials" rows="10" spellcheck="false" autocomplete="off" required
            placeholder="kubectl config view --raw --minify --flatten" {}
        p.field { label for="file" { "Or choose a file" } input #file type="file"; }
    }
}

fn region_fields() -> Html {
    html! {
        p { "Sign in as with " code { "az login" } ". User and secret are in "
            code { "connection.json" } " of the region's data directory." }
        p.field { label for="user" { "User or client id " } input #user name="user" autocomplete="username" spellcheck="false" required value="admin@kelson.local"; }
        p.field { label for="secret" { "Secret " } input #secret name="secret" type="password" autocomplete="current-password" required; }
    }
}
