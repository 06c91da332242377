use futures_util::FutureExt;
use proptest::prelude::*;

use super::*;

const SHARE: usize = 400_000;

fn response(size: usize) -> Response<Body> {
    Response::new(full(vec![0; size]))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..<_>::default() })]

    /// Each step asks for a response of a user, or drops the one at a position.
    #[test]
    fn unread_responses_are_bounded_and_a_user_without_any_is_served(
        steps in prop::collection::vec((0..8_usize, 20_000..SHARE, prop::option::weighted(0.2, 0..50_usize)), 1..100),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let _entered = runtime.enter();
        let budget = ResponseBudget::new(SHARE);
        let mut unread: Vec<(usize, usize, Response<Body>)> = Vec::new();

        for (user, size, dropped) in steps {
            if let Some(position) = dropped.filter(|position| *position < unread.len()) {
                unread.swap_remove(position);
            }
            let own: usize = unread.iter().filter(|entry| entry.0 == user).map(|entry| entry.1).sum();
            let total: usize = unread.iter().map(|entry| entry.1).sum();
            prop_assert_eq!(budget.total(), total);

            let served = budget.respond(&user.to_string(), true, LONG, async { response(size) }).now_or_never();
            prop_assert_eq!(served.is_some(), own == 0 || (own < SHARE && total < 4 * SHARE));
            unread.extend(served.flatten().map(|response| (user, size, response)));
        }

        unread.clear();
        prop_assert_eq!(budget.total(), 0);
    }
}

#[tokio::test]
async fn a_request_waits_until_the_last_byte_of_an_earlier_response_is_sent() {
    let budget = ResponseBudget::new(SHARE);
    let respond = |patience| budget.respond("ada", true, patience, async { response(2 * SHARE) });

    let sent = respond(LONG).await.unwrap().into_body().frame().await.unwrap().unwrap().into_data().unwrap();
    let last_byte = sent.slice(sent.len() - 1..);
    drop(sent);
    assert!(respond(SHORT).await.is_none());

    let mut waiting = Box::pin(respond(LONG));
    assert!((&mut waiting).now_or_never().is_none());
    drop(last_byte);
    assert!(in_time(waiting).await.is_some());
}

#[tokio::test]
async fn of_requests_that_begin_together_only_reads_are_refused_beyond_the_share() {
    for is_read in [true, false] {
        let budget = ResponseBudget::new(SHARE);
        let work = async || {
            tokio::task::yield_now().await;
            response(SHARE / 2)
        };

        let all = futures_util::future::join_all((0..10).map(|_| budget.respond("ada", is_read, LONG, work()))).await;
        assert_eq!(all.iter().flatten().count(), if is_read { 3 } else { 10 });
    }
}

#[tokio::test]
async fn streams_pause_while_their_unsent_frames_fill_the_share() {
    let account = ResponseBudget::new(SHARE).account("ada");
    let mut streams: Vec<_> = (0..10).map(|_| account.pace(endless(SHARE / 4))).collect();

    let unsent: Vec<_> = streams.iter_mut().filter_map(|stream| stream.frame().now_or_never()).collect();
    assert_eq!(unsent.len(), 4);

    drop(unsent);
    in_time(futures_util::future::join_all(streams.iter_mut().map(async |stream| drop(stream.frame().await)))).await;
}

#[tokio::test]
async fn a_body_that_stops_arriving_ends_at_its_deadline() {
    let charge = ResponseBudget::default().account("ada").charge(&silent());
    let held = charge.hold(Response::new(silent()), (), Instant::now() + SHORT);

    assert!(in_time(held.into_body().collect()).await.is_err());
}
