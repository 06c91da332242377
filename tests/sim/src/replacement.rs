//! Replaces a member by a new one.

use std::sync::Arc;

use kelson_raft::{Change, Error};

use crate::{dice::Dice, member::Member, net::url, poll::pause, world::World};

/// Replaces all members with lost disks. Returns whether that succeeded.
pub async fn replace_lost(world: &Arc<World>) -> bool {
    const ATTEMPTS: usize = 5;
    for _ in 0..ATTEMPTS {
        let Some(lost) = world.lost().pop() else { return true };
        Replacement::new(world, lost).make().await;
    }
    world.lost().is_empty()
}

/// See the module documentation.
pub struct Replacement {
    world: Arc<World>,
    dice: Dice,
    victim: Arc<Member>,
    newcomer: u64,
}

impl Replacement {
    pub fn new(world: &Arc<World>, victim: Arc<Member>) -> Replacement {
        let newcomer = world.newcomer();
        world.note(format!("member {} is to be replaced by {newcomer}", victim.id));
        Replacement { world: world.clone(), dice: world.dice.fork(newcomer), victim, newcomer }
    }

    pub async fn make(self) {
        let id = self.newcomer;
        let learner = self.dice.percent(50);
        let add = || Change::Add { id, peer_urls: vec![url(id)], learner };
        // The new member is added before or after the removal. A member without its disk is removed first, because it
        // no longer counts for the quorum.
        let is_lost = self.victim.loss().is_some();
        let first = self.dice.percent(50) && !is_lost;
        if first && !self.add(add(), learner).await {
            return;
        }
        self.world.remove(self.victim.id);
        if self.change(Change::Remove { id: self.victim.id }).await {
            pause(self.dice.ms(0, 1_000)).await;
            self.world.note(format!("member {} is gone", self.victim.id));
            self.victim.retire(&self.world);
        } else if is_lost {
            return;
        }
        if !first {
            self.add(add(), learner).await;
        }
    }

    async fn add(&self, add: Change, learner: bool) -> bool {
        if !self.change(add).await {
            return false;
        }
        self.world.start(Vec::new(), self.newcomer);
        if learner {
            pause(self.dice.ms(100, 1_500)).await;
            self.change(Change::Promote { id: self.newcomer }).await;
        }
        true
    }

    /// Requests a change at any member. Returns whether it was made.
    async fn change(&self, change: Change) -> bool {
        for _ in 0..6 {
            pause(self.dice.ms(10, 500)).await;
            let Some((node, life)) = self.dice.pick(&self.world.members()).and_then(|member| member.running()) else {
                continue;
            };
            let made = tokio::select! {
                biased;
                () = life.over() => Err(Error::Stopped),
                made = node.change_members(change.clone()) => made,
            };
            self.world.note(format!("{change:?}: {made:?}"));
            match (made, &change) {
                (Ok(()), _) | (Err(Error::MemberExists), Change::Add { .. }) => return true,
                (Err(Error::NoMember), Change::Remove { .. }) => return true,
                (Err(Error::NotALearner), Change::Promote { .. }) => return true,
                _ => {}
            }
        }
        false
    }
}
