//! A server starts and stops its controllers with each term as the leader.

use super::*;

#[tokio::test]
async fn stopped_controllers_free_their_caches() {
    let store = Arc::new(ModelStore::new());
    let gateway = Gateway::start(store, kelson_kube::Config::without_controllers()).await.unwrap();
    let connect = || gateway.transport(User::new("admin", &["system:masters", "system:authenticated"]));
    // Each context with the caches also has a client with this transport.
    let transport = connect();
    let held = Arc::downgrade(&transport);
    let shutdown = CancellationToken::new();
    let running = tokio::spawn(crate::run(Client::new(transport, "test"), Config::default(), shutdown.clone()));

    let client = Client::new(connect(), "test");
    poll::until("an account", async || client.get::<Value>(&Gvr::SERVICE_ACCOUNTS, "default", "default").await).await;
    shutdown.cancel();
    running.await.unwrap().unwrap();
    poll::until("no holder", async || if held.strong_count() == 0 { Ok(()) } else { Err(held.strong_count()) }).await;
}
