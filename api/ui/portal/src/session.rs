//! Sessions of signed-in users, and one-time sign-in links.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use parking_lot::Mutex;

use crate::account::ClusterAccount;
use crate::region::RegionAccount;

/// A session that was not used for this long ends.
const IDLE: Duration = Duration::from_secs(12 * 3600);
/// Sessions at a time. The one that was not used for longest makes room.
const MAX_SESSIONS: usize = 1000;
/// Unused links at a time. The oldest makes room.
const MAX_LINKS: usize = 100;

/// A signed-in user.
#[derive(Clone)]
pub enum User {
    Cluster(Arc<ClusterAccount>),
    Region(Arc<RegionAccount>),
}

impl User {
    fn sweep(&self) {
        match self {
            User::Cluster(account) => account.sweep(),
            User::Region(account) => account.sweep(),
        }
    }
}

/// An unguessable text: 256 random bits.
fn secret() -> String {
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}

/// All sessions, and the one-time links that have not been used.
#[derive(Default)]
pub struct Sessions {
    sessions: Mutex<HashMap<String, (User, Instant)>>,
    links: Mutex<VecDeque<(String, User)>>,
}

impl Sessions {
    /// Creates a code that opens one session for `user`.
    pub fn link(&self, user: User) -> String {
        let code = secret();
        let mut links = self.links.lock();
        if links.len() >= MAX_LINKS {
            links.pop_front();
        }
        links.push_back((code.clone(), user));
        code
    }

    /// Uses up a code.
    pub fn redeem(&self, code: &str) -> Option<User> {
        let mut links = self.links.lock();
        // Hashes are compared, so that the time of a comparison does not depend on the known part of a code.
        let at = HashMap::<_, _>::from_iter(links.iter().map(|(known, _)| known.as_str()).zip(0..)).remove(code)?;
        links.remove(at).map(|(_, user)| user)
    }

    /// Begins a session and returns its cookie.
    pub fn begin(&self, user: User) -> String {
        let mut sessions = self.sessions.lock();
        if sessions.len() >= MAX_SESSIONS {
            let oldest = sessions.iter().min_by_key(|(_, (_, used))| *used).map(|(cookie, _)| cookie.clone());
            oldest.and_then(|cookie| sessions.remove(&cookie));
        }
        let cookie = secret();
        sessions.insert(cookie.clone(), (user, Instant::now()));
        cookie
    }

    /// The user of a session.
    pub fn find(&self, cookie: &str) -> Option<User> {
        let mut sessions = self.sessions.lock();
        let (user, used) = sessions.get_mut(cookie)?;
        *used = Instant::now();
        Some(user.clone())
    }

    pub fn end(&self, cookie: &str) {
        self.sessions.lock().remove(cookie);
    }

    /// Ends idle sessions and drops tables that are not looked at.
    pub fn sweep(&self) {
        let mut sessions = self.sessions.lock();
        sessions.retain(|_, (_, used)| used.elapsed() < IDLE);
        sessions.values().for_each(|(user, _)| user.sweep());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::ClusterAddress;
    use kelson_wire::kube::Transport;

    #[test]
    fn a_link_works_once() {
        struct Nowhere;
        #[async_trait::async_trait]
        impl Transport for Nowhere {
            async fn call(
                &self,
                _: http::Request<bytes::Bytes>,
            ) -> Result<http::Response<kelson_wire::kube::Body>, kelson_wire::kube::BoxError> {
                Err("nowhere".into())
            }
        }
        let sessions = Sessions::default();
        let code = sessions.link(User::Cluster(ClusterAccount::new(
            "admin",
            Arc::new(Nowhere),
            None,
            ClusterAddress::default(),
            Arc::default(),
        )));
        let cookie = sessions.begin(sessions.redeem(&code).unwrap());
        assert!(sessions.redeem(&code).is_none());
        assert!(matches!(sessions.find(&cookie), Some(User::Cluster(account)) if account.name == "admin"));
        sessions.end(&cookie);
        assert!(sessions.find(&cookie).is_none());
    }
}
