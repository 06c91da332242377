use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use openraft::EntryPayload;
use proptest::prelude::*;

use super::{APPEND, catch_up::CatchUp, commit_delay::CommitDelay, merge::AppendReader};
use crate::{
    peer::{
        frame::{Frame, Frames},
        message::{self, Append},
    },
    proposal::batch::{Batch, Origin},
    types::{LeaderId, LocalVote, LogEntry, LogId},
};

/// The member that has forwarded all entries, and another follower.
const FORWARDER: u64 = 2;
const OTHER: u64 = 3;

fn id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn append(indexes: Range<u64>, commit: u64) -> Append {
    let batch = Batch::forwarded(Bytes::new(), Origin { node: FORWARDER, incarnation: 1, number: 1 });
    let entry = |index| LogEntry { log_id: id(index), payload: EntryPayload::Normal(batch.clone()) };
    Append {
        vote: LocalVote::new_committed(1, 1),
        prev_log_id: Some(id(indexes.start - 1)),
        entries: indexes.map(entry).collect(),
        leader_commit: Some(id(commit)),
    }
}

proptest! {
    #[test]
    fn appends_are_merged_up_to_a_gap_another_vote_or_an_error(
        parts in prop::collection::vec((0..3_u64, 0..8_u8), 1..30),
    ) {
        let mut runs: Vec<Vec<Append>> = Vec::new();
        let mut bytes = Vec::new();
        let mut next = 1;
        let mut term = 1;
        for (entries, accident) in parts {
            next += u64::from(accident == 0);
            term += u64::from(accident == 1);
            let part = Append { vote: LocalVote::new_committed(term, 1), ..append(next..next + entries, next - 1) };
            next += entries;

            let mut frame = Frame::new(APPEND);
            message::put_append(&mut frame, &part);
            bytes.extend(frame.finish().unwrap().concat());
            match runs.last_mut() {
                Some(run) if accident > 1 => run.push(part),
                _ => runs.push(vec![part]),
            }
        }
        bytes.push(9);

        let mut reader = AppendReader::new(Frames::new(&bytes[..]));
        for run in runs {
            let merged = reader.next().now_or_never().unwrap().unwrap().unwrap();
            prop_assert_eq!((merged.append.vote, merged.append.prev_log_id), (run[0].vote, run[0].prev_log_id));
            prop_assert_eq!(merged.append.leader_commit, run.last().unwrap().leader_commit);
            prop_assert!(merged.append.entries.iter().eq(run.iter().flat_map(|part| &part.entries)));
            prop_assert!(merged.ends.into_iter().eq(run.iter().map(message::last_id)));
        }
        prop_assert!(reader.next().now_or_never().unwrap().is_err(), "the stream ends within a frame");
    }
}

/// Number of messages in which a follower gets 1,000 entries and their commits, on a stream that stays open.
async fn messages_to(follower: u64) -> usize {
    let appends =
        (1..=1000).flat_map(|index| [append(index..index + 1, index - 1), append(index + 1..index + 1, index)]);
    let mut input = CommitDelay::new(stream::iter(appends).chain(stream::pending()), follower);
    let mut sent: Vec<Append> = Vec::new();
    while sent.last().is_none_or(|last| last.leader_commit < Some(id(1000))) {
        sent.push(input.next().await.unwrap());
    }
    assert!(sent.iter().flat_map(|append| &append.entries).map(|entry| entry.log_id.index).eq(1..=1000));
    sent.len()
}

#[tokio::test]
async fn entries_carry_the_commit_index_unless_the_follower_waits_for_it() {
    assert!(messages_to(OTHER).await < 1200);
    assert_eq!(messages_to(FORWARDER).await, 2000);
}

#[tokio::test]
async fn the_log_is_paced_only_while_a_follower_is_far_behind_and_gains() {
    let mut catch_up = CatchUp::new(Arc::default(), 1);
    let waits = |lacks: u64| catch_up.pace(&append(1..2, 1 + lacks), 3600).now_or_never().is_none();
    assert_eq!([900, 800, 950, 850, 799, 200, 100].map(waits), [false, true, false, false, true, false, false]);
}
