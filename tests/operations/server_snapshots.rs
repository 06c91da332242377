//! The import and the export of a snapshot of etcd. The last steps of an import are those of a restore.

use std::fs;
use std::path::PathBuf;

use super::driver::{Failpoints, Operation};
use crate::servers::data::etcd_snapshots::write_snapshot;
use crate::servers::data::{found, has_note, serves_later_data};
use crate::servers::machine::Machine;

pub struct Import {
    machine: Machine,
    snapshot: String,
}

impl Import {
    pub fn new(failpoints: &Failpoints) -> Import {
        let machine = Machine::new("first").with_environment(failpoints.environment());
        Import { snapshot: write_snapshot(&machine, &[]), machine }
    }
}

impl Operation for Import {
    fn prepare(&mut self) {
        let _ = fs::remove_dir_all(self.machine.data());
    }

    fn attempt(&mut self) -> bool {
        self.machine.admin(&["import-snapshot", &self.snapshot]).is_ok()
    }

    fn assert_intact(&mut self) {
        assert!(!self.machine.data().join("member.json").exists());
    }

    fn repeat(&mut self) {
        self.machine.admin(&["import-snapshot", &self.snapshot]).expect("an import");
    }

    fn assert_done(&mut self) {
        assert!(!serves_later_data(&mut self.machine));
    }
}

pub struct Export {
    machine: Machine,
    folder: PathBuf,
}

impl Export {
    pub fn new(failpoints: &Failpoints) -> Export {
        let mut machine = Machine::new("first").with_environment(failpoints.environment());
        found(&mut machine);
        Export { folder: machine.data().with_file_name("exported"), machine }
    }

    fn run(&self) -> Result<String, String> {
        self.machine.admin(&["export-snapshot", &self.folder.to_string_lossy()])
    }
}

impl Operation for Export {
    fn prepare(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }

    fn attempt(&mut self) -> bool {
        self.run().is_ok()
    }

    fn assert_intact(&mut self) {
        assert!(!self.folder.exists() && has_note(&self.machine, "later"));
        self.machine.admin(&["verify-backup"]).expect("a usable backup");
    }

    fn repeat(&mut self) {
        self.run().expect("an export");
    }

    fn assert_done(&mut self) {
        assert!(kelson_snapshot::status::read(&self.folder.join("snapshot.db")).expect("a snapshot").total_keys > 0);
    }
}
