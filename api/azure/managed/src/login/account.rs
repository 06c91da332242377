//! Applications and users that the owner adds to the directory. They have only the rights of their role assignments.

use std::num::NonZeroU32;
use std::sync::Arc;

use ring::{hmac, pbkdf2};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::token::{self, Kind};
use super::{Login, REFRESH_LIFE, Subject, TokenResponse, refused, scope_of};
use crate::guid::random_guid;

/// Rounds of PBKDF2 for a password that a person has chosen. A generated one cannot be guessed, and gets one.
const ROUNDS: NonZeroU32 = NonZeroU32::new(100_000).unwrap();
/// Passwords that are checked at a time, so that logins cannot take all processors.
static CHECKS: Semaphore = Semaphore::const_new(2);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Account {
    /// Object id of the user or the application.
    pub id: String,
    pub is_user: bool,
    /// The user principal name in lower case, or the client id.
    pub login: String,
    pub display_name: String,
    /// The object id that gets roles. An application has none until its service principal is created.
    pub principal: Option<String>,
    pub passwords: Vec<Password>,
}

/// The hash of a password. Times are in seconds since 1970.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Password {
    /// Also its salt.
    pub key_id: String,
    pub display_name: String,
    pub start: u64,
    pub end: u64,
    rounds: NonZeroU32,
    hash: [u8; 32],
}

impl Password {
    fn new(text: &str, rounds: NonZeroU32) -> Password {
        let key_id = random_guid();
        let mut hash = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, key_id.as_bytes(), text.as_bytes(), &mut hash);
        Password { key_id, display_name: String::new(), start: 0, end: u64::MAX, rounds, hash }
    }

    pub fn chosen(text: &str) -> Password {
        Password::new(text, ROUNDS)
    }

    /// A new password with its text.
    pub fn generated(display_name: &str, start: u64, end: u64) -> (Password, String) {
        let text = format!("k{}{}", random_guid(), random_guid()).replace('-', "");
        (Password { display_name: display_name.into(), start, end, ..Password::new(&text, NonZeroU32::MIN) }, text)
    }

    fn accepts(&self, text: &str, now: u64) -> bool {
        let salt = self.key_id.as_bytes();
        let verified = pbkdf2::verify(pbkdf2::PBKDF2_HMAC_SHA256, self.rounds, salt, text.as_bytes(), &self.hash);
        verified.is_ok() && (self.start..self.end).contains(&now)
    }
}

async fn has_password(account: Arc<Account>, text: String, now: u64) -> bool {
    let turn = CHECKS.acquire().await;
    let checked = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        account.passwords.iter().any(|password| password.accepts(&text, now))
    });
    checked.await.unwrap_or(false)
}

impl Login {
    /// [`Login::token`] for a form that names one of these accounts.
    pub(crate) async fn account_token(
        &self,
        accounts: Vec<Arc<Account>>,
        tenant: &str,
        form: &[(String, String)],
        now: u64,
    ) -> Option<TokenResponse> {
        let field = |name: &str| form.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value.as_str());
        let grant = field("grant_type");
        let (login, secret) = match grant {
            "client_credentials" => (field("client_id"), field("client_secret")),
            "password" => (field("username"), field("password")),
            "refresh_token" => field("refresh_token").rsplit_once('~')?,
            _ => return None,
        };
        let is_user = grant != "client_credentials";
        let account =
            accounts.into_iter().find(|one| one.is_user == is_user && one.login.eq_ignore_ascii_case(login))?;
        let object = account.principal.as_deref()?;

        // With a key for each user, a refresh token is good for no other one.
        let seed = hmac::sign(&self.key, format!("refresh {object}").as_bytes());
        let key = hmac::Key::new(hmac::HMAC_SHA256, seed.as_ref());
        let is_proven = match grant {
            "refresh_token" => token::verify(&key, Kind::Refresh, secret, now).is_ok(),
            _ => has_password(account.clone(), secret.into(), now).await,
        };
        if !is_proven {
            let error = if is_user { "invalid_grant" } else { "invalid_client" };
            return Some(refused(error, "The secret is wrong or has expired."));
        }

        let refresh_token = format!("{}~{}", account.login, token::sign(&key, Kind::Refresh, now + REFRESH_LIFE));
        let subject = match is_user {
            true => Subject::User {
                object,
                login: &account.login,
                name: &account.display_name,
                refresh_token: &refresh_token,
            },
            false => Subject::Application(object),
        };
        Some(self.issue(tenant, field("client_id"), scope_of(field("resource"), field("scope")), subject, now))
    }
}
