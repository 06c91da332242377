//! The quota counts the data of a store, and not the history that was compacted.

use kelson_wire::pb::etcdserverpb::kv_client::KvClient;
use kelson_wire::pb::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest};
use tonic::transport::Channel;

use super::member::{ANYWHERE, Member};

/// Bytes of each value, and the number of values that the quota has room for.
const VALUE: usize = 128 << 10;
const QUOTA_VALUES: usize = 64;
/// 60 % of the quota.
const KEYS: usize = 38;

/// Puts a value that cannot be compressed. Returns the revision.
async fn put(kv: &mut KvClient<Channel>, key: usize) -> Result<i64, tonic::Status> {
    let mut state = key as u64 + 1;
    let words = std::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((state >> 32) as u32).to_le_bytes()
    });
    let value: Vec<u8> = words.take(VALUE / 4).flatten().collect();
    let request = PutRequest { key: format!("key{key}").into(), value: value.into(), ..Default::default() };
    Ok(kv.put(request).await?.into_inner().header.expect("a header").revision)
}

async fn compact(kv: &mut KvClient<Channel>, revision: i64) {
    kv.compact(CompactionRequest { revision, physical: false }).await.expect("a compaction");
}

#[tokio::test]
async fn compacted_history_raises_no_alarm_but_data_above_the_quota_does() {
    let quota = format!("--quota-backend-bytes={}", QUOTA_VALUES * VALUE);
    let mut member = Member::ours(&[ANYWHERE, &[&quota]].concat());
    let url = format!("http://{}", member.client());
    let mut kv = KvClient::new(Channel::from_shared(url).expect("a URL").connect_lazy());

    for number in 0..4 * KEYS {
        let revision = put(&mut kv, number % KEYS).await.expect("overwritten values leave room");
        if number % 8 == 0 {
            compact(&mut kv, revision).await;
        }
    }

    let all = DeleteRangeRequest { key: "key".into(), range_end: "kez".into(), ..Default::default() };
    let deleted = kv.delete_range(all).await.expect("a deletion").into_inner();
    compact(&mut kv, deleted.header.expect("a header").revision).await;
    let mut written = 0;
    let refusal = loop {
        match put(&mut kv, written).await {
            Ok(_) => written += 1,
            Err(refusal) => break refusal,
        }
        assert!(written <= QUOTA_VALUES + QUOTA_VALUES / 10, "the store has outgrown its quota");
    };

    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
    assert!(written >= QUOTA_VALUES * 9 / 10, "deleted values leave room for only {written} others");
    member.program.wait_for("the alarm NOSPACE stands", 60);
}
