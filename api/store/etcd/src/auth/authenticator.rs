//! Identifies callers, and checks requests that need no log entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::SystemTime;

use kelson_engine::auth::{Auth, AuthInfo, Refusal};
use kelson_engine::command::{Command, KeyRange, Outcome};
use tonic::Status;

use super::password::Passwords;
use super::{AuthOptions, Caller, TokenKind};
use crate::context::Context;
use crate::rpc_errors;

/// Time between two sweeps of expired tokens, in milliseconds.
const SWEEP: u64 = 1_000;

/// Authentication state of one server. Users and roles are part of the store's replicated state.
pub(crate) struct Authenticator {
    pub(super) passwords: Passwords,
    pub(super) token: TokenKind,
    ttl_ms: u64,
    swept: AtomicU64,
}

impl Authenticator {
    pub(crate) fn new(options: &AuthOptions) -> Self {
        Self {
            passwords: Passwords::new(options),
            token: options.token.clone(),
            ttl_ms: options.ttl_ms(),
            swept: AtomicU64::new(0),
        }
    }
}

/// A granted read permission. [`Context::check_unchanged`] verifies it once the data has been read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadPermission {
    /// Auth revision at which the permission was granted; `None` while auth is disabled.
    revision: Option<u64>,
}

/// Identity of a watch. A user name stays valid after its token expires; permissions are checked against the current
/// roles.
#[derive(Default)]
pub(crate) struct WatchIdentity {
    caller: Caller,
    user: Option<Arc<str>>,
}

impl WatchIdentity {
    /// The user at the current auth revision. A caller without a known name is identified again.
    fn auth_info(&self, context: &Context, auth: &Auth) -> AuthInfo {
        match &self.user {
            Some(name) => AuthInfo::User { name: name.clone(), revision: auth.revision() },
            None => context.identify_now(&self.caller).unwrap_or(AuthInfo::Anonymous),
        }
    }

    /// Checks that the user may still read the range. Call it after the events were read and before they are sent.
    pub(crate) fn check_read(&self, context: &Context, range: &KeyRange) -> Result<(), Status> {
        if !context.node.reader().auth_enabled() {
            return Ok(());
        }
        let auth = context.node.reader().auth();
        auth.check_read(&self.auth_info(context, &auth), range).map_err(rpc_errors::from_auth)
    }
}

impl Context {
    /// Identity of a long-lived request whose permission is checked repeatedly.
    pub(crate) fn identity(&self, caller: Caller) -> WatchIdentity {
        let user = match self.identify_now(&caller) {
            Ok(AuthInfo::User { name, .. }) => Some(name),
            _ => None,
        };
        WatchIdentity { caller, user }
    }

    /// Identifies the caller at the current auth revision. Returns [`AuthInfo::Anonymous`] while auth is disabled and
    /// for requests without credentials.
    ///
    /// # Errors
    /// The token is unknown or has expired.
    pub(crate) fn identify_now(&self, caller: &Caller) -> Result<AuthInfo, Status> {
        let reader = self.node.reader();
        if !reader.auth_enabled() {
            return Ok(AuthInfo::Anonymous);
        }
        let revision = reader.auth().revision();
        let Some(token) = &caller.token else {
            // A certificate counts only without a token, as in etcd. A certificate without a common name gives the user
            // name "", which no user can have.
            let peer = caller.peer.as_ref().filter(|_| self.options.auth.client_cert_auth);
            let named = peer.map(|peer| peer.common_name().unwrap_or_default());
            return Ok(named.map_or(AuthInfo::Anonymous, |name| AuthInfo::User { name: name.into(), revision }));
        };
        let found = match &self.authenticator.token {
            TokenKind::Simple => {
                let user = reader.token_user(token, self.node.now_ms(), self.authenticator.ttl_ms);
                user.map(|name| AuthInfo::User { name, revision })
            }
            TokenKind::Jwt(jwt) => {
                let verified = jwt.verify(token, SystemTime::now());
                verified.map(|(name, revision)| AuthInfo::User { name, revision })
            }
            TokenKind::None => None,
        };
        found.ok_or_else(|| Status::unauthenticated(rpc_errors::INVALID_TOKEN))
    }

    /// [`Context::identify_now`] after [`Context::await_token`].
    pub(crate) async fn identify(&self, caller: &Caller) -> Result<AuthInfo, Status> {
        self.await_token(caller).await?;
        self.identify_now(caller)
    }

    /// Waits for the log entry that created the token, if this member has not applied it yet.
    async fn await_token(&self, caller: &Caller) -> Result<(), Status> {
        if self.is_token_ahead(caller) {
            self.node.read_barrier().await.map_err(|error| rpc_errors::from_raft(&error))?;
        }
        Ok(())
    }

    /// Whether auth is enabled and the index in a simple token is greater than this member's applied index. All other
    /// callers are identified without waiting. Call it before the token is looked up: the entry can arrive in between.
    pub(crate) fn is_token_ahead(&self, caller: &Caller) -> bool {
        let (TokenKind::Simple, Some(token)) = (&self.authenticator.token, &caller.token) else { return false };
        let reader = self.node.reader();
        let index = token.rsplit_once('.').and_then(|(_, index)| index.parse::<u64>().ok());
        let applied = reader.applied().map_or(0, |applied| applied.index);
        index.is_some_and(|index| index > applied) && reader.auth_enabled()
    }

    /// Identifies the caller and requires a user name while auth is enabled.
    pub(crate) async fn authenticated(&self, caller: &Caller) -> Result<AuthInfo, Status> {
        self.await_token(caller).await?;
        self.authenticated_now(caller)
    }

    fn authenticated_now(&self, caller: &Caller) -> Result<AuthInfo, Status> {
        match self.identify_now(caller)? {
            AuthInfo::Anonymous if self.node.reader().auth_enabled() => Err(rpc_errors::from_auth(Refusal::UserEmpty)),
            auth_info => Ok(auth_info),
        }
    }

    /// Requires the root role while auth is enabled.
    pub(crate) async fn require_admin(&self, caller: &Caller) -> Result<(), Status> {
        let auth_info = self.identify(caller).await?;
        self.node.reader().auth().check_admin(&auth_info).map_err(rpc_errors::from_auth)
    }

    /// Checks a read that needs no log entry. Call it after the read barrier, and [`Context::check_unchanged`] after
    /// reading.
    pub(crate) async fn permit(
        &self,
        caller: &Caller,
        check: impl FnOnce(&Auth, &AuthInfo) -> Result<(), Refusal>,
    ) -> Result<ReadPermission, Status> {
        self.await_token(caller).await?;
        self.permit_now(caller, check)
    }

    /// [`Context::permit`] for a caller whose token is not [ahead](Context::is_token_ahead).
    pub(crate) fn permit_now(
        &self,
        caller: &Caller,
        check: impl FnOnce(&Auth, &AuthInfo) -> Result<(), Refusal>,
    ) -> Result<ReadPermission, Status> {
        if !self.node.reader().auth_enabled() {
            return Ok(ReadPermission { revision: None });
        }
        let auth_info = self.identify_now(caller)?;
        let auth = self.node.reader().auth();
        check(&auth, &auth_info).map_err(rpc_errors::from_auth)?;
        let revision = if let AuthInfo::User { revision, .. } = auth_info { Some(revision) } else { None };
        Ok(ReadPermission { revision })
    }

    /// [`Context::permit`] for requests that require a user name.
    pub(crate) async fn permit_authenticated(
        &self,
        caller: &Caller,
        check: impl FnOnce(&Auth, &AuthInfo) -> Result<(), Refusal>,
    ) -> Result<ReadPermission, Status> {
        self.permit(caller, |auth, auth_info| match auth_info {
            AuthInfo::Anonymous => Err(Refusal::UserEmpty),
            auth_info => check(auth, auth_info),
        })
        .await
    }

    /// [`Context::permit`] for reading a range.
    pub(crate) async fn permit_read(&self, caller: &Caller, range: &KeyRange) -> Result<ReadPermission, Status> {
        self.permit(caller, |auth, auth_info| auth.check_read(auth_info, range)).await
    }

    /// Checks that users and roles did not change since the permission was granted: the data may have been written
    /// after the permission was revoked.
    pub(crate) fn check_unchanged(&self, permit: ReadPermission) -> Result<(), Status> {
        match permit.revision {
            Some(revision) if revision != self.node.reader().auth().revision() => {
                Err(rpc_errors::from_auth(Refusal::OldRevision))
            }
            _ => Ok(()),
        }
    }

    /// Proposes a command on behalf of the caller. The permission is checked when the command is applied; a request
    /// without a user name is refused immediately while auth is enabled.
    pub(crate) async fn propose_as(&self, caller: &Caller, command: Command) -> Result<Outcome, Status> {
        self.await_token(caller).await?;
        self.propose(self.on_behalf_of(caller, command)?).await
    }

    /// The command that [`Context::propose_as`] proposes, for a caller whose token is not
    /// [ahead](Context::is_token_ahead).
    pub(crate) fn on_behalf_of(&self, caller: &Caller, command: Command) -> Result<Command, Status> {
        if !self.node.reader().auth_enabled() {
            return Ok(command);
        }
        let auth_info = self.authenticated_now(caller)?;
        Ok(command.by(&self.node.reader().auth(), &auth_info))
    }

    /// Removes expired tokens, at most once per [`SWEEP`].
    pub(super) fn sweep_tokens(&self) {
        let now = self.node.now_ms();
        let last = self.authenticator.swept.load(Relaxed);
        let due = now.saturating_sub(last) >= SWEEP;
        if due && self.authenticator.swept.compare_exchange(last, now, Relaxed, Relaxed).is_ok() {
            self.node.reader().sweep_tokens(now, self.authenticator.ttl_ms);
        }
    }
}
