//! Decides which requests Traefik would pass from a router to its service.

use std::collections::BTreeMap;

/// Middlewares that neither keep a client out nor confine it to a part of the service.
const OPEN_MIDDLEWARES: &[&str] =
    &["buffering", "compress", "contenttype", "errors", "retry", "stripprefix", "stripprefixregex"];
/// The usual names of the entry points for ports 80 and 443.
const HTTP_ENTRY_POINTS: &[&str] = &["web", "http", "insecure"];
const HTTPS_ENTRY_POINTS: &[&str] = &["websecure", "web-secure", "web-secured", "https", "secure"];

/// Labels or flags, with keys in lower case and without the prefix `traefik.`.
#[derive(Default)]
pub struct Settings(pub BTreeMap<String, String>);

impl Settings {
    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", |value| value.trim())
    }

    pub fn list(&self, key: &str) -> Vec<String> {
        let items = self.get(key).split(',').map(|item| local_name(item.trim()));
        items.filter(|item| !item.is_empty()).collect()
    }

    /// The settings below a key.
    pub fn section(&self, key: &str) -> Settings {
        let prefix = format!("{key}.");
        let entries = self.0.range(prefix.clone()..);
        Settings(
            entries.map_while(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone()))).collect(),
        )
    }

    /// The first parts of all keys.
    pub fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.0.keys().filter_map(|key| key.split('.').next()).map(String::from).collect();
        names.dedup();
        names
    }

    /// A switch in the syntax of Go; `None` if it is not set.
    pub fn switch(&self, key: &str) -> Option<bool> {
        self.0.get(key).map(|value| ["true", "t", "1"].contains(&value.trim().to_ascii_lowercase().as_str()))
    }

    fn has_tls(&self) -> bool {
        self.switch("tls").unwrap_or_else(|| !self.section("tls").0.is_empty())
    }
}

/// The name of a middleware or service without the provider of the labels.
pub fn local_name(name: &str) -> String {
    name.trim_end_matches("@docker").trim_end_matches("@swarm").to_ascii_lowercase()
}

/// What reaches a service, from the most to the least.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    Http,
    Https,
    /// Only the requests that this setting admits.
    Restricted(String),
    /// Nothing: clients are sent to HTTPS.
    Redirect,
}

/// What the stack says about Traefik itself.
#[derive(Default)]
pub struct Proxy {
    /// The static configuration in the command and environment of its service.
    pub flags: Settings,
    /// Its ports that are published on all addresses; `None` if it declares no ports.
    pub public_ports: Option<Vec<u16>>,
    /// The middlewares of all services.
    pub middlewares: Settings,
}

impl Proxy {
    pub fn exposes(&self, labels: &Settings) -> bool {
        let is_default = |provider| self.flags.switch(&format!("providers.{provider}.exposedbydefault")) != Some(false);
        labels.switch("enable").unwrap_or_else(|| ["docker", "swarm"].into_iter().all(is_default))
    }

    /// The widest access through any entry point of a router.
    pub fn access(&self, router: &Settings) -> Access {
        let mut entry_points = router.list("entrypoints");
        if entry_points.is_empty() {
            entry_points = self.flags.section("entrypoints").names();
            let is_default = |name: &String| self.flags.switch(&format!("entrypoints.{name}.asdefault")) == Some(true);
            if entry_points.iter().any(is_default) {
                entry_points.retain(is_default);
            }
        }
        let widest = entry_points.iter().map(|name| self.access_through(name, router)).min();
        widest.unwrap_or_else(|| self.access_through("http", router))
    }

    fn access_through(&self, name: &str, router: &Settings) -> Access {
        let entry_point = self.flags.section(&format!("entrypoints.{name}"));
        let defaults = entry_point.section("http");
        let (host, port) = match entry_point.get("address").trim_end_matches("/tcp").rsplit_once(':') {
            Some((host, port)) => (host, port.parse::<u16>().unwrap_or(0)),
            None if HTTP_ENTRY_POINTS.contains(&name) => ("", 80),
            None if HTTPS_ENTRY_POINTS.contains(&name) => ("", 443),
            None => ("", 0),
        };
        let is_https = port == 443 || HTTPS_ENTRY_POINTS.contains(&name);
        let is_public = (is_https || port == 80 || HTTP_ENTRY_POINTS.contains(&name))
            && ["", "0.0.0.0", "[::]"].contains(&host)
            && self.public_ports.as_ref().is_none_or(|ports| ports.contains(&port));
        if !is_public {
            return Access::Restricted(format!("the entry point {name}"));
        }

        let has_tls = is_https || router.has_tls() || defaults.has_tls();
        let mut redirects = !defaults.section("redirections").0.is_empty();
        for middleware in [defaults.list("middlewares"), router.list("middlewares")].concat() {
            let settings = self.middlewares.section(&middleware);
            let is_redirect = settings.names() == ["redirectscheme"];
            redirects |= !has_tls && (is_redirect || settings.switch("headers.sslredirect") == Some(true));
            if !redirects && !is_redirect && !is_open(&settings) {
                return Access::Restricted(format!("the middleware {middleware}"));
            }
        }
        if redirects {
            Access::Redirect
        } else if [router, &defaults].iter().any(|settings| !settings.get("tls.options").is_empty()) {
            Access::Restricted("its TLS options".into())
        } else if has_tls {
            Access::Https
        } else {
            Access::Http
        }
    }
}

/// Whether a middleware is defined, and known to let all requests pass.
fn is_open(middleware: &Settings) -> bool {
    let is_open = |key: &String| match key.split_once('.').unwrap_or((key, "")) {
        ("headers", "customrequestheaders.x-forwarded-proto") => true,
        // Overwriting a request header keeps clients from forging it.
        ("headers", option) => !option.starts_with("allowedhosts") && !option.starts_with("customrequestheaders"),
        (kind @ ("redirectregex" | "replacepathregex"), _) => {
            middleware.section(kind).get("regex").contains(".well-known/")
        }
        (kind, _) => OPEN_MIDDLEWARES.contains(&kind),
    };
    !middleware.0.is_empty() && middleware.0.keys().all(is_open)
}
