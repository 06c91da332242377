//! State that all requests of a portal share.

use std::sync::{Arc, OnceLock};

use crate::api::Api;
use crate::assets::Assets;
use crate::config::Config;
use crate::session::Sessions;
use crate::table::Tables;

/// State of a running portal.
pub struct PortalState {
    pub config: Config,
    pub sessions: Sessions,
    pub assets: Assets,
    /// Tables of all users.
    pub tables: Arc<Tables>,
    /// See [`crate::Portal::with_role_bindings`].
    pub binding_reader: OnceLock<Api>,
}
