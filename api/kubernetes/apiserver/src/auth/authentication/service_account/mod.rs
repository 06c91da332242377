//! Tokens of service accounts: JSON Web Tokens (RFC 7519) that this API server or an external signer signs.
//!
//! A token is valid as long as its service account, and the pod, Secret or node to which it is bound, exist. The
//! signature of a token is checked once, everything else for each request.

mod claims;
mod discovery;
mod legacy;
mod outdated;
mod validate;

use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use kelson_common::tls::jws::{self, Base64Rules, CompactToken, JwsPrivateKey, JwsPublicKey};
use kelson_generic::authentication::{ExternalSigner, VerifyingKey};
use kelson_objects::json_view;
use kelson_wire::clock;
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;
use sha2::{Digest, Sha256};

use super::{Authenticated, Refusal, common};
use crate::auth::AuthenticationConfig;
use crate::auth::rbac::quoted;
use crate::cluster::ClusterState;
use crate::{Error, User};

pub use claims::{BoundObject, KubernetesClaims, TokenClaims};
pub use discovery::Discovery;
pub use outdated::OutdatedToken;
pub use validate::service_account_groups;

/// Tokens whose signature is known to be right. When so many are, the oldest knowledge is given up as a whole.
const MAX_VERIFIED: usize = 4_096;
/// Users of other keys than the signer's that are remembered. The one with the earliest use makes room.
const MAX_NOTED_USERS: usize = 64;
/// Longest token that is looked at, in bytes.
const MAX_TOKEN: usize = 64 << 10;
/// Time for which clients may keep keys that were read from files.
const KEY_CACHE_TIME: Duration = Duration::from_secs(3600);

/// What kube-apiserver says about a token that another key signed.
const WRONG_SIGNATURE: &str = "go-jose/go-jose: error in cryptographic primitive";

/// Verifies and signs tokens.
#[derive(Default)]
pub struct ServiceAccountTokens {
    issuers: Vec<String>,
    own: RwLock<KeySet>,
    /// Takes the place of the keys and the signer.
    pub external: Option<Arc<ExternalSigner>>,
    /// Longest life that a request for a token is granted; zero if there is no limit.
    pub max_life: Duration,
}

/// The keys of this server with all that follows from them, so that no verdict outlives its key.
#[derive(Default)]
struct KeySet {
    keys: Vec<VerifyingKey>,
    signer: Option<Signer>,
    verified: Mutex<FxHashMap<[u8; 32], Arc<VerifiedToken>>>,
    /// When each user was last accepted with a token of another key than the signer's.
    users_of_other_keys: Mutex<FxHashMap<String, Instant>>,
}

/// A token whose signature is right.
#[derive(Debug)]
struct VerifiedToken {
    claims: TokenClaims,
    /// The user while the claims are valid, unless a Secret holds the token.
    user: Arc<User>,
    /// Whether this server signs with another key than that of the token.
    has_other_key: bool,
}

struct Signer {
    id: String,
    key: JwsPrivateKey,
}

/// The header of a token.
#[json_view]
struct Header {
    alg: String,
    kid: String,
}

/// A token of one of the issuers, before its signature is checked.
struct ParsedToken<'a> {
    header: Header,
    claims: TokenClaims,
    compact: CompactToken<'a>,
}

impl ParsedToken<'_> {
    fn verify(self, keys: &[VerifyingKey], signer: Option<&Signer>) -> Result<VerifiedToken, Refusal> {
        let ParsedToken { header, claims, compact } = self;
        let mut keys = keys.iter().filter(|key| header.kid.is_empty() || key.id == header.kid).peekable();
        if keys.peek().is_none() {
            return Err(Some("invalid signature, no keys found".into()));
        }
        let signs = |key: &VerifyingKey| key.key.algorithm() == header.alg && compact.is_signed_by(&key.key);
        let key = keys.find(|key| signs(key)).ok_or_else(|| Some(WRONG_SIGNATURE.into()))?;
        let has_other_key = signer.is_some_and(|signer| signer.id != key.id);
        Ok(VerifiedToken { user: Arc::new(validate::user(&claims).authenticated()), claims, has_other_key })
    }
}

impl KeySet {
    /// Without `verifying` keys, the signing key verifies.
    fn read(signing: Option<&str>, verifying: &[String]) -> Result<KeySet, Error> {
        let failed = |error: kelson_common::tls::TlsError| Error::Authentication(error.to_string());
        let mut keys = Vec::new();
        for pem in verifying {
            keys.extend(JwsPublicKey::read_all("--service-account-key-file", pem.as_bytes()).map_err(failed)?);
        }
        let signer = match signing {
            Some(pem) => {
                let what = "--service-account-signing-key-file";
                let key = JwsPrivateKey::read(what, pem.as_bytes()).map_err(failed)?;
                if keys.is_empty() {
                    keys.extend(JwsPublicKey::read_all(what, pem.as_bytes()).map_err(failed)?);
                }
                Some(Signer { id: key.public().fingerprint(), key })
            }
            None => None,
        };
        let keys =
            keys.into_iter().map(|key| VerifyingKey { id: key.fingerprint(), key, is_published: true }).collect();
        Ok(KeySet { keys, signer, ..KeySet::default() })
    }

    fn ids(&self) -> impl Iterator<Item = &String> {
        self.signer.iter().map(|signer| &signer.id).chain(self.keys.iter().map(|key| &key.id))
    }

    fn note_other_key(&self, user: &str) {
        let mut users = self.users_of_other_keys.lock();
        users.insert(user.into(), Instant::now());
        if users.len() > MAX_NOTED_USERS {
            let earliest = users.values().min().copied();
            users.retain(|_, used| Some(*used) != earliest);
        }
    }
}

impl ServiceAccountTokens {
    /// `None` if there are no keys.
    ///
    /// # Errors
    /// If a key cannot be read.
    pub fn new(config: &AuthenticationConfig) -> Result<Option<ServiceAccountTokens>, Error> {
        let own = KeySet::read(config.signing_key.as_deref(), &config.service_account_keys)?;
        if own.keys.is_empty() {
            return Ok(None);
        }
        Ok(Some(ServiceAccountTokens { own: RwLock::new(own), ..ServiceAccountTokens::without_keys(config) }))
    }

    /// Signs and verifies with other keys from now on.
    ///
    /// # Errors
    /// If a key cannot be read.
    pub fn replace_keys(&self, signing: &str, verifying: &[String]) -> Result<(), Error> {
        let next = KeySet::read(Some(signing), verifying)?;
        let mut own = self.own.write();
        if !own.ids().eq(next.ids()) {
            *own = next;
        }
        Ok(())
    }

    /// The users that were accepted with a token of another key than the signer's, and how long ago.
    pub fn users_of_other_keys(&self) -> Vec<(String, Duration)> {
        self.own.read().users_of_other_keys.lock().iter().map(|(user, used)| (user.clone(), used.elapsed())).collect()
    }

    /// Uses the external signer at a socket.
    ///
    /// # Errors
    /// It does not answer, or allows only shorter tokens than the configuration.
    pub async fn connect(cluster: &ClusterState, socket: &str) -> Result<ServiceAccountTokens, Error> {
        let failed = |why| Error::Authentication(format!("while setting up external-jwt-signer: {why}"));
        let signer = ExternalSigner::connect(socket, cluster.registry.clone()).await.map_err(failed)?;
        let tokens = ServiceAccountTokens::without_keys(&cluster.config.authentication);
        if tokens.max_life > signer.max_life {
            return Err(Error::Authentication(format!(
                "service-account-max-token-expiration cannot be set longer than the token expiration supported by \
                 service-account-signing-endpoint: {:?} > {:?}",
                tokens.max_life, signer.max_life
            )));
        }
        let max_life = if tokens.max_life.is_zero() { signer.max_life } else { tokens.max_life };
        Ok(ServiceAccountTokens { external: Some(Arc::new(signer)), max_life, ..tokens })
    }

    fn without_keys(config: &AuthenticationConfig) -> ServiceAccountTokens {
        let issuers = config.service_account_issuers.clone();
        ServiceAccountTokens { issuers, max_life: config.max_token_expiration, ..Default::default() }
    }

    /// The documents of OpenID discovery; `None` if the issuer is no HTTPS address.
    pub fn discovery(&self, config: &AuthenticationConfig) -> Option<Discovery> {
        let Some(external) = &self.external else {
            return Discovery::new(config, &self.own.read().keys, KEY_CACHE_TIME);
        };
        let fetched = external.keys();
        Discovery::new(config, &fetched.keys, fetched.refresh_at.saturating_duration_since(tokio::time::Instant::now()))
    }

    /// Whether new tokens can be signed.
    pub fn can_sign(&self) -> bool {
        (self.own.read().signer.is_some() || self.external.is_some()) && !self.issuers.is_empty()
    }

    /// Has a token signed; the issuer is filled in.
    ///
    /// # Errors
    /// If the signer fails.
    pub async fn issue(&self, mut claims: TokenClaims) -> Result<String, String> {
        let Some(external) = &self.external else { return self.sign(claims) };
        claims.iss = self.issuers.first().cloned().unwrap_or_default();
        Box::pin(external.sign(&serde_json::to_vec(&claims).map_err(|error| error.to_string())?)).await
    }

    /// Signs a token with the key of this server.
    fn sign(&self, mut claims: TokenClaims) -> Result<String, String> {
        let own = self.own.read();
        let signer = own.signer.as_ref().ok_or("there is no signing key")?;
        claims.iss = self.issuers.first().cloned().unwrap_or_default();
        let header = kelson_tree::json!({"alg": signer.key.public().algorithm(), "kid": signer.id});
        let claims = serde_json::to_string(&claims).map_err(|error| error.to_string())?;
        jws::sign_token(&signer.key, &header.to_string(), &claims).map_err(|error| error.to_string())
    }

    /// The user of a token, and those of its audiences that are wanted. `ours`: audiences of this API server, which
    /// tokens without any have.
    ///
    /// # Errors
    /// Why it is refused; `None` if it is no token of a service account.
    pub async fn authenticate(
        &self,
        cluster: &ClusterState,
        token: &str,
        wanted: &[String],
        ours: &[String],
    ) -> Result<Authenticated, Refusal> {
        let verified = match &self.external {
            // These keys change, so no verdict is kept.
            Some(external) => {
                let parsed = self.parse(token)?;
                let fetched = Box::pin(external.keys_for(&parsed.header.kid)).await;
                Arc::new(parsed.verify(&fetched.keys, None)?)
            }
            None => self.verified(token)?,
        };
        let claims = &verified.claims;
        let audiences = if claims.aud.is_empty() { ours } else { &claims.aud };
        let shared = common(audiences, wanted);
        if shared.is_empty() && !ours.is_empty() {
            return Err(Some(format!(
                "token audiences {} is invalid for the target audiences {}",
                quoted(audiences),
                quoted(wanted)
            )));
        }
        let now = clock::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs() as i64);
        let (user, outdated) = if claims.iss == legacy::ISSUER {
            let (user, outdated) = Box::pin(legacy::validate(cluster, claims, token)).await?;
            (Arc::new(user.authenticated()), Some(outdated))
        } else {
            validate::validate(cluster, claims, now).await?;
            (verified.user.clone(), OutdatedToken::stale(claims, now))
        };
        if verified.has_other_key {
            self.own.read().note_other_key(&user.name);
        }
        Ok(Authenticated { user, audiences: shared, outdated })
    }

    fn verified(&self, token: &str) -> Result<Arc<VerifiedToken>, Refusal> {
        if token.len() > MAX_TOKEN {
            return Err(None);
        }
        let hash: [u8; 32] = Sha256::digest(token).into();
        let own = self.own.read();
        if let Some(known) = own.verified.lock().get(&hash) {
            return Ok(known.clone());
        }
        let known = Arc::new(self.parse(token)?.verify(&own.keys, own.signer.as_ref())?);
        let mut verified = own.verified.lock();
        if verified.len() >= MAX_VERIFIED {
            verified.clear();
        }
        verified.insert(hash, known.clone());
        Ok(known)
    }

    fn parse<'a>(&self, token: &'a str) -> Result<ParsedToken<'a>, Refusal> {
        if token.len() > MAX_TOKEN {
            return Err(None);
        }
        let compact = CompactToken::parse(token, Base64Rules::AllowTrailingBits).ok_or(None)?;
        let claims: TokenClaims = compact.claims().ok_or(None)?;
        // Another issuer's tokens are for another authenticator.
        if claims.iss != legacy::ISSUER && !self.issuers.contains(&claims.iss) {
            return Err(None);
        }
        let header = compact.header().ok_or(None)?;
        Ok(ParsedToken { header, claims, compact })
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    fn tokens(key: &rcgen::KeyPair, issuer: &str) -> ServiceAccountTokens {
        let config = AuthenticationConfig {
            service_account_issuers: vec![issuer.into()],
            signing_key: Some(key.serialize_pem()),
            ..AuthenticationConfig::default()
        };
        ServiceAccountTokens::new(&config).unwrap().unwrap()
    }

    #[test]
    fn only_our_signature_counts() {
        let key = rcgen::KeyPair::generate().unwrap();
        let other = rcgen::KeyPair::generate().unwrap();
        let ours = tokens(&key, "https://a");
        let claims = TokenClaims { sub: "system:serviceaccount:a:b".into(), ..TokenClaims::default() };
        let token = ours.sign(claims.clone()).unwrap();
        assert_eq!(ours.verified(&token).unwrap().claims.sub, claims.sub);
        assert_eq!(ours.verified(&token).unwrap().claims.iss, "https://a");
        let reason = |token: &str| ours.verified(token).unwrap_err();
        assert_eq!(
            reason(&tokens(&other, "https://a").sign(claims.clone()).unwrap()).unwrap(),
            "invalid signature, no keys found"
        );
        assert_eq!(reason(&tokens(&key, "https://b").sign(claims).unwrap()), None);
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let (header, _) = signed.split_once('.').unwrap();
        let admin = URL_SAFE_NO_PAD.encode(r#"{"iss":"https://a","sub":"system:serviceaccount:a:admin"}"#);
        assert_eq!(reason(&format!("{header}.{admin}.{signature}")).unwrap(), WRONG_SIGNATURE);
        for bad in ["", "a", "a.b", "a.b.c", "a.b.c.d", &format!("{signed}.%")] {
            assert_eq!(reason(bad), None, "{bad}");
        }
        let unsigned = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
        assert!(ours.verified(&format!("{unsigned}.{admin}.")).is_err());
    }
}
