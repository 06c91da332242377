//! A simulated disk for the log. Writes take simulated time, and a power cut loses unsynced data.

use std::{io, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::{
    codec,
    log::{
        disk::{Disk, LogChange, Meta},
        memory::{Content, MemoryDisk},
    },
};

/// Returns the duration of the next synced write. `None` if it fails, with all later ones.
pub(super) type SyncDelay = Arc<dyn Fn() -> Option<Duration> + Send + Sync>;

/// See the module documentation.
pub(super) struct SimDisk {
    live: MemoryDisk,
    durable: Mutex<Durable>,
    pace: SyncDelay,
}

#[derive(Default)]
struct Durable {
    content: Content,
    /// Changes since the last sync, including the current write.
    unsynced: Vec<LogChange>,
    broken: bool,
    /// Whether the log's writer task runs and waits for the duration of its writes. Earlier writes take no time.
    awaited: bool,
}

impl SimDisk {
    pub(super) fn new(content: Content, pace: SyncDelay) -> SimDisk {
        let durable = Mutex::new(Durable { content: content.clone(), ..Durable::default() });
        SimDisk { live: MemoryDisk::with_content(content), durable, pace }
    }

    /// Content after a power cut, with the first `kept` thousandths of the unsynced changes. The parts of a purge stay
    /// together: an index without its effect would be detected as corruption.
    pub(super) fn cut(&self, kept: usize) -> Content {
        let durable = self.durable.lock();
        let mut content = durable.content.clone();
        let mut end = (durable.unsynced.len() * kept).div_ceil(1000);
        if end > 0 && matches!(durable.unsynced[end - 1], LogChange::Purge { .. }) {
            end += 1;
        }
        durable.unsynced.iter().take(end).for_each(|change| content.apply(change));
        content
    }

    /// The same disk for the next process. The end of a process loses no written data.
    pub(super) fn left(&self) -> SimDisk {
        let durable = self.durable.lock();
        let content = durable.content.clone();
        let unsynced = durable.unsynced.clone();
        let durable = Mutex::new(Durable { content, unsynced, ..Durable::default() });
        SimDisk { live: MemoryDisk::with_content(self.live.content()), durable, pace: self.pace.clone() }
    }

    /// Whether a power cut would lose data.
    pub(super) fn is_unsynced(&self) -> bool {
        !self.durable.lock().unsynced.is_empty()
    }

    pub(super) fn with_durable<T>(&self, look: impl FnOnce(&Content) -> T) -> T {
        look(&self.durable.lock().content)
    }

    fn failed() -> io::Error {
        io::Error::other("the simulated disk is broken")
    }
}

impl Disk for SimDisk {
    fn write(&self, changes: &[LogChange], sync: bool) -> io::Result<()> {
        for change in changes {
            if let LogChange::Put { record, .. } = change
                && let Ok(entry) = codec::decode_entry(&record.to_bytes())
            {
                let id = entry.log_id;
                super::observer::appended(id.index, id.leader_id.term, id.leader_id.node_id);
            }
        }
        let mut durable = self.durable.lock();
        if durable.broken {
            return Err(SimDisk::failed());
        }
        durable.unsynced.extend_from_slice(changes);
        let at_once = sync && !durable.awaited;
        drop(durable);
        if at_once {
            self.sync();
        }
        self.live.write(changes, sync)
    }

    fn settle(&self, sync: bool) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.durable.lock().awaited = true;
            if !sync {
                return Ok(());
            }
            let Some(pause) = (self.pace)() else {
                self.durable.lock().broken = true;
                return Err(SimDisk::failed());
            };
            tokio::time::sleep(pause).await;
            self.sync();
            Ok(())
        })
    }

    fn meta(&self, name: Meta) -> io::Result<Option<Bytes>> {
        self.live.meta(name)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.live.bounds()
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.live.read(range, max_bytes)
    }

    fn size(&self) -> u64 {
        self.live.size()
    }

    fn place(&self) -> String {
        "the simulated log".to_owned()
    }
}

impl SimDisk {
    /// Records that the writing process has ended.
    pub(super) fn leave(&self) {
        self.durable.lock().awaited = false;
    }

    /// Makes all written data durable.
    pub(super) fn sync(&self) {
        let mut durable = self.durable.lock();
        let Durable { content, unsynced, .. } = &mut *durable;
        unsynced.drain(..).for_each(|change| content.apply(&change));
    }
}
