//! The service accounts of controllers that run in the process of their API server. They need no tokens.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{AuthorizeAsUpdate, Body, BoxError, Client, Gvr, Transport};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;
use serde_json::json;

use super::least_privilege::Target;
use super::service_account::NAMESPACE;
use crate::context::{ControllerContext, join};
use crate::controller::{Controller, queued};
use crate::error::Error;

/// Resources on which the default roles allow `patch`. On the others most of them allow only `update`.
const PATCHED_RESOURCES: [&str; 4] = ["pods", "nodes", "events", "secrets"];
/// Accounts that may patch every resource.
const PATCHING_ACCOUNTS: [&str; 2] = ["generic-garbage-collector", "storage-version-migrator-controller"];

/// The user that a token of a controller's service account would stand for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AccountUser {
    pub name: String,
    /// Empty until the ServiceAccount exists.
    pub uid: String,
    pub groups: Vec<String>,
}

/// Returns a transport that calls the API server in this process as a user.
pub type Connector = Arc<dyn Fn(AccountUser) -> Arc<dyn Transport> + Send + Sync>;

fn user_name(account: &str) -> String {
    format!("system:serviceaccount:{NAMESPACE}:{account}")
}

fn user(account: &str, uid: &str) -> AccountUser {
    let groups = ["system:serviceaccounts", "system:serviceaccounts:kube-system", "system:authenticated"];
    AccountUser { name: user_name(account), uid: uid.into(), groups: groups.map(String::from).into() }
}

/// Transport of one account.
struct LocalAccount {
    /// Replaced when the account gets another uid.
    transport: RwLock<Arc<dyn Transport>>,
    patches_everything: bool,
}

#[async_trait::async_trait]
impl Transport for LocalAccount {
    async fn call(&self, mut request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let is_updated = |target: Target<'_>| !PATCHED_RESOURCES.contains(&target.plural());
        if request.method() == Method::PATCH
            && !self.patches_everything
            && Target::parse(request.uri().path()).is_some_and(is_updated)
        {
            request.extensions_mut().insert(AuthorizeAsUpdate);
        }
        let transport = self.transport.read().clone();
        transport.call(request).await
    }
}

/// The accounts of the selected controllers.
pub(crate) struct LocalAccounts {
    connect: Connector,
    by_name: Mutex<FxHashMap<&'static str, Arc<LocalAccount>>>,
}

impl LocalAccounts {
    pub(crate) fn new(connect: Connector) -> LocalAccounts {
        LocalAccounts { connect, by_name: Mutex::default() }
    }

    /// Returns the client of an account.
    pub(crate) fn client(&self, account: &'static str) -> Client {
        let create = || {
            let transport = RwLock::new((self.connect)(user(account, "")));
            Arc::new(LocalAccount { transport, patches_everything: PATCHING_ACCOUNTS.contains(&account) })
        };
        let transport = self.by_name.lock().entry(account).or_insert_with(create).clone();
        Client::new(transport, &user_name(account)).with_field_manager(super::USER_AGENT)
    }
}

/// Creates the ServiceAccounts, and gives their uids to the transports. No controller waits for it, so a policy that
/// refuses new accounts stops none of them. Its keys are the names of the accounts.
pub(crate) struct AccountKeeper {
    context: Arc<ControllerContext>,
    accounts: LocalAccounts,
    queue: WorkQueue,
}

impl AccountKeeper {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>, accounts: LocalAccounts) -> Arc<AccountKeeper> {
        let queue = WorkQueue::new(Duration::ZERO);
        let this = Arc::new(AccountKeeper { context: context.clone(), accounts, queue });
        this.on_change(&context.namespaces, |this, delta| {
            if delta.old.is_none() && &*delta.latest().metadata.name == NAMESPACE {
                this.accounts.by_name.lock().keys().for_each(|name| this.queue.add((*name).into()));
            }
        });
        this.on_change(&context.service_accounts, |this, delta| {
            let meta = &delta.latest().metadata;
            if &*meta.namespace != NAMESPACE {
                return;
            }
            let Some(account) = this.accounts.by_name.lock().get(&*meta.name).cloned() else { return };
            match &delta.new {
                Some(_) => *account.transport.write() = (this.accounts.connect)(user(&meta.name, &meta.uid)),
                None => this.queue.add(meta.name.clone()),
            }
        });
        this
    }
}

queued!(AccountKeeper, "controller accounts");

impl Controller for AccountKeeper {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if self.context.service_accounts.get(&join(NAMESPACE, key)).is_some() {
            return Ok(None);
        }
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": key}});
        match self.context.api(&Gvr::SERVICE_ACCOUNTS).create(NAMESPACE, &account).await {
            Err(error) if !error.is_already_exists() => Err(error.into()),
            _ => Ok(None),
        }
    }
}
