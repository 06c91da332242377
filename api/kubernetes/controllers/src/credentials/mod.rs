//! The identities of the controllers under Kubernetes' default roles.

mod in_process;
mod least_privilege;
mod recent_objects;
mod service_account;

use std::sync::Arc;

use kelson_wire::kube::{Client, Transport};

pub(crate) use in_process::{AccountKeeper, LocalAccounts};
pub use in_process::{AccountUser, Connector};
use least_privilege::LeastPrivilege;
pub(crate) use recent_objects::RecentObjects;
use service_account::AccountTransport;

/// The API server takes the name of the field manager from it.
const USER_AGENT: &str = "kube-controller-manager";

/// How the controllers reach the API server.
#[derive(Clone)]
pub struct Credentials {
    /// Transport with the identity of the manager, which may list and watch everything.
    pub manager: Arc<dyn Transport>,
    /// Transport without an identity. With it, each controller acts as its own service account, whose tokens the
    /// manager requests. Without it, all act as the manager.
    pub anonymous: Option<Arc<dyn Transport>>,
}

impl Credentials {
    /// Returns the client of a service account in `kube-system`, or of the manager for an empty name. All clients
    /// share `recent`.
    pub(crate) fn client(&self, account: &'static str, recent: &Arc<RecentObjects>) -> Client {
        let own = match self.anonymous.clone().filter(|_| !account.is_empty()) {
            Some(anonymous) => {
                let manager = Client::new(self.manager.clone(), USER_AGENT);
                Arc::new(AccountTransport::new(manager, anonymous, account)) as Arc<dyn Transport>
            }
            None => self.manager.clone(),
        };
        Client::new(Arc::new(LeastPrivilege::new(own, self.manager.clone(), recent.clone())), USER_AGENT)
    }
}
