//! Finds the member that is wrong from the hashes of all, by the rules of etcd's `corrupt.go`.

use std::collections::BTreeMap;

use kelson_engine::HashKv;

/// Hash of another member.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerHash {
    pub(super) id: u64,
    pub(super) hash: HashKv,
}

/// Result of comparing a compaction.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Same,
    /// All hashes that could be compared are equal.
    SomeMissing,
    /// Members whose hash differs from the majority; 0 alone if there is no majority.
    Differing(Vec<u64>),
}

/// Peers with another hash at the revision of `own`, after the same compaction.
pub(super) fn differing<'a>(own: &HashKv, peers: &'a [PeerHash]) -> impl Iterator<Item = &'a PeerHash> {
    let HashKv { hash, compact_revision, hash_revision, .. } = *own;
    let comparable = move |peer: &&PeerHash| {
        (peer.hash.compact_revision, peer.hash.hash_revision) == (compact_revision, hash_revision)
    };
    peers.iter().filter(comparable).filter(move |peer| peer.hash.hash != hash)
}

/// Finds the first member that must be wrong, with the reason. `me` is the leader. It hashed its keys `before` it asked
/// the others, and again `after` it had applied everything that they could have had.
pub(super) fn newest(me: u64, before: &HashKv, after: &HashKv, peers: &[PeerHash]) -> Option<(u64, &'static str)> {
    let place = |hash: &HashKv| (hash.hash_revision, hash.compact_revision);
    if place(before) == place(after) && before.hash != after.hash {
        return Some((me, "its hash of one revision has changed"));
    }
    if let Some(peer) = peers.iter().find(|peer| peer.hash.revision > after.revision) {
        return Some((peer.id, "its revision is newer than the leader's"));
    }
    if let Some(peer) = peers.iter().find(|peer| peer.hash.compact_revision > after.compact_revision) {
        return Some((peer.id, "its last compaction is newer than the leader's"));
    }
    differing(before, peers).next().map(|peer| (peer.id, "its hash is not the leader's"))
}

/// Compares the leader's hash of a compaction with those of `others` members, some of which may be missing.
pub(super) fn compaction(me: u64, own: &HashKv, peers: &[PeerHash], others: usize) -> Comparison {
    let comparable = peers.iter().filter(|peer| peer.hash.compact_revision == own.compact_revision);
    let mut members: BTreeMap<u32, Vec<u64>> = BTreeMap::from([(own.hash, vec![me])]);
    let mut compared = 0;
    for peer in comparable {
        members.entry(peer.hash.hash).or_default().push(peer.id);
        compared += 1;
    }
    if members.len() == 1 {
        return if compared == others { Comparison::Same } else { Comparison::SomeMissing };
    }
    let quorum = others.div_ceil(2) + 1;
    let right = members.iter().find(|(_, ids)| ids.len() >= quorum).map(|(hash, _)| *hash);
    match right {
        Some(right) => {
            members.remove(&right);
            Comparison::Differing(members.into_values().flatten().collect())
        }
        None => Comparison::Differing(vec![0]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hash: u32, hash_revision: i64, compact_revision: i64) -> HashKv {
        HashKv { hash, hash_revision, compact_revision, revision: hash_revision }
    }

    fn peers(hashes: &[HashKv]) -> Vec<PeerHash> {
        (2..).zip(hashes).map(|(id, hash)| PeerHash { id, hash: *hash }).collect()
    }

    #[test]
    fn only_the_same_revision_after_the_same_compaction_is_compared() {
        let own = at(7, 10, 5);
        let found = |other| differing(&own, &peers(&[other])).count();
        assert_eq!([at(7, 10, 5), at(8, 10, 4), at(8, 9, 5), at(8, 10, 5)].map(found), [0, 0, 0, 1]);
    }

    #[test]
    fn a_member_that_cannot_be_right_is_found() {
        let before = at(7, 10, 5);
        let after = at(9, 12, 6);
        let found = |before: &HashKv, after: &HashKv, others: &[HashKv]| {
            newest(1, before, after, &peers(others)).map(|(member, _)| member)
        };
        // One member lags behind a compaction, another has already made the next one.
        assert_eq!(found(&before, &after, &[at(3, 10, 4), at(4, 10, 6)]), None);
        assert_eq!(found(&before, &after, &[at(7, 10, 5), at(8, 10, 5)]), Some(3));
        assert_eq!(found(&before, &after, &[HashKv { revision: 13, ..at(7, 10, 5) }]), Some(2));
        assert_eq!(found(&before, &after, &[at(7, 10, 7)]), Some(2));
        assert_eq!(found(&before, &at(8, 10, 5), &[]), Some(1));
        assert_eq!(found(&before, &at(8, 10, 6), &[]), None);
    }

    #[test]
    fn the_majority_is_right_about_a_compaction() {
        let own = at(7, 5, 5);
        let compared = |hashes: &[u32], others| {
            let hashes: Vec<_> = hashes.iter().map(|hash| at(*hash, 5, 5)).collect();
            compaction(1, &own, &peers(&hashes), others)
        };
        assert_eq!(compared(&[7, 7], 2), Comparison::Same);
        assert_eq!(compared(&[7], 2), Comparison::SomeMissing);
        assert_eq!(compared(&[7, 8], 2), Comparison::Differing(vec![3]));
        assert_eq!(compared(&[8, 8], 2), Comparison::Differing(vec![1]), "the leader is the one that is wrong");
        assert_eq!(compared(&[8], 2), Comparison::Differing(vec![0]));
        assert_eq!(compared(&[8], 1), Comparison::Differing(vec![0]));
        assert_eq!(compared(&[7, 7, 8], 3), Comparison::Differing(vec![4]));
        assert_eq!(compared(&[7, 8, 8], 3), Comparison::Differing(vec![0]));
        let late = peers(&[at(8, 5, 4), at(7, 5, 5)]);
        assert_eq!(compaction(1, &own, &late, 2), Comparison::SomeMissing);
    }
}
