//! Some objects configure the server. The response to their write waits until the change is in effect.

use crate::request::ApiRequest;
use crate::{admission, kinds};

/// Waits until a write has changed what it configures: served resources, admission, or what users may do.
pub(crate) async fn wait_applied(request: &ApiRequest<'_>, revision: i64) {
    if let Some(wait) = kinds::hooks(request.resource()).wait_applied {
        wait(request, revision).await;
    }
    admission::wait_applied(request, revision).await;
}
