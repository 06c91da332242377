//! The way back to etcd, under writes.

use kelson_wire::pb::etcdserverpb::LeaseGrantRequest;

use super::driver::{Failpoints, Operation};
use crate::cluster::START;
use crate::poll;
use crate::store::follow::client::Client;
use crate::store::follow::members::Members;
use crate::store::follow::writer::Writer;

const MEMBERS: usize = 3;

/// `kelson migrate prepare-back`, the restore and `kelson migrate back`. Only the member that runs them fails.
pub struct WayBack<'a> {
    failpoints: &'a Failpoints,
    etcd: Members,
    ours: Members,
    writer: Option<Writer>,
}

impl WayBack<'_> {
    pub fn new(failpoints: &Failpoints) -> WayBack<'_> {
        WayBack { failpoints, etcd: Members::kelson(0), ours: Members::kelson(0), writer: None }
    }

    fn go_back(&mut self) -> Result<(), String> {
        self.etcd.abandon();
        let snapshot = self.ours.prepare_back(0)?;
        let client = self.ours.client(1);
        poll::until("a lease", START, || client.send("Lease/LeaseGrant", LeaseGrantRequest { id: 0, ttl: 600 }));
        self.etcd.restore(&snapshot).expect("KELSON_TEST_ETCDUTL");
        self.ours.migrate(0, &["back", "--max-pause=5s", "--timeout=10s"]).map(drop)
    }

    fn write_through(&self, at: usize) -> i64 {
        let client = Client::with(&self.ours.url(at), None, 2);
        poll::until("a write", START, || client.put("written", ""))
    }
}

impl Operation for WayBack<'_> {
    fn prepare(&mut self) {
        self.etcd = Members::etcd(1).expect("KELSON_TEST_ETCD");
        self.ours = Members::returning(MEMBERS, &self.etcd);
        (1..MEMBERS).for_each(|at| _ = self.ours.begin(at));
        let [(variable, folder)] = self.failpoints.environment();
        self.ours.command.splice(..0, ["env".into(), format!("{variable}={}", folder.display())]);
        self.ours.begin(0);
        (0..MEMBERS).for_each(|at| self.ours.group.ready(at));
        self.writer = Some(Writer::start(self.ours.client(1), "load"));
    }

    fn attempt(&mut self) -> bool {
        let has_succeeded = self.go_back().is_ok();
        // The member begins to relay after its report.
        poll::until("the fault", START, || self.failpoints.has_fired().then_some(()).ok_or(()));
        has_succeeded && self.ours.status(0).is_ok()
    }

    fn assert_intact(&mut self) {
        // The other members serve or relay before the failed one is back.
        self.write_through(2);
        poll::until("the member", START, || {
            if self.ours.group.members[0].program.as_mut().unwrap().exited().is_some() {
                self.ours.begin(0);
            }
            self.ours.status(0)
        });
        self.write_through(0);
    }

    fn repeat(&mut self) {
        if self.ours.status(2).unwrap()["phase"] != "relaying" {
            self.go_back().unwrap();
        }
    }

    fn assert_done(&mut self) {
        for at in 0..MEMBERS {
            let revision = self.write_through(at);
            assert!(self.etcd.client(0).revision() >= revision);
            assert_eq!(self.ours.status(at).unwrap()["phase"], "relaying");
        }
        self.writer.take().unwrap().verify(&self.etcd.client(0));
    }
}
