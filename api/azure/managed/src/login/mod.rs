//! The token service: what Azure's login library asks for, in the style of AD FS and of Entra.

mod account;
mod device;
mod token;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::guid::guid;
use device::DeviceCodes;
use token::Kind;

pub(crate) use account::{Account, Password};

/// How long an access token is valid, in seconds. The login library renews it by itself.
const ACCESS_LIFE: u64 = 3600;
/// The same of a refresh token.
const REFRESH_LIFE: u64 = 90 * 24 * 3600;

/// Audience of the tokens that clusters accept: the public id of the AKS server application.
pub(crate) const CLUSTER_AUDIENCE: &str = "6dae42f8-4368-4678-94ff-3960e28e3630";

/// The principal behind a request. The default has no rights.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    /// Its object id.
    pub object: String,
    /// Whether it is the region's user or service principal, which own the subscription.
    pub is_owner: bool,
}

/// The secrets with which the API servers of a cluster call the region.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClusterKey {
    /// For reviews of tokens and rights.
    Reviews,
    /// For the admission webhook. It is part of a URL that users of the cluster can see.
    Admission,
}

/// The subject of a new token.
#[derive(Clone, Copy)]
enum Subject<'a> {
    User {
        object: &'a str,
        login: &'a str,
        name: &'a str,
        refresh_token: &'a str,
    },
    /// With its object id.
    Application(&'a str),
}

/// Names and secrets of the region's only tenant. They are made once and kept in the region's store.
#[derive(Clone, Serialize, Deserialize)]
pub struct Identity {
    pub tenant: String,
    pub subscription: String,
    /// The service principal, which users can log in as too.
    pub client_id: String,
    pub secret: String,
    /// The user of `az login -u USER -p SECRET`.
    pub user: String,
    signing_key: String,
}

impl Identity {
    /// New secrets.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn generate() -> Result<Identity, ring::error::Unspecified> {
        let random = SystemRandom::new();
        let secret = |bytes: &mut [u8]| random.fill(bytes).map(|()| URL_SAFE_NO_PAD.encode(bytes));
        let seed = secret(&mut [0; 16])?;
        Ok(Identity {
            tenant: guid(&format!("{seed}/tenant")),
            subscription: guid(&format!("{seed}/subscription")),
            client_id: guid(&format!("{seed}/client")),
            // A letter first: command lines take a leading dash for an option.
            secret: format!("k{}", secret(&mut [0; 24])?),
            user: "admin@kelson.local".into(),
            signing_key: secret(&mut [0; 32])?,
        })
    }

    /// Object id of the service principal in the directory.
    pub fn principal_object(&self) -> String {
        guid(&format!("{}/principal", self.tenant))
    }

    /// Object id of the user in the directory.
    pub fn user_object(&self) -> String {
        guid(&format!("{}/user", self.tenant))
    }
}

/// A response of the token service: HTTP status and document.
pub type TokenResponse = (u16, Value);

/// The token service of one region.
pub struct Login {
    identity: Identity,
    key: hmac::Key,
    codes: DeviceCodes,
    /// Where clients reach the region, `https://127.0.0.1:20001`.
    url: String,
}

pub(crate) fn refused(error: &str, description: &str) -> TokenResponse {
    let status = if error == "invalid_client" { 401 } else { 400 };
    (status, json!({"error": error, "error_description": description}))
}

/// AD FS names the audience in `resource`.
fn scope_of<'a>(resource: &'a str, scope: &'a str) -> &'a str {
    if resource.contains(CLUSTER_AUDIENCE) { resource } else { scope }
}

impl Login {
    pub fn new(identity: Identity, url: &str) -> Login {
        let key = hmac::Key::new(hmac::HMAC_SHA256, identity.signing_key.as_bytes());
        Login { identity, key, codes: DeviceCodes::default(), url: url.into() }
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// `.well-known/openid-configuration`. `tenant` is the first segment of the path.
    pub fn configuration(&self, tenant: &str) -> Value {
        let base = format!("{}/{tenant}", self.url);
        let oauth = if tenant == "adfs" { format!("{base}/oauth2") } else { format!("{base}/oauth2/v2.0") };
        json!({
            "issuer": base,
            "authorization_endpoint": format!("{oauth}/authorize"),
            "token_endpoint": format!("{oauth}/token"),
            "device_authorization_endpoint": format!("{oauth}/devicecode"),
            "jwks_uri": format!("{base}/discovery/keys"),
            "response_types_supported": ["code", "id_token"],
            "subject_types_supported": ["pairwise"],
            "id_token_signing_alg_values_supported": ["HS256"],
        })
    }

    /// `POST .../token` with this form.
    pub fn token(&self, tenant: &str, form: &[(String, String)], now: u64) -> TokenResponse {
        let field = |name: &str| form.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.as_str());
        let scope = scope_of(field("resource"), field("scope"));
        let object = &self.identity.user_object();
        let refresh_token = &token::sign(&self.key, Kind::Refresh, now + REFRESH_LIFE);
        let administrator = Subject::User { object, login: &self.identity.user, name: "Administrator", refresh_token };
        let principal = self.identity.principal_object();
        let issue = |subject| self.issue(tenant, field("client_id"), scope, subject, now);
        match field("grant_type") {
            "client_credentials" => {
                if !self.same(field("client_id"), &self.identity.client_id) {
                    let message =
                        "The application was not found. Use `client_id` of `connection.json` in the region's folder.";
                    return refused("invalid_client", message);
                }
                if !self.same(field("client_secret"), &self.identity.secret) {
                    let message =
                        "Invalid client secret provided. Use `secret` of `connection.json` in the region's folder.";
                    return refused("invalid_client", message);
                }
                issue(Subject::Application(&principal))
            }
            "password" => {
                let is_user = self.same(&field("username").to_lowercase(), &self.identity.user);
                if !is_user || !self.same(field("password"), &self.identity.secret) {
                    let message = format!(
                        "Invalid username or password. Use `secret` of `connection.json` in the region's folder as `{}`.",
                        self.identity.user
                    );
                    return refused("invalid_grant", &message);
                }
                issue(administrator)
            }
            "refresh_token" => match token::verify(&self.key, Kind::Refresh, field("refresh_token"), now) {
                Ok(()) => issue(administrator),
                Err(why) => refused("invalid_grant", &format!("The refresh token {why}. Log in again.")),
            },
            "device_code" | "urn:ietf:params:oauth:grant-type:device_code" => {
                // Entra's form names the code `device_code`, that of AD FS `code` too.
                let code = if field("device_code").is_empty() { field("code") } else { field("device_code") };
                match self.codes.redeem(code, now) {
                    Ok(()) => issue(administrator),
                    Err(error) => refused(error, "The device code has not been approved."),
                }
            }
            other => refused("unsupported_grant_type", &format!("The grant type {other:?} is not supported.")),
        }
    }

    /// `POST .../devicecode`.
    pub fn device_code(&self, now: u64) -> TokenResponse {
        let Some((device_code, user_code)) = self.codes.create(now) else {
            return refused("temporarily_unavailable", "Too many device codes are waiting. Try again in some minutes.");
        };
        let page = format!("{}/devicelogin", self.url);
        let message =
            format!("To sign in, open {page} in a web browser and enter the code {user_code} to authenticate.");
        let answer = json!({
            "user_code": user_code, "device_code": device_code, "verification_uri": page, "verification_url": page,
            "expires_in": device::LIFE, "interval": 1, "message": message,
        });
        (200, answer)
    }

    /// What the page for device codes says after its form was sent: whether the code is approved, and a sentence.
    pub fn approve(&self, form: &[(String, String)], now: u64) -> (bool, &'static str) {
        let field = |name: &str| form.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.trim());
        if !self.same(field("secret"), &self.identity.secret) {
            return (false, "The secret is wrong. It is in connection.json in the region's folder.");
        }
        match self.codes.approve(&field("code").to_uppercase(), now) {
            true => (true, "You are signed in. You can close this page."),
            false => (false, "The code is unknown or has expired."),
        }
    }

    /// Checks the `Authorization` header of a request.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check(&self, authorization: Option<&str>, now: u64) -> Result<(), &'static str> {
        self.authenticate(authorization, now).map(drop)
    }

    /// The caller of a request to Resource Manager.
    pub(crate) fn authenticate(&self, authorization: Option<&str>, now: u64) -> Result<Caller, &'static str> {
        let token = authorization.ok_or("is missing")?;
        let token = token.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let claims = token::verify_access(&self.key, token.ok_or("is not a bearer token")?.1.trim(), now)?;
        // The webhooks and logs of a cluster may see its tokens, so these open nothing else.
        if claims.aud() == CLUSTER_AUDIENCE {
            return Err("has a token for clusters");
        }
        let owners = [self.identity.principal_object(), self.identity.user_object()];
        let object = claims.oid().unwrap_or(&owners[0]).to_owned();
        Ok(Caller { is_owner: owners.contains(&object), object })
    }

    /// The object id in a token for clusters.
    pub(crate) fn authenticate_for_cluster(&self, token: &str, now: u64) -> Option<String> {
        let claims = token::verify_access(&self.key, token, now).ok()?;
        claims.oid().filter(|_| claims.aud() == CLUSTER_AUDIENCE).map(String::from)
    }

    /// A token of a managed identity whose federated credential was checked.
    pub(crate) fn identity_token(&self, client: &str, object: &str, scope: &str, now: u64) -> TokenResponse {
        self.issue(&self.identity.tenant, client, scope, Subject::Application(object), now)
    }

    /// A secret of the cluster with this uid.
    pub(crate) fn cluster_key(&self, purpose: ClusterKey, uid: &str) -> String {
        URL_SAFE_NO_PAD.encode(hmac::sign(&self.key, format!("cluster {uid} {purpose:?}").as_bytes()))
    }

    /// Whether `given` is that secret.
    pub(crate) fn is_cluster_key(&self, purpose: ClusterKey, uid: &str, given: &str) -> bool {
        self.same(given, &self.cluster_key(purpose, uid))
    }

    /// A token for this machine's own commands.
    pub fn own_token(&self, now: u64) -> String {
        token::sign(&self.key, Kind::Access, now + ACCESS_LIFE)
    }

    /// Whether `given` is the secret of the service principal.
    pub(crate) fn is_secret(&self, given: &str) -> bool {
        self.same(given, &self.identity.secret)
    }

    /// Compares in constant time.
    fn same(&self, given: &str, known: &str) -> bool {
        hmac::verify(&self.key, given.as_bytes(), hmac::sign(&self.key, known.as_bytes()).as_ref()).is_ok()
    }

    fn issue(&self, tenant: &str, client: &str, scope: &str, subject: Subject<'_>, now: u64) -> TokenResponse {
        let id = &self.identity.tenant;
        let (Subject::User { object, .. } | Subject::Application(object)) = subject;
        let audience =
            if scope.contains(CLUSTER_AUDIENCE) { CLUSTER_AUDIENCE.into() } else { format!("{}/", self.url) };

        let mut claims = json!({
            "oid": object, "sub": object, "tid": id, "iss": format!("{}/{tenant}", self.url), "iat": now, "nbf": now,
            "exp": now + ACCESS_LIFE,
        });
        let mut access = json!({"aud": audience, "appid": client, "idtyp": "app", "ver": "1.0"});
        if let Subject::User { login: user, name, .. } = subject {
            let names = json!({"name": name, "preferred_username": user, "upn": user, "unique_name": user});
            claims = merged(claims, names);
            access = merged(access, json!({"idtyp": "user", "scp": "openid profile user_impersonation"}));
        }

        let mut answer = json!({
            "token_type": "Bearer",
            "expires_in": ACCESS_LIFE,
            "ext_expires_in": ACCESS_LIFE,
            "access_token": token::access(&self.key, &merged(claims.clone(), access)),
        });
        if let Subject::User { refresh_token, .. } = subject {
            let session = json!({
                "scope": scope,
                "refresh_token": refresh_token,
                "id_token": token::id(&self.key, &merged(claims, json!({"aud": client}))),
                "client_info": URL_SAFE_NO_PAD.encode(json!({"uid": object, "utid": id}).to_string()),
            });
            answer = merged(answer, session);
        }
        (200, answer)
    }
}

/// An object with the members of both. Those of `more` win.
fn merged(mut object: Value, more: Value) -> Value {
    if let (Some(members), Value::Object(more)) = (object.as_object_mut(), more) {
        members.extend(more);
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(fields: &[(&str, &str)]) -> Vec<(String, String)> {
        fields.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn tokens_are_for_those_who_know_the_secret() {
        let login = Login::new(Identity::generate().unwrap(), "https://127.0.0.1:1");
        let identity = login.identity().clone();
        let principal = |secret: &str| {
            let fields =
                [("grant_type", "client_credentials"), ("client_id", &identity.client_id), ("client_secret", secret)];
            login.token("adfs", &form(&fields), 1000)
        };
        assert_eq!(principal("wrong").0, 401);
        let (status, answer) = principal(&identity.secret);
        let bearer = format!("Bearer {}", answer["access_token"].as_str().unwrap());
        assert_eq!((status, login.check(Some(&bearer), 1001)), (200, Ok(())));
        assert!(login.check(Some(&bearer), 1000 + ACCESS_LIFE).is_err());
        assert!(login.check(Some(&format!("{bearer}x")), 1001).is_err());
        assert!(login.check(None, 1001).is_err());

        let user = [("grant_type", "password"), ("username", "Admin@Kelson.local"), ("password", &identity.secret)];
        let (_, answer) = login.token("adfs", &form(&user), 1000);
        let refresh = answer["refresh_token"].as_str().unwrap();
        assert!(login.check(Some(&format!("Bearer {refresh}")), 1001).is_err(), "a refresh token opens nothing");
        let id = answer["id_token"].as_str().unwrap();
        assert_eq!(login.check(Some(&format!("Bearer {id}")), 1001), Err("is not an access token"));
        assert_eq!(
            login.token("adfs", &form(&[("grant_type", "refresh_token"), ("refresh_token", refresh)]), 9000).0,
            200
        );
    }

    #[test]
    fn a_device_code_needs_the_secret_once() {
        let login = Login::new(Identity::generate().unwrap(), "https://127.0.0.1:1");
        let (_, answer) = login.device_code(1000);
        let device = answer["device_code"].as_str().unwrap();
        let poll = |now| login.token("adfs", &form(&[("grant_type", "device_code"), ("device_code", device)]), now);
        assert_eq!(poll(1001).1["error"], "authorization_pending");
        let user_code = answer["user_code"].as_str().unwrap().to_lowercase();
        assert!(!login.approve(&form(&[("code", &user_code), ("secret", "wrong")]), 1002).0);
        assert!(login.approve(&form(&[("code", &user_code), ("secret", &login.identity().secret)]), 1002).0);
        assert_eq!((poll(1003).0, poll(1004).1["error"].as_str()), (200, Some("expired_token")));
    }
}
