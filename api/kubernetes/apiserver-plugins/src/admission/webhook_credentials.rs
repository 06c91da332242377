//! What the API server presents to admission webhooks: the users of a kubeconfig, named after the servers.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_objects::{List, Object, json_object};
use serde::Deserialize;
use serde_json::Value;

use crate::config_file::{self, ConfigDocument, decode_value};
use crate::webhook::Credentials;

#[derive(Default)]
pub struct WebhookCredentials {
    /// By `HOST:PORT`, `HOST`, `*.DOMAIN` or `*`.
    users: BTreeMap<String, Credentials>,
    /// The user of the current context.
    fallback: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Settings {
    kube_config_file: String,
}

#[json_object]
struct Kubeconfig {
    #[json("current-context")]
    current_context: Value,
    contexts: List<NamedContext>,
    users: List<NamedUser>,
}

#[json_object]
struct NamedContext {
    name: Value,
    context: Context,
}

#[json_object]
struct Context {
    user: String,
}

#[json_object]
struct NamedUser {
    name: String,
    user: User,
}

#[json_object]
struct User {
    #[json("client-certificate")]
    client_certificate: String,
    #[json("client-certificate-data")]
    client_certificate_data: String,
    #[json("client-key")]
    client_key: String,
    #[json("client-key-data")]
    client_key_data: String,
    token: String,
    token_file: String,
    username: String,
    password: String,
    exec: Value,
    #[json("auth-provider")]
    auth_provider: Value,
    r#as: Value,
}

impl WebhookCredentials {
    pub(super) fn new(mut document: Value) -> Result<WebhookCredentials, String> {
        let folder = document.as_object_mut().and_then(|fields| fields.remove("staticManifestsDir"));
        if folder.is_some_and(|folder| !folder.is_string() && !folder.is_null()) {
            return Err("staticManifestsDir must be one path".into());
        }
        let settings: Settings = match ConfigDocument::of(&document).kind() == "WebhookAdmission" {
            true => decode_value(document, "WebhookAdmission", &["apiserver.config.k8s.io/v1alpha1"])?,
            false => decode_value(document, "WebhookAdmissionConfiguration", &["apiserver.config.k8s.io/v1"])?,
        };
        let path = Path::new(&settings.kube_config_file);
        if settings.kube_config_file.is_empty() {
            return Ok(WebhookCredentials::default());
        }
        if !path.is_absolute() {
            return Err(format!("kubeConfigFile: Invalid value: {path:?}: must be an absolute file path"));
        }
        WebhookCredentials::read(path).map_err(|why| format!("kubeconfig {}: {why}", path.display()))
    }

    fn read(path: &Path) -> Result<WebhookCredentials, String> {
        let file = config_file::parse(&std::fs::read_to_string(path).map_err(|error| error.to_string())?)?;
        let file = Kubeconfig::of(&file);
        let context = file.contexts().iter().find(|context| context.name() == file.current_context());
        let fallback = context.map_or("", |context| context.context().user()).into();

        let folder = path.parent().unwrap_or(path);
        let users = file.users().iter().map(|entry| Ok((entry.name().into(), credentials(entry.user(), folder)?)));
        Ok(WebhookCredentials { users: users.collect::<Result<_, String>>()?, fallback })
    }

    /// The user whose name fits a server best. The port 443 may be left out.
    pub fn of(&self, host: &str, port: u16) -> Option<&Credentials> {
        if self.users.is_empty() {
            return None;
        }
        let by_name = |name: &str| {
            let mut domains = name.match_indices('.').map(|(at, _)| format!("*{}", &name[at..]));
            self.users.get(name).or_else(|| domains.find_map(|domain| self.users.get(&domain)))
        };
        let host = if host.contains(':') { &format!("[{host}]") } else { host };
        let named = by_name(&format!("{host}:{port}")).or_else(|| by_name(host).filter(|_| port == 443));
        named.or_else(|| self.users.get("*")).or_else(|| self.users.get(&self.fallback))
    }
}

fn credentials(user: &User, folder: &Path) -> Result<Credentials, String> {
    let unsupported = [("exec", user.exec()), ("auth-provider", user.auth_provider()), ("as", user.r#as())];
    if let Some((name, _)) = unsupported.iter().find(|(_, value)| !value.is_null()) {
        return Err(format!("{name} is not supported for webhooks: use a token file or a certificate"));
    }

    let pem = |name: &str, inline: &str, path: &str| match (inline, path) {
        ("", "") => Ok(String::new()),
        ("", path) => std::fs::read_to_string(folder.join(path)).map_err(|error| format!("{name} {path}: {error}")),
        (inline, _) => (STANDARD.decode(inline).ok().and_then(|pem| String::from_utf8(pem).ok()))
            .ok_or_else(|| format!("{name}-data is not PEM in base64")),
    };
    let name = user.username();
    let credentials = Credentials {
        client_certificate: pem("client-certificate", user.client_certificate_data(), user.client_certificate())?,
        client_key: pem("client-key", user.client_key_data(), user.client_key())?,
        token: user.token().into(),
        token_file: (!user.token_file().is_empty()).then(|| folder.join(user.token_file())),
        basic: if name.is_empty() { String::new() } else { format!("{name}:{}", user.password()) },
    };
    credentials.check().map(|()| credentials)
}
