//! The frame around each page: header, navigation, dialogs.

use maud::{DOCTYPE, Html, html};

use crate::api::escape;
use crate::assets::icon;
use crate::reply::{Failure, Page};
use crate::request::Call;
use crate::state::PortalState;

/// A link of the navigation.
pub struct Link {
    pub label: &'static str,
    pub url: String,
    /// Letter that opens it after `g`; empty for none.
    pub key: &'static str,
}

/// Links of the navigation under a title; the first ones have none.
pub struct Section {
    pub title: &'static str,
    pub links: Vec<Link>,
}

/// What is around a page.
pub struct Frame<'a> {
    pub call: &'a Call,
    pub user: &'a str,
    /// What the pages are about, beside the name of the product.
    pub place: Html,
    pub home: String,
    pub navigation: Vec<Section>,
}

/// Keys that work on every page, for the help dialog.
const KEYS: &[(&str, &str)] = &[
    ("Ctrl K", "search or jump to"),
    ("/", "filter the list"),
    ("j k", "next and previous row"),
    ("Enter", "open the row"),
    ("l", "logs of the row or page"),
    ("y", "YAML"),
    ("e", "edit"),
    ("u", "usage"),
    ("s", "shell of the pod"),
    ("x", "select the row"),
    ("?", "this list"),
    ("Esc", "close, or leave a field"),
];

/// The icon of a link of the navigation.
fn icon_of(label: &str) -> &'static str {
    match label {
        "Overview" => "layout-dashboard",
        "Node map" => "layout-grid",
        "Node costs" | "Costs" | "Pools and costs" => "circle-dollar-sign",
        "Deployments" => "layers",
        "StatefulSets" | "Store" => "database",
        "DaemonSets" => "copy",
        "Jobs" => "list-checks",
        "CronJobs" => "calendar-clock",
        "Pods" => "box",
        "Nodes" | "Pools" => "server",
        "Namespaces" => "folder",
        "Events" | "Activity" => "activity",
        "Services" => "network",
        "Ingresses" => "globe",
        "ConfigMaps" => "file-cog",
        "Secrets" => "key-round",
        "Volume claims" => "hard-drive",
        "Apply YAML" => "plus",
        "Log queries" => "scroll-text",
        "Clusters" | "All clusters" => "boxes",
        "Upgrades" => "circle-arrow-up",
        "Autoscaler" => "scaling",
        "VM sizes" => "cpu",
        "Quotas" => "gauge",
        _ => "shapes",
    }
}

/// A whole document.
pub fn page(frame: &Frame, page: &Page, theme: &str) -> Html {
    let call = frame.call;
    let keys = || frame.navigation.iter().flat_map(|section| &section.links).filter(|link| !link.key.is_empty());
    let body = html! {
        a.skip href="#main" { "Skip to content" }
        header {
            button.menu type="button" aria-expanded="false" aria-controls="nav" aria-label="Menu" { (icon("menu")) }
            a.brand href=(frame.home) { img src=(call.shared.assets.url("icon.svg")) alt="" width="20" height="20"; "Kelson" }
            span.cluster { (frame.place) }
            form.find action=(call.at("/search")) role="search" {
                input type="search" name="q" placeholder="Search or jump to…" aria-label="Search" autocomplete="off" spellcheck="false";
                kbd aria-hidden="true" { "Ctrl K" }
            }
            span #live role="status" { }
            button.theme type="button" aria-label="Change theme" title="Change theme" { (icon("sun-moon")) }
            form.user action="/sign-out" method="post" {
                span title=(frame.user) { (frame.user) }
                button type="submit" { "Sign out" }
            }
        }
        div.frame {
            nav #nav aria-label="Main" { (navigation(frame)) }
            (fragment(page))
        }
        dialog #search aria-label="Search" {
            input type="search" placeholder="Any name, or :pods shop" aria-label="Search" autocomplete="off" spellcheck="false";
            div.results { }
        }
        dialog #help aria-labelledby="keys" {
            h2 #keys { "Keys" }
            dl {
                @for (key, what) in KEYS { dt { @for key in key.split(' ') { kbd { (key) } " " } } dd { (what) } }
                @for link in keys() { dt { kbd { "g" } " " kbd { (link.key) } } dd { "go to " (link.label) } }
            }
            form method="dialog" { button { "Close" } }
        }
    };
    document(&call.shared, &page.title, body, theme, &call.base)
}

/// The part of a page that changes. A script asks for it alone.
pub fn fragment(page: &Page) -> Html {
    let live: Vec<String> = page.live.iter().map(|id| format!("t={}", escape(id))).collect();
    html! {
        main #main tabindex="-1" data-title=(page.title) data-live=[(!live.is_empty()).then(|| live.join("&"))] { (page.body) }
    }
}

/// A document without navigation, for users that are not signed in.
pub fn bare(shared: &PortalState, title: &str, body: Html, theme: &str) -> Html {
    document(shared, title, html! { main.bare #main { (body) } }, theme, "")
}

fn document(shared: &PortalState, title: &str, body: Html, theme: &str, base: &str) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" data-theme=[(!theme.is_empty()).then_some(theme)] data-base=(base) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width";
                title { (title) " · " (shared.config.cluster) " · Kelson" }
                link rel="icon" href=(shared.assets.url("icon.svg"));
                link rel="stylesheet" href=(shared.assets.url("portal.css"));
                script type="module" src=(shared.assets.url("portal.js")) {}
            }
            body { (body) }
        }
    }
}

fn navigation(frame: &Frame) -> Html {
    let url = frame.call.url();
    let path = |url: &str| url.split('?').next().unwrap_or_default().to_string();
    let current = path(&url);
    html! {
        @for section in frame.navigation.iter().filter(|section| !section.links.is_empty()) {
            @if !section.title.is_empty() { p.section { (section.title) } }
            @for link in &section.links {
                a href=(link.url) data-go=[(!link.key.is_empty()).then_some(link.key)] aria-current=[(path(&link.url) == current).then_some("page")] { (icon(icon_of(link.label))) (link.label) }
            }
        }
    }
}

/// The page for a request that failed. It names what the user may not do, or what is wrong.
pub fn failure(user: &str, failure: &Failure) -> Page {
    let (title, message, hint) = match failure {
        Failure::NotFound(message) => ("Not found", message.clone(), ""),
        Failure::Invalid(message) => ("Invalid request", message.clone(), ""),
        Failure::Api(error) => {
            let message = crate::table::TableError::from(error).message;
            match error.code() {
                403 => ("No permission", message, "Ask an administrator for this permission."),
                404 => ("Not found", message, "It may have been deleted."),
                0 => ("The API server is not responding", message, "This page reloads automatically."),
                _ => ("The API server rejected the request", message, ""),
            }
        }
    };
    let body = html! {
        h1 { (title) }
        p { (message) }
        @if !hint.is_empty() { p.muted { (hint) } }
        p.muted { "Signed in as " (user) "." }
    };
    // The watch of this small table tries again and again, and so the page comes back with the API server.
    let is_down = matches!(failure, Failure::Api(error) if matches!(error.code(), 0 | 500..));
    let live = if is_down { vec!["core/v1/namespaces".into()] } else { Vec::new() };
    Page { title: title.into(), body, live }
}
