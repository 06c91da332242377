//! Writes during a move, and the check that none is lost.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use super::client::Client;

/// A client that writes new keys, and goes on after errors.
pub struct Writer {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<BTreeMap<String, i64>>,
}

impl Writer {
    pub fn start(client: Client, prefix: &'static str) -> Writer {
        client.put(prefix, "").unwrap();
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let goes_on = || stopped.recv_timeout(Duration::from_millis(5)) == Err(mpsc::RecvTimeoutError::Timeout);
            let keys = (0..).take_while(|number| *number == 0 || goes_on()).map(|number| format!("{prefix}/{number}"));
            keys.filter_map(|key| client.put(&key, "").ok().map(|revision| (key, revision))).collect()
        });
        Writer { stop, thread }
    }

    /// Stops, and checks that `store` has each acknowledged write at its revision.
    pub fn verify(self, store: &Client) {
        drop(self.stop);
        let mut missing = self.thread.join().unwrap();
        assert!(!missing.is_empty());
        for kv in store.keys(0).unwrap().0 {
            let acknowledged = missing.remove(str::from_utf8(&kv.key).unwrap());
            assert!(acknowledged.is_none_or(|revision| revision == kv.mod_revision), "{kv:?}");
        }
        assert_eq!(missing, BTreeMap::new());
    }
}
