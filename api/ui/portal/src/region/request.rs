//! One request of a user of the region.

use std::ops::Deref;
use std::sync::Arc;

use super::account::RegionAccount;
use crate::request::Call;

/// A request for a page of the region.
pub struct RegionRequest {
    pub call: Call,
    pub account: Arc<RegionAccount>,
}

impl Deref for RegionRequest {
    type Target = Call;

    fn deref(&self) -> &Call {
        &self.call
    }
}
