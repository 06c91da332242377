//! Bearer tokens that other servers vouch for: ID tokens of OpenID providers, and tokens that a webhook knows.

mod claims;
mod config;
mod external_signer;
mod issuer;
mod jwt;
mod provider;
#[cfg(test)]
mod tests;
mod token_webhook;
mod user;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::{join_all, try_join_all};
use kelson_schema::validate::{Errors, Path};

use crate::config_file::{self, Reload, ReloadError, ReloadMetrics, reload_metrics};
use crate::egress::Network;
use crate::metrics::Registry;
use crate::webhook::HttpClient;
use claims::ClaimMapper;
use config::AuthenticationFile;
pub use config::{AnonymousAccess, OidcConfig};
pub use external_signer::{ExternalSigner, SignerKeys, VerifyingKey};
use issuer::Issuer;
use jwt::{ALGORITHMS, Jwt};
use provider::{Environment, Provider};
pub use token_webhook::{TokenWebhook, TokenWebhookConfig};
pub use user::UserInfo;

const MAX_ISSUERS: usize = 64;
/// Time between two rounds of [`JwtAuthenticator::maintain`].
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(10);
/// Time in which the providers of a new configuration must answer, and the pause between attempts.
const RELOAD_PATIENCE: Duration = Duration::from_secs(15);
const RELOAD_PAUSE: Duration = Duration::from_secs(1);
static RELOADS: ReloadMetrics = reload_metrics!("apiserver_authentication_config_controller");

/// Where the issuers are configured.
#[derive(Clone, Copy)]
pub enum JwtSource<'a> {
    /// The text of an AuthenticationConfiguration.
    File(&'a str),
    Flags(&'a OidcConfig),
}

/// What a [`JwtAuthenticator`] needs of its server.
pub struct JwtContext {
    pub http: Arc<dyn HttpClient>,
    pub registry: Arc<Registry>,
    /// The issuers of service account tokens, which no provider may share.
    pub reserved_issuers: Vec<String>,
    /// The networks that the egress selector names.
    pub networks: Vec<Network>,
}

/// Authenticates the ID tokens of all configured issuers.
pub struct JwtAuthenticator {
    issuers: ArcSwap<Vec<Issuer>>,
    /// What the file says of requests without credentials. It cannot change.
    pub anonymous: Option<AnonymousAccess>,
    environment: Arc<Environment>,
    context: JwtContext,
}

/// Whether the text of an AuthenticationConfiguration decides on anonymous requests.
pub fn configures_anonymous(text: &str) -> bool {
    AuthenticationFile::parse(text).is_ok_and(|file| file.anonymous.is_some())
}

impl JwtAuthenticator {
    /// Makes no request yet: a provider may run in the cluster itself.
    ///
    /// # Errors
    /// The mistakes of the configuration.
    pub fn new(source: JwtSource<'_>, context: JwtContext) -> Result<JwtAuthenticator, String> {
        let (file, mut algorithms) = match source {
            JwtSource::File(text) => (AuthenticationFile::parse(text)?, ALGORITHMS.map(String::from).to_vec()),
            JwtSource::Flags(config) => (AuthenticationFile::of_flags(config), config.signing_algorithms.clone()),
        };
        algorithms.extend(algorithms.is_empty().then(|| "RS256".into()));
        if let Some(unknown) = algorithms.iter().find(|name| !ALGORITHMS.contains(&name.as_str())) {
            return Err(format!("oidc: unsupported signing alg: {unknown:?}"));
        }
        let http = context.http.clone();
        let anonymous = file.anonymous.clone();
        let environment = Arc::new(Environment { http, registry: context.registry.clone(), algorithms });
        let authenticator = JwtAuthenticator { issuers: ArcSwap::default(), anonymous, environment, context };
        authenticator.issuers.store(Arc::new(authenticator.compile(file)?));
        Ok(authenticator)
    }

    fn compile(&self, file: AuthenticationFile) -> Result<Vec<Issuer>, String> {
        let mut errors = Errors::default();
        let root = Path::ROOT.field("jwt");
        let mut issuers = Vec::new();
        if file.jwt.len() > MAX_ISSUERS {
            errors.too_many(&root, file.jwt.len(), MAX_ISSUERS);
        }
        file.check(&self.context.reserved_issuers, &mut errors);
        if file.anonymous != self.anonymous {
            errors.forbidden(&Path::ROOT.field("anonymous"), "changed from initial configuration file");
        }
        for (at, spec) in file.jwt.into_iter().enumerate().take(MAX_ISSUERS) {
            if let Some(network) = spec.issuer.network().filter(|network| !self.context.networks.contains(network)) {
                return Err(format!("oidc: egress lookup for {:?} is not configured", network.name()));
            }
            let mapper = ClaimMapper::new(&spec, &root.index(at), &mut errors);
            issuers.push(Issuer::new(Provider::new(spec.issuer, self.environment.clone()), mapper));
        }
        config_file::reject(&errors).map_err(|why| format!("invalid authentication configuration: {why}"))?;
        Ok(issuers)
    }

    /// The user of a token; `None` if no configured issuer is named in it.
    ///
    /// # Errors
    /// Why the token is refused.
    pub async fn authenticate(&self, text: &str) -> Result<Option<UserInfo>, String> {
        let (Some(token), issuers) = (Jwt::parse(text), self.issuers.load_full()) else { return Ok(None) };
        let Some(issuer) = issuers.iter().find(|issuer| issuer.provider.spec.url == token.issuer()) else {
            return Ok(None);
        };
        issuer.authenticate(text, token).await.map(Some)
    }

    /// Reports providers that do not answer, and renews old keys. Runs for ever.
    pub async fn maintain(self: Arc<Self>) {
        loop {
            let issuers = self.issuers.load_full();
            join_all(issuers.iter().map(|issuer| maintain(&issuer.provider))).await;
            tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        }
    }
}

async fn maintain(provider: &Provider) {
    if let Err(error) = provider.discover().await.and(provider.renew_keys().await) {
        tracing::warn!(issuer = provider.spec.url, error, "an OpenID provider cannot be used");
    }
}

#[async_trait::async_trait]
impl Reload for JwtAuthenticator {
    fn metrics(&self) -> &'static ReloadMetrics {
        &RELOADS
    }

    async fn reload(&self, text: &str) -> Result<(), ReloadError> {
        let issuers = AuthenticationFile::parse(text).and_then(|file| self.compile(file));
        let issuers = issuers.map_err(ReloadError::Invalid)?;
        let mut failure = String::from("an OpenID provider does not answer");
        let discovery = async {
            while let Err(why) = try_join_all(issuers.iter().map(|issuer| issuer.provider.discover())).await {
                failure = why;
                tokio::time::sleep(RELOAD_PAUSE).await;
            }
        };
        if tokio::time::timeout(RELOAD_PATIENCE, discovery).await.is_err() {
            return Err(ReloadError::Unavailable(failure));
        }
        let issuers = Arc::new(issuers);
        for old in self.issuers.swap(issuers.clone()).iter().map(|issuer| &issuer.provider) {
            if issuers.iter().all(|issuer| issuer.provider.spec.url != old.spec.url) {
                old.remove_metrics();
            }
        }
        Ok(())
    }
}

/// Checks that any text is read as a token and as a key set, or is refused. For fuzzing.
#[doc(hidden)]
pub fn check_input(token: &str, keys: &[u8]) {
    let keys = jwt::parse_key_set(keys).unwrap_or_default();
    let _ = Jwt::parse(token).map(|token| token.is_signed_by(&keys));
}
