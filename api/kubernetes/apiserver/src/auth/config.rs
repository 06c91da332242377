//! Settings of authentication and authorization. Keys, certificates and token files are given as their contents.

use std::time::Duration;

use kelson_generic::authentication::{OidcConfig, TokenWebhookConfig};
use kelson_generic::config_file::ConfigFile;

/// How users are authenticated.
#[derive(Clone)]
pub struct AuthenticationConfig {
    /// Whether requests without credentials are served as `system:anonymous` (`--anonymous-auth`).
    pub anonymous: bool,
    /// Whether bootstrap tokens of Secrets in `kube-system` are accepted (`--enable-bootstrap-token-auth`).
    pub bootstrap_tokens: bool,
    /// Lines `token,user,uid,"group1,group2"` (`--token-auth-file`).
    pub static_tokens: String,
    /// Issuers of service account tokens that are accepted. The first one is written into new tokens
    /// (`--service-account-issuer`).
    pub service_account_issuers: Vec<String>,
    /// Keys that verify service account tokens, PEM: public keys, certificates or private keys
    /// (`--service-account-key-file`). The public half of [`AuthenticationConfig::signing_key`] if empty.
    pub service_account_keys: Vec<String>,
    /// Private key that signs service account tokens, PEM (`--service-account-signing-key-file`). Without it there is
    /// no TokenRequest API.
    pub signing_key: Option<String>,
    /// Unix socket of a server that signs these tokens and has their keys, in place of the last two settings
    /// (`--service-account-signing-endpoint`). `@` begins a name in the abstract namespace.
    pub signing_endpoint: Option<String>,
    /// Audiences of tokens for this API server (`--api-audiences`). The issuers if empty.
    pub api_audiences: Vec<String>,
    /// Address of the public keys in the OIDC discovery document (`--service-account-jwks-uri`). `/openid/v1/jwks` of
    /// this API server if empty.
    pub jwks_uri: String,
    /// Longest life of a requested token (`--service-account-max-token-expiration`); zero: no limit.
    pub max_token_expiration: Duration,
    /// Whether tokens that kubelets mount into pods stay valid for a year, for clients that never read them again
    /// (`--service-account-extend-token-expiration`).
    pub extend_token_expiration: bool,
    /// Proxies that authenticate users themselves and name them in headers (`--requestheader-*`).
    pub request_header: Option<RequestHeaderConfig>,
    /// One OpenID provider (`--oidc-*`).
    pub oidc: Option<OidcConfig>,
    /// An AuthenticationConfiguration in place of it (`--authentication-config`). If it has the field `anonymous`, that
    /// holds instead of [`AuthenticationConfig::anonymous`].
    pub file: Option<ConfigFile>,
    /// A server that is asked for the tokens that nothing else accepts.
    pub token_webhook: Option<TokenWebhookConfig>,
}

impl Default for AuthenticationConfig {
    fn default() -> AuthenticationConfig {
        AuthenticationConfig {
            anonymous: true,
            bootstrap_tokens: false,
            static_tokens: String::new(),
            service_account_issuers: Vec::new(),
            service_account_keys: Vec::new(),
            signing_key: None,
            signing_endpoint: None,
            api_audiences: Vec::new(),
            jwks_uri: String::new(),
            max_token_expiration: Duration::ZERO,
            extend_token_expiration: true,
            request_header: None,
            oidc: None,
            file: None,
            token_webhook: None,
        }
    }
}

impl std::fmt::Debug for AuthenticationConfig {
    /// Omits tokens and keys.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("AuthenticationConfig")
            .field("anonymous", &self.anonymous)
            .field("bootstrap_tokens", &self.bootstrap_tokens)
            .field("service_account_issuers", &self.service_account_issuers)
            .field("api_audiences", &self.api_audiences)
            .field("request_header", &self.request_header)
            .field("oidc", &self.oidc)
            .field("file", &self.file)
            .field("token_webhook", &self.token_webhook)
            .finish_non_exhaustive()
    }
}

/// A proxy in front of the API server, and the headers in which it names the user.
#[derive(Clone, Debug)]
pub struct RequestHeaderConfig {
    /// CA certificates of the proxies' client certificates, PEM (`--requestheader-client-ca-file`).
    pub client_ca: String,
    /// Common names of the proxies' certificates (`--requestheader-allowed-names`); empty: any.
    pub allowed_names: Vec<String>,
    /// Headers with the user's name; the first that is present counts (`--requestheader-username-headers`).
    pub username_headers: Vec<String>,
    /// Headers with the user's uid (`--requestheader-uid-headers`).
    pub uid_headers: Vec<String>,
    /// Headers with the user's groups; all of them count (`--requestheader-group-headers`).
    pub group_headers: Vec<String>,
    /// Beginnings of the names of headers with extra facts (`--requestheader-extra-headers-prefix`).
    pub extra_header_prefixes: Vec<String>,
}

impl RequestHeaderConfig {
    /// The headers and the certificate name that Kubernetes uses, with this CA.
    pub fn new(client_ca: &str) -> RequestHeaderConfig {
        let list = |name: &str| vec![name.to_string()];
        RequestHeaderConfig {
            client_ca: client_ca.into(),
            allowed_names: list("front-proxy-client"),
            username_headers: list("X-Remote-User"),
            uid_headers: list("X-Remote-Uid"),
            group_headers: list("X-Remote-Group"),
            extra_header_prefixes: list("X-Remote-Extra-"),
        }
    }
}

/// One authorizer of the chain (`--authorization-mode`). The first that allows or denies a request decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizationMode {
    AlwaysAllow,
    AlwaysDeny,
    /// Kubelets: what concerns the pods of their node.
    Node,
    /// Roles and bindings.
    Rbac,
    /// The server of [`Config::authorization_webhook`](crate::Config::authorization_webhook). Only it can deny.
    Webhook,
    /// The policies of [`Config::authorization_policy`](crate::Config::authorization_policy).
    Abac,
}

impl AuthorizationMode {
    pub const ALL: [AuthorizationMode; 6] =
        [Self::AlwaysAllow, Self::AlwaysDeny, Self::Node, Self::Rbac, Self::Webhook, Self::Abac];

    /// The name in flags and files.
    pub fn name(self) -> &'static str {
        match self {
            AuthorizationMode::AlwaysAllow => "AlwaysAllow",
            AuthorizationMode::AlwaysDeny => "AlwaysDeny",
            AuthorizationMode::Node => "Node",
            AuthorizationMode::Rbac => "RBAC",
            AuthorizationMode::Webhook => "Webhook",
            AuthorizationMode::Abac => "ABAC",
        }
    }
}
