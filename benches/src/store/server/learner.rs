//! A member that joins a running server with an empty directory.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kelson_wire::pb::etcdserverpb::MemberAddRequest;

use super::{ANSWER, Member, Server, data_directory, read_revision, revision};
use crate::{ConnectionPool, Error, frame};

/// Pause between two attempts, and so the resolution of the measured time.
const PAUSE: Duration = Duration::from_millis(20);

impl Server {
    /// Registers a learner, which changes no quorum, and returns its place.
    pub fn add_learner(&mut self, limit: Duration) -> Result<usize> {
        let member = Member::new(self.setup.delay)?;
        let request = frame(&MemberAddRequest { peer_ur_ls: vec![member.advertised_peer()], is_learner: true });
        let leader = self.connect(1, 1, limit)?;
        let end = Instant::now() + limit;
        while let Err(error) = leader.request("/etcdserverpb.Cluster/MemberAdd", request.clone(), limit) {
            // A cluster is healthy when its members have been connected for 5 s.
            let is_young = matches!(&error, Error::Status { message, .. } if message.contains("unhealthy cluster"));
            if !is_young || Instant::now() > end {
                return Err(error).context("adding a member");
            }
            std::thread::sleep(PAUSE);
        }
        self.members.push(member);
        Ok(self.members.len() - 1)
    }

    /// Starts the learner. Returns the time until it serves the data from before its start, and after that also the
    /// writes that were made during the transfer.
    pub fn start_learner(&mut self, at: usize, folder: &Path, limit: Duration) -> Result<Duration> {
        let leader = self.connect(1, 1, limit)?;
        let before = revision(&leader)?;
        let began = Instant::now();
        self.spawn(at, data_directory(folder)?)?;
        self.await_revision(at, before, began + limit)?;
        self.await_revision(at, revision(&leader)?, began + limit)?;
        Ok(began.elapsed())
    }

    fn await_revision(&mut self, at: usize, wanted: i64, end: Instant) -> Result<()> {
        loop {
            let pool = ConnectionPool::connect(&self.members[at].url, 1, 1, ANSWER);
            let state = match pool.and_then(|pool| read_revision(&pool, true)) {
                Ok(found) if found >= wanted => return Ok(()),
                Ok(found) => format!("it has revision {found} of {wanted}"),
                Err(error) => error.to_string(),
            };
            self.check("while a member joined")?;
            ensure!(Instant::now() < end, "the new member does not catch up in time (see --deadline): {state}");
            std::thread::sleep(PAUSE);
        }
    }
}
