//! The requests that management locks apply to.

use http::Method;

use super::request::Request;
use crate::error::ArmResult;
use crate::region::Region;

/// Refuses a request that a lock forbids. `path`: its segments in lower case. `ReadOnly` includes actions, such as
/// listing credentials.
pub(super) fn check(region: &Region, request: &Request, path: &[&str]) -> ArmResult<()> {
    let is_for_lock = matches!(path, [.., "providers", "microsoft.authorization", "locks", _]);
    if matches!(request.method, Method::GET | Method::HEAD) || is_for_lock {
        return Ok(());
    }
    region.check_locks(&request.path(), request.method == Method::DELETE)
}
