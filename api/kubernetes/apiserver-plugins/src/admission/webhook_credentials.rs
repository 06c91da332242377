//! What the API server presents to admission webhooks: the users of a kubeconfig, named after the servers.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;

use crate::config_file::{self, decode_value};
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

impl WebhookCredentials {
    pub(super) fn new(mut document: Value) -> Result<WebhookCredentials, String> {
        document.as_object_mut().and_then(|fields| fields.remove("staticManifestsDir"));
        let settings: Settings = match document["kind"] == "WebhookAdmission" {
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
        let list = |name: &str| file[name].as_array().into_iter().flatten();
        let context = list("contexts").find(|context| context["name"] == file["current-context"]);
        let fallback = context.map_or("", |context| text(&context["context"], "user")).into();
        let folder = path.parent().unwrap_or(path);
        let users = list("users").map(|entry| Ok((text(entry, "name").into(), credentials(&entry["user"], folder)?)));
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

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_default()
}

fn credentials(user: &Value, folder: &Path) -> Result<Credentials, String> {
    if let Some(name) = ["exec", "auth-provider", "as"].into_iter().find(|name| !user[name].is_null()) {
        return Err(format!("{name} is not supported for webhooks: use a token file or a certificate"));
    }
    let pem = |name: &str| match (text(user, &format!("{name}-data")), text(user, name)) {
        ("", "") => Ok(String::new()),
        ("", path) => std::fs::read_to_string(folder.join(path)).map_err(|error| format!("{name} {path}: {error}")),
        (inline, _) => (STANDARD.decode(inline).ok().and_then(|pem| String::from_utf8(pem).ok()))
            .ok_or_else(|| format!("{name}-data is not PEM in base64")),
    };
    let name = text(user, "username");
    let token_file = text(user, "tokenFile");
    let credentials = Credentials {
        client_certificate: pem("client-certificate")?,
        client_key: pem("client-key")?,
        token: text(user, "token").into(),
        token_file: (!token_file.is_empty()).then(|| folder.join(token_file)),
        basic: if name.is_empty() { String::new() } else { format!("{name}:{}", text(user, "password")) },
    };
    credentials.check().map(|()| credentials)
}
