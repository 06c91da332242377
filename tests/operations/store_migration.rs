//! The migration from a running etcd: the copy, the cut-over, and its rollback.

use kelson_wire::pb::etcdserverpb::alarm_request::AlarmAction;

use super::driver::{Failpoints, Operation};
use crate::cluster::START;
use crate::poll;
use crate::store::follow::client::Client;
use crate::store::follow::members::Members;
use crate::store::remedies::run_printed;

const CUT_OVER: &[&str] = &["cut-over", "--max-pause=1m"];

/// A running etcd with one key, and new members that have not started.
struct Stores<'a> {
    failpoints: &'a Failpoints,
    etcd: Members,
    ours: Members,
}

impl Stores<'_> {
    fn new(failpoints: &Failpoints, etcd_members: usize, new_members: usize) -> Stores<'_> {
        let etcd = Members::etcd(etcd_members).expect("KELSON_TEST_ETCD").started();
        etcd.client(0).put("key", "value").unwrap();
        let mut ours = Members::following(new_members, &etcd);
        let [(variable, folder)] = failpoints.environment();
        ours.command.splice(..0, ["env".into(), format!("{variable}={}", folder.display())]);
        Stores { failpoints, etcd, ours }
    }

    fn wait_for_fault(&self) {
        poll::until("the fault", START, || self.failpoints.has_fired().then_some(()).ok_or(()));
    }

    /// Starts the coordinator if it has ended, as a supervisor does.
    fn supervise(&mut self) {
        poll::until("the coordinator", START, || {
            if self.ours.group.members[0].program.as_mut().unwrap().exited().is_some() {
                self.ours.begin(0);
            }
            self.ours.status(0)
        });
    }
}

/// Returns the revision of a new write.
fn assert_serves(members: &Members) -> i64 {
    let revision = poll::until("a write", START, || Client::with(&members.url(0), None, 2).put("written", ""));
    assert_eq!(members.client(0).keys(0).unwrap().0[0].value, "value");
    revision
}

/// `kelson migrate --follow` until all members vote. Each run abandons the copy before it.
pub struct FirstCopy<'a>(Stores<'a>);

impl FirstCopy<'_> {
    pub fn new(failpoints: &Failpoints) -> FirstCopy<'_> {
        FirstCopy(Stores::new(failpoints, 1, 2))
    }
}

impl Operation for FirstCopy<'_> {
    fn prepare(&mut self) {
        self.0.ours.abandon();
    }

    fn attempt(&mut self) -> bool {
        (0..2).for_each(|at| _ = self.0.ours.begin(at));
        self.0.wait_for_fault();
        false
    }

    fn assert_intact(&mut self) {
        assert_serves(&self.0.etcd);
    }

    fn repeat(&mut self) {
        self.0.supervise();
    }

    fn assert_done(&mut self) {
        self.0.ours.wait_for_copy(assert_serves(&self.0.ours));
    }
}

/// A new copy for both members, after a compaction that the coordinator has missed.
pub struct NewCopy<'a>(Stores<'a>);

impl NewCopy<'_> {
    pub fn new(failpoints: &Failpoints) -> NewCopy<'_> {
        NewCopy(Stores::new(failpoints, 1, 2))
    }
}

impl Operation for NewCopy<'_> {
    fn prepare(&mut self) {
        self.0.ours.abandon();
        (0..2).for_each(|at| _ = self.0.ours.begin(at));
        self.0.ours.wait_for_copy(2);
        self.0.ours.group.kill(0);
        let source = self.0.etcd.client(0);
        source.put("missed", "").unwrap();
        source.compact(source.put("missed", "").unwrap()).unwrap();
    }

    fn attempt(&mut self) -> bool {
        self.0.ours.begin(0);
        self.0.wait_for_fault();
        false
    }

    fn assert_intact(&mut self) {
        Client::with(&self.0.ours.url(1), None, START).put("relayed", "").unwrap();
    }

    fn repeat(&mut self) {
        self.0.supervise();
    }

    fn assert_done(&mut self) {
        self.0.ours.wait_for_copy(assert_serves(&self.0.ours));
    }
}

/// `kelson migrate cut-over`. Each run uses up its etcd.
pub struct CutOver<'a> {
    stores: Stores<'a>,
    failure: Option<String>,
}

impl CutOver<'_> {
    pub fn new(failpoints: &Failpoints) -> CutOver<'_> {
        let stores = Stores { failpoints, etcd: Members::kelson(0), ours: Members::kelson(0) };
        CutOver { stores, failure: None }
    }
}

impl Operation for CutOver<'_> {
    fn prepare(&mut self) {
        self.stores = Stores::new(self.stores.failpoints, 2, 1);
        self.stores.ours.begin(0);
        self.stores.ours.wait_for_copy(2);
    }

    fn attempt(&mut self) -> bool {
        self.failure = self.stores.ours.migrate(0, CUT_OVER).err();
        // The journal is removed after the report, so a crash can follow a success.
        self.stores.wait_for_fault();
        self.failure.is_none() && self.stores.ours.status(0).is_ok()
    }

    fn assert_intact(&mut self) {
        self.stores.supervise();
        assert_serves(&self.stores.ours);
        if let Some(failure) = self.failure.as_ref().filter(|failure| failure.contains("has ended")) {
            poll::until("the printed command", START, || run_printed(failure, "kelson migrate status", &[]));
        }
    }

    fn repeat(&mut self) {
        let ours = &self.stores.ours;
        if ours.status(0).unwrap()["phase"] != "serving" {
            ours.wait_for_copy(2);
            ours.migrate(0, CUT_OVER).unwrap();
        }
    }

    fn assert_done(&mut self) {
        let revision = assert_serves(&self.stores.ours);
        let status = self.stores.ours.migrate(0, &["status"]).unwrap();
        assert!(status["phase"] == "serving" && status["revision"].as_i64() >= Some(revision), "{status}");

        let etcdctl = crate::cluster::peer("KELSON_TEST_ETCDCTL", "a write to the old store").unwrap();
        let put = ["--command-timeout=500ms", "--endpoints", &self.stores.etcd.endpoints(), "put", "late", ""];
        assert!(!std::process::Command::new(etcdctl).args(put).output().unwrap().status.success());
    }
}

/// The coordinator starts after a crash in the pause, and removes its fence.
pub struct Rollback<'a>(Stores<'a>);

impl Rollback<'_> {
    pub fn new(failpoints: &Failpoints) -> Rollback<'_> {
        let mut stores = Stores::new(failpoints, 1, 1);
        stores.ours.begin(0);
        stores.ours.wait_for_copy(2);
        Rollback(stores)
    }
}

impl Operation for Rollback<'_> {
    fn prepare(&mut self) {
        self.0.ours.group.kill(0);
        let journal = std::fs::read(self.0.ours.data(0).join("migration/journal.json")).unwrap();
        let owner = serde_json::from_slice::<serde_json::Value>(&journal).unwrap()["owner"].as_u64().unwrap();
        self.0.etcd.client(0).set_alarm(owner << 32, AlarmAction::Activate);
    }

    fn attempt(&mut self) -> bool {
        self.0.ours.begin(0);
        self.0.wait_for_fault();
        false
    }

    fn assert_intact(&mut self) {
        assert_eq!(self.0.etcd.client(0).keys(0).unwrap().0[0].value, "value");
    }

    fn repeat(&mut self) {
        self.0.supervise();
    }

    fn assert_done(&mut self) {
        self.0.ours.wait_for_copy(assert_serves(&self.0.etcd));
    }
}
