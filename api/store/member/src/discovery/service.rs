//! The members of a new cluster from a discovery service. It is another etcd, which holds the cluster's size under a
//! token. Each member registers itself there and waits for the others.

use std::time::Duration;

use kelson_wire::store::{ListOptions, Object, Store, StoreError};
use serde_json::Value as Json;

use crate::log;

const PREFIX: &str = "/_etcd/registry";
/// Time between two looks for the members that are missing.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest pause after a failure, each of which doubles it.
const MAX_PAUSE: Duration = Duration::from_secs(256);

/// Registers a member with its `NAME=URL,…`, waits until there are as many as the cluster shall have, and returns the
/// `initial-cluster` that they make.
///
/// # Errors
/// etcd's text where the token has no size, or the cluster is full. While the service cannot be reached this waits.
pub async fn join(store: &dyn Store, token: &str, member: u64, own: &str) -> Result<String, String> {
    let size = patiently("cluster size", || size(store, token)).await?;
    let key = format!("{PREFIX}/{token}/members/{member:x}");
    let mut shown = 0;
    let mut is_registered = false;
    loop {
        let members = patiently("cluster status check", || members(store, token)).await?;
        let place = members.iter().position(|member| member.key == key.as_bytes());
        // The members that registered first form the cluster.
        if place.map_or(members.len() >= size, |place| place >= size) {
            return Err("discovery: cluster is full".into());
        }
        if place.is_none() && !is_registered {
            let put = || async { store.put(key.clone().into(), own.to_owned().into(), 0, 0).await.map(Ok) };
            patiently("register member itself", put).await?;
            is_registered = true;
            continue;
        }
        if members.len() >= size {
            let texts = members[..size].iter().map(|member| String::from_utf8_lossy(&member.value).trim().to_owned());
            return Ok(texts.collect::<Vec<_>>().join(","));
        }
        if members.len() != shown {
            shown = members.len();
            let fields = [("clusterSize", Json::from(size)), ("found-peers", shown.into())];
            log::info("waiting for peers from discovery service", &fields);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Repeats a call until the service has answered.
async fn patiently<T, F>(what: &str, mut call: impl FnMut() -> F) -> Result<T, String>
where
    F: Future<Output = Result<Result<T, String>, StoreError>>,
{
    let mut pause = PAUSE;
    loop {
        match call().await {
            Ok(answer) => return answer,
            Err(error) => {
                let fields = [("reason", Json::from(what)), ("error", error.to_string().into())];
                log::warn("retry connecting to discovery service", &fields);
            }
        }
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(MAX_PAUSE);
    }
}

async fn size(store: &dyn Store, token: &str) -> Result<Result<usize, String>, StoreError> {
    let found = store.get(format!("{PREFIX}/{token}/_config/size").into()).await?;
    let Some(object) = found.object else { return Ok(Err("discovery: size key not found".into())) };
    let size = str::from_utf8(&object.value).ok().and_then(|text| text.parse().ok()).filter(|size| *size > 0);
    Ok(size.ok_or_else(|| "discovery: size key is bad".into()))
}

/// Those that have registered, in the order in which they did.
async fn members(store: &dyn Store, token: &str) -> Result<Result<Vec<Object>, String>, StoreError> {
    let listed = store.list(format!("{PREFIX}/{token}/members/").into(), ListOptions::default()).await?;
    let mut members = listed.objects;
    members.retain(|member| member.value.contains(&b'='));
    members.sort_by_key(|member| member.create_revision);
    Ok(Ok(members))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_wire::model::ModelStore;

    #[tokio::test]
    async fn members_find_each_other_and_others_are_turned_away() {
        let store = ModelStore::default();
        let join = |member, own| join(&store, "t", member, own);
        assert_eq!(join(1, "a=http://1:1").await.unwrap_err(), "discovery: size key not found");
        store.put(format!("{PREFIX}/t/_config/size").into(), "2".into(), 0, 0).await.unwrap();
        store.put(format!("{PREFIX}/negative/_config/size").into(), "-1".into(), 0, 0).await.unwrap();
        assert_eq!(size(&store, "negative").await.unwrap(), Err("discovery: size key is bad".into()));
        let (first, second) = tokio::join!(join(1, "a=http://1:1"), join(2, "b=http://1:2"));
        assert_eq!(first.unwrap(), "a=http://1:1,b=http://1:2");
        assert_eq!(second.unwrap(), "a=http://1:1,b=http://1:2");
        assert_eq!(join(3, "c=http://1:3").await.unwrap_err(), "discovery: cluster is full");
        // After a restart it finds its own place.
        assert!(join(2, "b=http://1:2").await.is_ok());
    }
}
