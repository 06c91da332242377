//! The values on which the effect of a command can depend: those that it compares, and those that it keeps.
//!
//! Everything else that decides about a command is in the index. Both branches of a transaction count, because an
//! earlier command can change which one is taken.

use crate::auth::Auth;
use crate::command::{Command, CompareTarget, Op, Put, Txn};
use crate::snapshot::{RecordSource, SharedState};
use crate::tree::{Span, State};
use crate::{Error, Revision};

/// Whether the effect of a command can depend on any value. This is `false` for all requests of Kubernetes.
pub(crate) fn needs_values(command: &Command) -> bool {
    match command.plain() {
        Command::Put(put) => put.ignore_value,
        Command::Txn(txn) => txn_needs_values(txn),
        _ => false,
    }
}

fn txn_needs_values(txn: &Txn) -> bool {
    let op_needs_values = |op: &Op| match op {
        Op::Put(put) => put.ignore_value,
        Op::Txn(nested) => txn_needs_values(nested),
        Op::Range(_) | Op::DeleteRange(_) => false,
    };
    txn.compares.iter().any(|compare| matches!(compare.target, CompareTarget::Value(_)))
        || txn.success.iter().chain(&txn.failure).any(op_needs_values)
}

/// Reads the values of one state that commands need.
pub(crate) struct DecisionCheck<'a> {
    pub tree: &'a State,
    pub auth: &'a Auth,
    pub shared: &'a SharedState,
}

impl DecisionCheck<'_> {
    pub fn command(&self, command: &Command) -> Result<(), Error> {
        let (auth_info, command) = command.split_auth();
        // A user without the permission must not cause reads.
        if self.auth.check_command(auth_info, command, &self.shared.leases).is_err() {
            return Ok(());
        }
        match command {
            Command::Put(put) => self.put(put),
            Command::Txn(txn) => self.txn(txn),
            _ => Ok(()),
        }
    }

    fn put(&self, put: &Put) -> Result<(), Error> {
        let kept = self.tree.get(&put.key).filter(|entry| put.ignore_value && entry.is_live());
        kept.map_or(Ok(()), |entry| self.value(entry.newest().at))
    }

    fn txn(&self, txn: &Txn) -> Result<(), Error> {
        for compare in txn.compares.iter().filter(|compare| matches!(compare.target, CompareTarget::Value(_))) {
            let mut outcome = Ok(());
            self.tree.visit(Span::from(&compare.range), &mut |_, entry| {
                if entry.is_live() {
                    outcome = self.value(entry.newest().at);
                }
                outcome.is_ok()
            });
            outcome?;
        }
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Put(put) => self.put(put),
            Op::Txn(nested) => self.txn(nested),
            Op::Range(_) | Op::DeleteRange(_) => Ok(()),
        })
    }

    /// A record that a compaction has removed meanwhile is no longer needed.
    fn value(&self, at: Revision) -> Result<(), Error> {
        self.shared.record(at).map(drop)
    }
}
