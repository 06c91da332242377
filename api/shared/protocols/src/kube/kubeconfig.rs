//! Reads a kubeconfig: the address of the server, its CA and the credentials of the user.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::credential_plugin::CredentialPlugin;
use crate::proxy::Proxy;

/// Folder of a pod with the token of its service account and the CA of the API server.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Extension of a cluster with settings for credential plugins.
const PLUGIN_EXTENSION: &str = "client.authentication.k8s.io/exec";

type Fields = Map<String, Value>;

/// Why a kubeconfig cannot be used. Names the file and the field.
#[derive(Debug, thiserror::Error)]
#[error("kubeconfig {file}: {why}")]
pub struct KubeconfigError {
    file: String,
    why: String,
}

/// The current context of a kubeconfig, resolved. All certificates are PEM.
#[derive(Clone, Default)]
pub struct Kubeconfig {
    /// `https://host:port`.
    pub server: String,
    pub certificate_authority: Vec<u8>,
    pub client_certificate: Vec<u8>,
    pub client_key: Vec<u8>,
    /// Bearer token, empty for none.
    pub token: String,
    pub options: ConnectionOptions,
}

/// The rarer fields of a kubeconfig.
#[derive(Clone, Default)]
pub struct ConnectionOptions {
    /// File with the bearer token. It is read again every minute. [`Kubeconfig::token`] has priority.
    pub token_file: Option<PathBuf>,
    /// Source of the credentials if there is neither a token nor a client certificate.
    pub plugin: Option<CredentialPlugin>,
    /// Whether any certificate of the server is accepted.
    pub insecure_skip_tls_verify: bool,
    /// Name that the server's certificate must have; empty for the host of the URL.
    pub tls_server_name: String,
    /// Names and values of the `Impersonate-` headers of each request.
    pub impersonation: Vec<(String, String)>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct File {
    current_context: String,
    clusters: Vec<Named>,
    contexts: Vec<Named>,
    users: Vec<Named>,
}

#[derive(Default, Deserialize)]
struct Named {
    name: String,
    #[serde(alias = "cluster", alias = "context", alias = "user", default)]
    body: Fields,
    /// Folder of the file, which relative paths of the entry start from.
    #[serde(skip)]
    folder: PathBuf,
}

/// A context of one or several kubeconfigs, resolved.
pub struct KubeContext {
    pub config: Kubeconfig,
    /// Namespace of commands that name none.
    pub namespace: String,
}

impl KubeContext {
    /// Merges files as kubectl does: the first one with a current context, or with an entry of some name, decides.
    /// Resolves the context `name`, or else the current one. `None` if none is current, or there is no context `name`.
    ///
    /// # Errors
    /// Those of [`Kubeconfig::load`].
    pub fn load(files: &[&Path], name: Option<&str>) -> Result<Option<KubeContext>, KubeconfigError> {
        Ok(load_merged(files, name, Proxies::Refused)?.map(|(context, _)| context))
    }
}

/// What becomes of a `proxy-url`. A caller that cannot use the proxy must not connect without it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Proxies {
    Accepted,
    Refused,
}

/// A context, and the proxy of its cluster.
type Resolved = (KubeContext, Option<Proxy>);

/// Resolves the current context of one file.
pub(super) fn load_current(file: &Path, proxies: Proxies) -> Result<Resolved, KubeconfigError> {
    let resolved = read(file).and_then(|parsed| resolve(&parsed, &parsed.current_context, proxies));
    resolved.map_err(|why| KubeconfigError { file: file.display().to_string(), why })
}

/// Resolves a context of several files, as [`KubeContext::load`] describes.
pub(super) fn load_merged(
    files: &[&Path],
    name: Option<&str>,
    proxies: Proxies,
) -> Result<Option<Resolved>, KubeconfigError> {
    let mut merged = File::default();
    for file in files {
        let next = read(file).map_err(|why| KubeconfigError { file: file.display().to_string(), why })?;
        if merged.current_context.is_empty() {
            merged.current_context = next.current_context;
        }
        merged.clusters.extend(next.clusters);
        merged.contexts.extend(next.contexts);
        merged.users.extend(next.users);
    }
    let name = match name {
        Some(name) if merged.contexts.iter().any(|context| context.name == name) => name,
        None if !merged.current_context.is_empty() => &merged.current_context,
        _ => return Ok(None),
    };
    resolve(&merged, name, proxies).map(Some).map_err(|why| {
        let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
        KubeconfigError { file: files.join(":"), why }
    })
}

impl Kubeconfig {
    /// Reads `file` and resolves its current context. Relative paths in it are relative to its folder.
    ///
    /// # Errors
    /// If the file cannot be read, is not a kubeconfig, names what it does not hold, or has a setting that is not
    /// supported: `auth-provider`, `username`, or `proxy-url`, which needs [`super::RestConfig`].
    pub fn load(file: &Path) -> Result<Kubeconfig, KubeconfigError> {
        load_current(file, Proxies::Refused).map(|(context, _)| context.config)
    }

    /// Returns the settings of a process in a pod, which acts as the pod's service account.
    ///
    /// # Errors
    /// If the process is not in a pod with a service account token.
    pub fn in_cluster() -> Result<Kubeconfig, KubeconfigError> {
        let fail = |why: String| KubeconfigError { file: "of the pod".into(), why };
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let (Some(host), Some(port)) = (variable("KUBERNETES_SERVICE_HOST"), variable("KUBERNETES_SERVICE_PORT"))
        else {
            return Err(fail("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined".into()));
        };
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let folder = Path::new(SERVICE_ACCOUNT);
        let authority = std::fs::read(folder.join("ca.crt"));
        Ok(Kubeconfig {
            server: format!("https://{host}:{port}"),
            certificate_authority: authority.map_err(|error| fail(format!("{SERVICE_ACCOUNT}/ca.crt: {error}")))?,
            options: ConnectionOptions { token_file: Some(folder.join("token")), ..ConnectionOptions::default() },
            ..Kubeconfig::default()
        })
    }

    /// Returns the settings for the same server without any credentials.
    pub fn anonymous(&self) -> Kubeconfig {
        Kubeconfig {
            server: self.server.clone(),
            certificate_authority: self.certificate_authority.clone(),
            options: ConnectionOptions {
                insecure_skip_tls_verify: self.options.insecure_skip_tls_verify,
                tls_server_name: self.options.tls_server_name.clone(),
                ..ConnectionOptions::default()
            },
            ..Kubeconfig::default()
        }
    }
}

fn read(file: &Path) -> Result<File, String> {
    let content = std::fs::read(file).map_err(|error| error.to_string())?;
    let mut parsed: File = kelson_common::yaml::decode(&content).map_err(|error| without_text(error.to_string()))?;
    for entry in parsed.clusters.iter_mut().chain(&mut parsed.users) {
        entry.folder = file.parent().unwrap_or(Path::new(".")).into();
    }
    Ok(parsed)
}

/// Removes the quoted text from an error of the decoder. A token or key that was passed by mistake is one such text.
fn without_text(error: String) -> String {
    match error.split_once("invalid type: string ").and_then(|(_, rest)| rest.rsplit_once(", expected ")) {
        Some((_, expected)) => format!("not a kubeconfig: found a string, expected {expected}"),
        None => error,
    }
}

fn resolve(parsed: &File, name: &str, proxies: Proxies) -> Result<Resolved, String> {
    let context = &find(&parsed.contexts, name, "context")?.body;
    let Named { body: cluster, folder: cluster_folder, .. } =
        find(&parsed.clusters, text(context, "cluster"), "cluster")?;
    let no_user = Named::default();
    let Named { body: user, folder, .. } = match text(context, "user") {
        "" => &no_user,
        name => find(&parsed.users, name, "user")?,
    };
    for name in ["auth-provider", "username"] {
        if user.get(name).is_some_and(|value| !value.is_null() && value != "") {
            return Err(format!("{name} is not supported"));
        }
    }
    if text(cluster, "server").is_empty() {
        return Err("the cluster has no server".into());
    }
    let certificate_authority = pem(cluster, "certificate-authority", cluster_folder)?;
    let options = options(cluster, user, folder, &certificate_authority)?;
    let config = Kubeconfig {
        server: text(cluster, "server").into(),
        certificate_authority,
        client_certificate: pem(user, "client-certificate", folder)?,
        client_key: pem(user, "client-key", folder)?,
        // The file has the newer token.
        token: if options.token_file.is_some() { "" } else { text(user, "token") }.into(),
        options,
    };
    let namespace = Some(text(context, "namespace")).filter(|name| !name.is_empty()).unwrap_or("default");
    Ok((KubeContext { config, namespace: namespace.into() }, proxy(cluster, proxies)?))
}

fn proxy(cluster: &Fields, proxies: Proxies) -> Result<Option<Proxy>, String> {
    let Some(url) = cluster.get("proxy-url").filter(|url| !url.is_null() && *url != "") else { return Ok(None) };
    if proxies == Proxies::Refused {
        return Err("proxy-url is not supported for this connection: remove it".into());
    }
    url.as_str().unwrap_or_default().parse().map(Some).map_err(|why| format!("proxy-url: {why}"))
}

fn options(cluster: &Fields, user: &Fields, folder: &Path, authority: &[u8]) -> Result<ConnectionOptions, String> {
    let insecure_skip_tls_verify = cluster.get("insecure-skip-tls-verify") == Some(&Value::Bool(true));
    if insecure_skip_tls_verify && !authority.is_empty() {
        return Err("specifying a root certificates file with the insecure flag is not allowed".into());
    }
    let mut token_file = Some(text(user, "tokenFile")).filter(|path| !path.is_empty()).map(|path| folder.join(path));
    if let Some(path) = &token_file
        && let Err(error) = std::fs::File::open(path)
    {
        if text(user, "token").is_empty() {
            return Err(format!("tokenFile {}: {error}", path.display()));
        }
        token_file = None;
    }
    let plugin = |exec: &Value| {
        let extensions = cluster.get("extensions").and_then(Value::as_array);
        let settings = extensions.into_iter().flatten().find(|entry| entry["name"] == PLUGIN_EXTENSION);
        let mut described = json!({
            "server": text(cluster, "server"),
            "tls-server-name": text(cluster, "tls-server-name"),
            "insecure-skip-tls-verify": insecure_skip_tls_verify,
            "certificate-authority-data": base64::engine::general_purpose::STANDARD.encode(authority),
            "config": settings.map(|entry| &entry["extension"]),
        });
        if !text(cluster, "proxy-url").is_empty() {
            described["proxy-url"] = text(cluster, "proxy-url").into();
        }
        CredentialPlugin::read(exec, folder, described).map_err(|why| format!("exec: {why}"))
    };
    Ok(ConnectionOptions {
        token_file,
        plugin: user.get("exec").filter(|exec| !exec.is_null()).map(plugin).transpose()?,
        insecure_skip_tls_verify,
        tls_server_name: text(cluster, "tls-server-name").into(),
        impersonation: impersonation(user),
    })
}

fn impersonation(user: &Fields) -> Vec<(String, String)> {
    let mut headers = Vec::new();
    let mut add = |name: &str, value: Option<&Value>| {
        let values = value.and_then(Value::as_array).into_iter().flatten().chain(value);
        let texts = values.filter_map(Value::as_str).filter(|text| !text.is_empty());
        headers.extend(texts.map(|text| (format!("impersonate-{name}"), text.to_string())));
    };
    for (name, field) in [("user", "as"), ("uid", "as-uid"), ("group", "as-groups")] {
        add(name, user.get(field));
    }
    for (key, values) in user.get("as-user-extra").and_then(Value::as_object).into_iter().flatten() {
        let key = percent_encoding::utf8_percent_encode(key, percent_encoding::NON_ALPHANUMERIC);
        add(&format!("extra-{key}"), Some(values));
    }
    headers
}

fn find<'a>(list: &'a [Named], name: &str, what: &str) -> Result<&'a Named, String> {
    let found = list.iter().find(|entry| entry.name == name);
    found.ok_or_else(|| format!("no {what} named {name:?}"))
}

fn text<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the content of the field `NAME-data`, or of the file that the field `NAME` names.
fn pem(fields: &Fields, name: &str, folder: &Path) -> Result<Vec<u8>, String> {
    match (text(fields, &format!("{name}-data")), text(fields, name)) {
        ("", "") => Ok(Vec::new()),
        ("", path) => std::fs::read(folder.join(path)).map_err(|error| format!("{name} {path}: {error}")),
        (inline, _) => {
            base64::engine::general_purpose::STANDARD.decode(inline).map_err(|error| format!("{name}-data: {error}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "
apiVersion: v1
kind: Config
current-context: one
clusters: [{name: c, cluster: {server: 'https://127.0.0.1:6443', certificate-authority-data: Q0E=}}]
contexts: [{name: one, context: {cluster: c, user: u}}, {name: two, context: {cluster: c, user: missing}}]
users: [{name: u, user: {client-certificate-data: Q1JU, client-key: key.pem}}]
";

    fn with_user(user: &str) -> Result<Kubeconfig, String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("config");
        std::fs::write(folder.path().join("token"), "t").unwrap();
        std::fs::write(&file, TEXT.replace("client-certificate-data: Q1JU, client-key: key.pem", user)).unwrap();
        Kubeconfig::load(&file).map_err(|error| error.to_string())
    }

    #[test]
    fn a_token_file_and_impersonation_are_read_and_an_anonymous_copy_has_neither() {
        let user = "token: old, tokenFile: token, as: ann, as-groups: [a, b], as-user-extra: {x/y: [z]}";
        let config = with_user(user).unwrap();
        assert!(config.token.is_empty() && config.options.token_file.is_some());
        let headers: Vec<_> =
            config.options.impersonation.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            headers,
            ["impersonate-user=ann", "impersonate-group=a", "impersonate-group=b", "impersonate-extra-x%2Fy=z"]
        );
        let anonymous = config.anonymous().options;
        assert!(anonymous.token_file.is_none() && anonymous.impersonation.is_empty());
    }

    #[test]
    fn credentials_that_cannot_be_used_are_errors() {
        for (user, expected) in [
            ("tokenFile: absent", "tokenFile"),
            ("auth-provider: {name: oidc}", "auth-provider is not supported"),
            ("exec: {command: x, apiVersion: v0}", "invalid apiVersion"),
        ] {
            let error = with_user(user).err().unwrap();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_proxy_is_read_for_callers_that_use_it_and_refused_for_others() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = TEXT.replace(", client-key: key.pem", "").replace("{server:", "{proxy-url: 'socks5://p', server:");
        std::fs::write(&file, text).unwrap();

        let (_, proxy) = load_current(file.path(), Proxies::Accepted).unwrap();
        assert_eq!(proxy.unwrap().to_string(), "socks5://p:1080");
        let error = Kubeconfig::load(file.path()).err().unwrap().to_string();
        assert!(error.contains("proxy-url is not supported"), "{error}");
    }

    #[test]
    fn resolves_the_current_context_and_names_what_is_missing() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("config");
        std::fs::write(&file, TEXT).unwrap();
        let error = Kubeconfig::load(&file).err().unwrap().to_string();
        assert!(error.contains("client-key key.pem"), "{error}");
        std::fs::write(folder.path().join("key.pem"), "KEY").unwrap();
        let config = Kubeconfig::load(&file).unwrap();
        assert_eq!((&config.certificate_authority[..], &config.client_key[..]), (&b"CA"[..], &b"KEY"[..]));
        std::fs::write(&file, TEXT.replace("current-context: one", "current-context: two")).unwrap();
        assert!(Kubeconfig::load(&file).err().unwrap().to_string().contains("no user named \"missing\""));
    }
}
