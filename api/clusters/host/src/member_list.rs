//! The members of a cluster's control plane: names, ports and folders. The list is kept in the cluster's folder.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::backup::files::write_json;

/// Name of the file in the cluster's folder.
const FILE: &str = "members.json";
/// Name of the first member. A cluster of one member, also one from before there was a list, has this one.
const FIRST: &str = "default";

/// One process with an API server and a part of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Names the store among the others. It is never given to a second store.
    pub name: String,
    /// Port of the API server.
    pub api: u16,
    /// Port for the stores of the other members.
    pub peer: u16,
}

impl Member {
    /// Folder of its store.
    pub fn data(&self, folder: &Path) -> PathBuf {
        if self.name == FIRST { folder.join("data") } else { folder.join(format!("data-{}", self.name)) }
    }

    /// Where the other members reach its store.
    pub fn peer_url(&self) -> String {
        format!("https://127.0.0.1:{}", self.peer)
    }

    /// Where clients reach its API server.
    pub fn api_url(&self) -> String {
        format!("https://127.0.0.1:{}", self.api)
    }
}

/// All members of a cluster, also those that are about to join or to leave.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    /// Port at which clients reach the cluster.
    pub port: u16,
    pub members: Vec<Member>,
}

impl MemberList {
    /// Reads the list of a cluster; an empty one if there is none yet.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn load(folder: &Path) -> Result<MemberList> {
        let path = folder.join(FILE);
        match std::fs::read(&path) {
            Ok(text) => serde_json::from_slice(&text).with_context(|| path.display().to_string()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(MemberList::default()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// Writes the list in place of the earlier one.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn save(&self, folder: &Path) -> Result<()> {
        write_json(&folder.join(FILE), self)
    }

    /// Adds members until there are `count`. Returns whether there are new ones.
    ///
    /// # Errors
    /// Those of `free_port`.
    pub fn grow(&mut self, count: usize, now: u64, mut free_port: impl FnMut() -> Result<u16>) -> Result<bool> {
        let before = self.members.len();
        while self.members.len() < count {
            let place = self.members.len();
            let name = if place == 0 { FIRST.into() } else { format!("{now:x}-{place}") };
            self.members.push(Member { name, api: free_port()?, peer: free_port()? });
        }
        Ok(self.members.len() > before)
    }

    /// All ports that belong to the cluster.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        let own = Some(self.port).filter(|port| *port > 0);
        own.into_iter().chain(self.members.iter().flat_map(|member| [member.api, member.peer]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_grows_keeps_its_first_member_and_is_read_again() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(MemberList::load(folder.path()).unwrap(), MemberList::default());
        let mut next = 21_000;
        let mut free_port = || {
            next += 1;
            Ok(next)
        };
        let mut list = MemberList { port: 21_000, ..MemberList::default() };
        assert!(list.grow(1, 1, &mut free_port).unwrap());
        assert_eq!(list.members[0].data(Path::new("c")), Path::new("c/data"));
        assert!(!list.grow(1, 2, &mut free_port).unwrap());
        assert!(list.grow(3, 3, &mut free_port).unwrap());
        let earlier = list.members.split_off(1);
        list.grow(3, 4, &mut free_port).unwrap();
        assert!(earlier.iter().all(|old| list.members.iter().all(|new| new.name != old.name)), "names are not reused");
        list.save(folder.path()).unwrap();
        assert_eq!(MemberList::load(folder.path()).unwrap(), list);
        let ports: std::collections::BTreeSet<u16> = list.ports().collect();
        assert_eq!(ports.len(), 7);
    }
}
