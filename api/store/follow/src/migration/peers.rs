//! The documents that the new members read from each other, on their peer ports.

use std::io;
use std::time::Duration;

use hyper::StatusCode;
use kelson_raft::{Dial, Member};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::connection;
use crate::error::{Error, Result};

/// Whether the copy advances.
pub(super) const HEALTH: &str = "/migration/health";
/// The settings that clients depend on.
pub(super) const SETTINGS: &str = "/migration/settings";
/// The connections of etcd on the member's machine.
pub(super) const CLIENTS: &str = "/migration/clients";
/// The etcd that the member would relay to after the way back.
pub(super) const TARGET: &str = "/migration/target";
/// What the member does with its clients.
pub(super) const ACTIVITY: &str = "/migration/activity";

const TIMEOUT: Duration = Duration::from_secs(20);

/// `None` if the member is of a release without the document.
pub(super) async fn read<T: DeserializeOwned>(dial: &dyn Dial, member: &Member, path: &str) -> Result<Option<T>> {
    let url = member.peer_urls.first().map_or("", String::as_str);
    let document = async {
        let response = connection::get(dial.dial(url).await?, url, path).await?;
        match response.status() {
            StatusCode::NOT_FOUND => io::Result::Ok(None),
            _ => Ok(Some(serde_json::from_slice(response.body())?)),
        }
    };
    let document = timeout(TIMEOUT, document).await.unwrap_or_else(|late| Err(late.into()));
    document
        .map_err(|cause| Error::Io { what: format!("the member {} must run and answer at {url}", member.name), cause })
}
