//! A member: its disks, its clock, and its process, which restarts whenever it has ended.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelson_engine::compression::Compression;
use kelson_raft::{
    Clock, Config, Data, Error, Node,
    sim::{self, Crash, Hardware, Life, Medium},
};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    dice::Dice,
    net::{Socket, url},
    poll::pause,
    world::World,
};

/// A lease clock that follows the simulated time and can jump ahead.
pub struct JumpingClock {
    begun: Instant,
    ahead_ms: AtomicU64,
}

impl Clock for JumpingClock {
    fn now_ms(&self) -> u64 {
        let elapsed = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        elapsed + self.ahead_ms.load(Relaxed)
    }
}

/// Duration of synced writes.
pub struct SyncDelay {
    dice: Dice,
    /// Longest duration in milliseconds.
    pub usual: AtomicU64,
}

impl Hardware for SyncDelay {
    fn below(&self, end: u64) -> u64 {
        self.dice.below(end)
    }

    fn sync_time(&self) -> Duration {
        self.dice.ms(0, self.usual.load(Relaxed))
    }

    /// Some snapshots are large.
    fn flush_time(&self) -> Duration {
        self.dice.ms(0, self.dice.pick(&[20, 200, 3_000]).unwrap_or(20))
    }
}

/// Compresses the clients' longer values.
const COMPRESSION: Compression = Compression::from_bytes(200);

/// Pause before a failed start is repeated.
const AGAIN: Duration = Duration::from_millis(200);

/// How a member's disk was replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The new disk is empty. The member restarts with the flags that created the cluster.
    WipedNew,
    /// The new disk is empty. The member restarts with the flags for joining an existing cluster.
    WipedExisting,
    /// The new disk has a restored snapshot of the cluster. The other members are not restored.
    Restored,
}

/// See the module documentation.
pub struct Member {
    pub id: u64,
    pub medium: Medium,
    pub sync_delay: Arc<SyncDelay>,
    /// Whether its files were damaged, and may not be repaired yet.
    is_damaged: AtomicBool,
    pub was_ever_damaged: AtomicBool,
    clock: Arc<JumpingClock>,
    /// Differs between members, so that they keep different parts of the log.
    snapshot_entries: u64,
    /// IDs of the initial members. Empty for a member that joins later.
    founders: Vec<u64>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    life: Option<Life>,
    node: Option<Node>,
    /// Number of starts.
    lives: u64,
    /// Whether the member is never restarted.
    gone: bool,
    /// How long the member stays down after its next end.
    down: Duration,
    /// How the disk was replaced, if it was.
    loss: Option<Loss>,
}

/// Settings that all members of a run share.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub snapshot_entries: u64,
    pub kept_flushes: usize,
    pub tail_bytes: usize,
    pub batch_commands: usize,
    pub checkpoint_ms: u64,
    pub lease_check_ms: u64,
    /// Longest duration of a synced write in milliseconds, without a fault of the disk.
    pub sync_ms: u64,
    /// Rate at which snapshots are sent, in bytes per second.
    pub state_rate: u64,
    /// Number of clients of each kind.
    pub writers: u64,
    pub lessees: u64,
    /// Bandwidth of a link between two members in bytes per second; 0 for no limit.
    pub bandwidth: u64,
    /// Number of large values to write.
    pub large: u64,
    /// Number of leases that one client keeps alive after the faults.
    pub crowd: u64,
}

impl Settings {
    pub fn draw(dice: &Dice) -> Settings {
        let pick = |from: &[u64]| dice.pick(from).unwrap_or(1);
        let bandwidth = pick(&[0, 0, 0, 0, 1_000_000]);
        let batch_commands = pick(&[1, 3, 1024]) as usize;
        Settings {
            snapshot_entries: pick(&[10, 30, 60, 200, 100_000]),
            kept_flushes: pick(&[1, 1, 2, 16]) as usize,
            tail_bytes: pick(&[0, 0, 500, 8 << 20]) as usize,
            batch_commands,
            checkpoint_ms: pick(&[600, 1_200, 300_000]),
            lease_check_ms: pick(&[10, 50]),
            sync_ms: pick(&[1, 4, 4, 25]),
            // With large values, snapshots are too large for the low rates.
            state_rate: if bandwidth > 0 { 64 << 20 } else { pick(&[10_000, 40_000, 64 << 20]) },
            writers: pick(&[1, 2, 4, 8]),
            lessees: pick(&[1, 3, 8]),
            bandwidth,
            large: if bandwidth > 0 { 3 } else { 0 },
            // With small batches the grants alone take longer than a lease lives.
            crowd: if batch_commands > 3 { pick(&[0, 0, 0, 2_000]) } else { 0 },
        }
    }
}

impl Member {
    pub fn new(id: u64, founders: Vec<u64>, settings: Settings, dice: Dice) -> Member {
        let clock = JumpingClock { begun: Instant::now(), ahead_ms: AtomicU64::new(dice.below(1_000_000)) };
        let snapshot_entries = settings.snapshot_entries * dice.pick(&[1, 1, 4]).unwrap_or(1);
        let compression = [Compression::NEVER, Compression::ALWAYS, COMPRESSION, COMPRESSION];
        let compression = dice.pick(&compression).unwrap_or(COMPRESSION);
        let sync_delay = Arc::new(SyncDelay { dice, usual: AtomicU64::new(settings.sync_ms) });
        let medium = Medium::new(&format!("member{id}"), sync_delay.clone(), compression);
        let (clock, is_damaged) = (Arc::new(clock), AtomicBool::new(false));
        Member {
            id,
            medium,
            sync_delay,
            is_damaged,
            was_ever_damaged: AtomicBool::new(false),
            clock,
            snapshot_entries,
            founders,
            state: Mutex::default(),
        }
    }

    /// Records that its files are damaged.
    pub fn set_damaged(&self) {
        self.is_damaged.store(true, Relaxed);
        self.was_ever_damaged.store(true, Relaxed);
    }

    /// Whether its files were damaged, and it does not run with repaired ones yet.
    pub fn is_damaged(&self) -> bool {
        let is_repaired = |(node, _): (Node, Life)| {
            let has_sound_state = self.medium.state().is_some_and(|state| !state.has_faults());
            has_sound_state && node.integrity().damaged == 0 && sim::has_sound_log(&node)
        };
        if self.is_damaged.load(Relaxed) && self.running().is_some_and(is_repaired) {
            self.is_damaged.store(false, Relaxed);
        }
        self.is_damaged.load(Relaxed)
    }

    /// The node and its life, if the member runs.
    pub fn running(&self) -> Option<(Node, Life)> {
        let state = self.state.lock();
        state.node.clone().zip(state.life.clone()).filter(|(_, life)| !life.is_over())
    }

    /// Whether the member is never restarted.
    pub fn is_gone(&self) -> bool {
        self.state.lock().gone
    }

    /// Whether the member has existed from the start.
    pub fn is_founder(&self) -> bool {
        !self.founders.is_empty()
    }

    /// How the disk was replaced, if it was.
    pub fn loss(&self) -> Option<Loss> {
        self.state.lock().loss
    }

    /// Kills the process and replaces the disk. The member restarts after `down`.
    ///
    /// # Errors
    /// If the snapshot cannot be restored.
    pub fn replace_disk(&self, world: &World, loss: Loss, down: Duration) -> Result<(), Error> {
        let backup = self.running().map(|(node, _)| node.reader().clone());
        self.kill(world, Crash::Power { kept: 0 }, down);
        self.state.lock().loss = Some(loss);
        match (loss, backup) {
            (Loss::Restored, Some(backup)) => self.medium.restore(self.config(world), &backup),
            _ => {
                self.medium.wipe();
                Ok(())
            }
        }
    }

    /// Makes the lease clock jump ahead.
    pub fn jump(&self, ms: u64) {
        self.clock.ahead_ms.fetch_add(ms, Relaxed);
    }

    /// Kills the process. The member restarts after `down`.
    pub fn kill(&self, world: &World, how: Crash, down: Duration) {
        let life = {
            let mut state = self.state.lock();
            state.down = down;
            state.node = None;
            state.life.take()
        };
        let Some(life) = life else { return };
        life.kill();
        world.net.unplug(self.id, matches!(how, Crash::Power { .. }));
        self.medium.crash(how);
    }

    /// Shuts the member down. It restarts after `down`.
    pub fn stop(&self, down: Duration) {
        if let Some((node, _)) = self.running() {
            self.state.lock().down = down;
            tokio::spawn(async move { drop(node.shutdown().await) });
        }
    }

    /// Ends the member for good.
    pub fn retire(&self, world: &World) {
        {
            let mut state = self.state.lock();
            (state.gone, state.loss) = (true, None);
        }
        self.kill(world, Crash::Kill, Duration::ZERO);
    }

    fn config(&self, world: &World) -> Config {
        let founder = |id: &u64| kelson_raft::Member {
            id: *id,
            name: format!("member{id}"),
            peer_urls: vec![url(*id)],
            ..kelson_raft::Member::default()
        };
        let (lives, loss) = {
            let mut state = self.state.lock();
            state.lives += 1;
            (state.lives, state.loss)
        };
        let founders = if loss == Some(Loss::WipedExisting) { &[] } else { &self.founders[..] };
        Config {
            node_id: self.id,
            cluster_id: 77,
            peer_urls: vec![url(self.id)],
            client_urls: vec![format!("http://member{}:2379", self.id)],
            founders: founders.iter().map(founder).collect(),
            joins: founders.is_empty(),
            life: self.id << 32 | lives,
            dial: Some(Arc::new(Socket { net: world.net.clone(), from: self.id })),
            clock: self.clock.clone(),
            heartbeat: Duration::from_millis(60),
            election: Duration::from_millis(600),
            request_timeout: Duration::from_secs(3),
            lease_check: Duration::from_millis(world.settings.lease_check_ms),
            lease_checkpoint: Duration::from_millis(world.settings.checkpoint_ms),
            snapshot_entries: self.snapshot_entries,
            kept_flushes: world.settings.kept_flushes,
            health_interval: Duration::ZERO,
            state_rate: world.settings.state_rate,
            log_tail_bytes: world.settings.tail_bytes,
            max_batch_commands: world.settings.batch_commands,
            ..Config::new(format!("member{}", self.id), Data::Dir(self.medium.path()))
        }
    }

    /// Runs the member, with restarts, until it ends for good.
    pub async fn live(self: Arc<Self>, world: Arc<World>) {
        while !self.is_gone() {
            let life = Life::new((world.observer)(&world, &self));
            let config = self.config(&world);
            self.state.lock().life = Some(life.clone());
            world.net.boot(self.id);
            let opened = tokio::select! {
                biased;
                () = life.over() => None,
                opened = sim::open(&life, config, &self.medium) => Some(opened),
            };
            match opened {
                None => {}
                Some(Err(error)) if self.loss().is_some() => {
                    life.kill();
                    self.refused(&world, &error);
                }
                Some(Err(error)) => {
                    world.note(format!("member {} does not start: {error}", self.id));
                    life.kill();
                    // A repair can need members that are down.
                    if !self.mend_disk() && !self.is_damaged() {
                        world.violate("running", format!("member {} cannot be started: {error}", self.id));
                        self.retire(&world);
                    }
                    pause(AGAIN).await;
                }
                Some(Ok(node)) => self.run(&world, &life, node).await,
            }
            let down = std::mem::take(&mut self.state.lock().down);
            pause(down).await;
            // A kill during the pause has hit nothing, and must not delay a later restart.
            self.state.lock().down = Duration::ZERO;
        }
    }

    async fn run(&self, world: &Arc<World>, life: &Life, node: Node) {
        world.note(format!("member {} runs", self.id));
        self.state.lock().node = Some(node.clone());
        world.net.plug(self.id, node.clone());
        let joining = node.clone();
        // The node reports the reason through `stopped`.
        life.spawn(async move { drop(joining.joined().await) });
        let ended = tokio::select! {
            biased;
            () = life.over() => return,
            ended = node.stopped() => ended,
        };
        world.note(format!("member {} has ended: {ended:?}", self.id));
        let has_disk_failed = self.mend_disk();
        let mut state = self.state.lock();
        (state.node, state.life) = (None, None);
        match &ended {
            Ok(()) | Err(Error::Replaced) => {}
            Err(Error::Removed) if world.is_removing(self.id) => state.gone = true,
            Err(error) if state.loss.is_some() => {
                drop(state);
                life.kill();
                world.net.unplug(self.id, false);
                return self.refused(world, error);
            }
            Err(_) if has_disk_failed => {}
            Err(error) => {
                world.violate("running", format!("member {} has ended by itself: {error}", self.id));
                state.gone = true;
            }
        }
        drop(state);
        life.kill();
        world.net.unplug(self.id, false);
    }

    /// Records that a member with a replaced disk has ended, as it must. Another member has to replace it.
    fn refused(&self, world: &World, error: &Error) {
        world.note(format!("member {} is not taken back: {error}", self.id));
        self.state.lock().gone = true;
    }

    /// Returns whether the disk has refused a write. It then works again, and only synced data is left.
    fn mend_disk(&self) -> bool {
        let has_failed = self.medium.take_failure();
        if has_failed {
            self.medium.mend();
            self.medium.crash(Crash::Power { kept: 0 });
        }
        has_failed
    }
}
