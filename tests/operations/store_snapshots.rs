//! A snapshot replaces a file, and becomes a data directory.

use std::process::Command;

use super::driver::{Failpoints, Operation};
use crate::cluster::{KELSON, START};
use crate::store::follow::members::{Members, kelson};
use crate::store::runbooks::{assert_serve, restore_member_folder, shell, with_snapshot};

/// `kelson snapshot save` over an earlier snapshot.
pub struct Save<'a> {
    failpoints: &'a Failpoints,
    store: Members,
    file: String,
    revision: i64,
}

impl Save<'_> {
    pub fn new(failpoints: &Failpoints) -> Save<'_> {
        let store = Members::kelson(1).started();
        let file = store.group.path("saved.db").display().to_string();
        let mut save = Save { failpoints, store, file, revision: 0 };
        save.prepare();
        save.repeat();
        save
    }

    fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(KELSON);
        command.args(["snapshot", subcommand, &self.file]).envs(self.failpoints.environment());
        command
    }

    fn saved_revision(&self) -> i64 {
        let status = kelson(&["snapshot", "status", &self.file, "--output=json"]).unwrap();
        serde_json::from_str::<serde_json::Value>(&status).unwrap()["revision"].as_i64().unwrap()
    }
}

impl Operation for Save<'_> {
    fn prepare(&mut self) {
        self.revision = self.store.client(0).put("key", "value").unwrap();
    }

    fn attempt(&mut self) -> bool {
        self.command("save").args(["--endpoints", &self.store.url(0)]).status().unwrap().success()
    }

    fn assert_intact(&mut self) {
        assert_eq!(self.store.client(0).revision(), self.revision);
        assert_eq!(self.saved_revision(), self.revision - 1);
    }

    fn repeat(&mut self) {
        assert!(self.attempt());
    }

    fn assert_done(&mut self) {
        assert_eq!(self.saved_revision(), self.revision);
    }
}

/// `kelson snapshot restore`. The imports from etcd and from its directory have the same steps.
pub struct Import<'a> {
    saved: Save<'a>,
    restored: Members,
}

impl Import<'_> {
    pub fn new(failpoints: &Failpoints) -> Import<'_> {
        Import { saved: Save::new(failpoints), restored: Members::kelson(1) }
    }
}

impl Operation for Import<'_> {
    fn prepare(&mut self) {
        self.restored.abandon();
    }

    fn attempt(&mut self) -> bool {
        self.saved.command("restore").args(self.restored.identity(0)).status().unwrap().success()
    }

    fn assert_intact(&mut self) {
        self.saved.assert_done();
        if self.restored.data(0).exists() {
            let program = self.restored.begin(0);
            assert!(!program.ended(START).success() && program.output().contains("run it again"));
        }
    }

    fn repeat(&mut self) {
        assert!(self.attempt());
    }

    fn assert_done(&mut self) {
        self.restored.begin(0);
        assert_eq!(self.restored.client(0).content(), self.saved.store.client(0).content());
    }
}

/// A start after the `member` folder was replaced with one that etcdutl has restored.
pub struct Takeover(Members);

impl Takeover {
    pub fn new(failpoints: &Failpoints) -> Takeover {
        let [(variable, folder)] = failpoints.environment();
        let mut store = Members::kelson(1);
        store.command.splice(..0, ["env".into(), format!("{variable}={}", folder.display())]);
        Takeover(with_snapshot(store))
    }
}

impl Operation for Takeover {
    fn prepare(&mut self) {
        restore_member_folder(&self.0, 0).expect("etcdutl");
    }

    fn attempt(&mut self) -> bool {
        self.0.begin(0).ended(START).success()
    }

    fn assert_intact(&mut self) {
        assert_serve(&mut self.0, "saved");
    }

    fn repeat(&mut self) {
        assert_serve(&mut self.0, "saved");
    }

    fn assert_done(&mut self) {
        shell(&self.0, 0, "rm -r member && mv member.bak member");
        assert_serve(&mut self.0, "later");
    }
}
