//! What the command asks of a machine, what it gets back, and what stays recorded there.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Which store has the cluster's data. If the records of the machines differ, the latest phase counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// etcd has it.
    Copying,
    /// Only the stores know.
    CuttingOver,
    /// Kelson has it.
    Adopted,
    /// Only the stores know.
    GoingBack,
    /// etcd has it, and Kelson's members are of no further use.
    Returned,
}

/// The file `record.json` of each machine.
#[derive(Clone, Serialize, Deserialize)]
pub struct Record {
    pub phase: Phase,
    /// Unix time. It names the folder that keeps etcd's old data.
    pub started: u64,
    /// The address of each machine, by the name of its member.
    pub hosts: BTreeMap<String, String>,
}

/// A member of etcd, as its manifest describes it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub client_url: String,
    pub peer_url: String,
}

#[derive(Serialize, Deserialize)]
pub struct Facts {
    pub member: Member,
    /// The minor version of Kubernetes in the image of the API server.
    pub minor: u32,
    pub record: Option<Record>,
    /// Whether Kelson's store has a data directory here.
    pub has_data: bool,
    /// Where the snapshot for the way back belongs.
    pub snapshot: PathBuf,
}

/// A line of the report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Finding {
    Blocker(String),
    /// A blocker, unless the user accepts it.
    Risk(Risk, String),
    Warning(String),
    /// What was checked, and what was not.
    Note(String),
}

/// A value of `--accept`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Risk {
    /// Kelson's controllers would delete or restart something.
    Disruption,
    /// Another tool manages the machines of the control plane.
    Managed,
    /// The rehearsal could not run to its end.
    Unrehearsed,
}

impl Risk {
    pub fn name(self) -> &'static str {
        match self {
            Risk::Disruption => "disruption",
            Risk::Managed => "managed",
            Risk::Unrehearsed => "unrehearsed",
        }
    }
}

impl std::str::FromStr for Risk {
    type Err = String;

    fn from_str(name: &str) -> Result<Risk, String> {
        let all = [Risk::Disruption, Risk::Managed, Risk::Unrehearsed];
        let found = all.into_iter().find(|risk| risk.name() == name);
        found.ok_or_else(|| format!("expected one of {}", all.map(Risk::name).join(", ")))
    }
}

impl Finding {
    pub fn blocks(&self, accepted: &[Risk]) -> bool {
        match self {
            Finding::Blocker(_) => true,
            Finding::Risk(risk, _) => !accepted.contains(risk),
            Finding::Warning(_) | Finding::Note(_) => false,
        }
    }

    pub fn line(&self, machines: &str, accepted: &[Risk]) -> String {
        match self {
            Finding::Blocker(text) => format!("blocker: {machines}: {text}"),
            Finding::Risk(risk, text) if self.blocks(accepted) => {
                format!("blocker: {machines}: {text} (to continue, add --accept {})", risk.name())
            }
            Finding::Risk(_, text) | Finding::Warning(text) => format!("warning: {machines}: {text}"),
            Finding::Note(text) => format!("note: {text}"),
        }
    }
}

/// Names for the text of a finding.
pub fn enumerate(names: &[String]) -> String {
    const MAX_NAMES: usize = 100;
    match names.split_at_checked(MAX_NAMES) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// The copy of the running program on a machine.
#[derive(Clone, Serialize, Deserialize)]
pub struct Program {
    /// It has the program, its libraries, and links with the names of the programs that it replaces.
    pub folder: String,
    /// The path at which the program expects its dynamic loader.
    pub loader: String,
}

/// What the four static pods of a machine run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Layout {
    /// Kubernetes' programs use etcd.
    Original,
    /// Kelson's programs use the member beside etcd.
    Relayed,
    /// Kelson runs in all four pods.
    Adopted,
    /// Kubernetes' programs use the member beside etcd, which is stopped.
    Leaving,
}

/// Each operation can be repeated, also after it was interrupted.
#[derive(Clone, Serialize, Deserialize)]
pub enum Operation {
    /// Returns [`Facts`], or why this is no machine of a stacked control plane.
    Inspect,
    /// Returns the value for [`Record::hosts`].
    ListMembers,
    /// Returns findings about the flags and files.
    CheckPrograms,
    /// Returns findings about the health, the ports and the disk.
    CheckMachine,
    /// Returns findings about the served resources, the stored objects, and what the controllers would do.
    CheckCluster,
    /// Fails unless the three programs and the member that they use are ready now.
    CheckReady,
    /// Fails unless the member that the API server uses is ready now.
    CheckStore,
    /// Fails unless the image of etcd can restore a snapshot.
    CheckImage,
    Record(Record),
    /// Starts a member that copies etcd.
    Follow,
    AwaitCopy,
    Switch(Layout),
    /// Returns a line for the user.
    CutOver {
        max_pause: Duration,
        ignores_clients: bool,
    },
    /// Returns the phase that follows from the stores, for a recorded one in which only they know.
    Settle(Phase),
    /// Stops the pod `etcd`, unless it runs Kelson.
    StopEtcd,
    /// Writes [`Facts::snapshot`].
    PrepareBack,
    /// Restores that snapshot and starts etcd on it. The argument is [`Record::started`].
    StartEtcd(u64),
    /// Returns a line for the user.
    GoBack {
        max_pause: Duration,
    },
    StopMember,
    /// Deletes Kelson's data and the record.
    CleanUp,
    /// Runs in a pod with the image of etcd. Without arguments it only looks for the tool.
    RunRestore {
        arguments: Vec<String>,
        result: PathBuf,
    },
}

/// The argument of `kelson adopt --on-machine`. It has no secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct Request {
    pub operation: Operation,
    pub program: Program,
    /// Sorted by name; empty until all machines are inspected.
    pub members: Vec<Member>,
    pub ready_timeout: Duration,
}
