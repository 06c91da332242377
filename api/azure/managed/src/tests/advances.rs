//! The region's part in advances of a cluster's clock.

use super::*;
use crate::region::clock::FIXED;
use crate::region::{ClockHost, HostError, StepCounts, now};

/// 2026-11-02, a Monday, in seconds: the rounds end before the next node image.
const START: u64 = 1_793_577_600;
const DAY: u64 = 24 * 3600;
const OTHER: &str = "/resourceGroups/g/providers/Microsoft.ContainerService/managedClusters/other";

#[async_trait::async_trait]
impl ClockHost for FakeHost {
    fn offset(&self, uid: &str) -> Result<Duration, HostError> {
        Ok(Duration::from_millis(self.0.lock().offsets.get(uid).copied().unwrap_or(0)))
    }

    async fn step(&self, uid: &str, limit: Option<u64>) -> Result<u64, HostError> {
        tokio::task::yield_now().await;
        let mut state = self.0.lock();
        let longest = state.timer_interval.unwrap_or(u64::MAX);
        let offset = state.offsets.entry(uid.into()).or_default();
        *offset += limit.unwrap_or(0).saturating_sub(now() + *offset).min(longest);
        Ok(now() + *offset)
    }

    async fn release(&self, _: &str) -> Result<(), HostError> {
        Ok(())
    }

    async fn counts(&self, _: &str) -> StepCounts {
        StepCounts::default()
    }
}

impl Api {
    async fn begin_advance(&self, seconds: u64) -> String {
        self.code("POST", &format!("{CLUSTER}/advance"), json!({"duration": format!("{seconds}s")})).await
    }

    async fn clock(&self) -> Value {
        self.get(&format!("{CLUSTER}/clocks/default")).await["properties"].take()
    }

    async fn end_of_advance(&self) -> Value {
        let has_ended = |advance: &Value| advance["status"] != "InProgress";
        until("the end", async || Some(self.clock().await["advance"].take()).filter(has_ended)).await
    }

    /// Seconds of VMs of a cluster in three years from `START` on: all of them, and the reserved ones.
    fn vm_seconds(&self, cluster: &str) -> [u64; 2] {
        let months = (10..46).map(|month| format!("{}-{:02}", 2026 + month / 12, 1 + month % 12));
        let invoices: Vec<Value> = months.map(|month| self.region.invoice(&month, false).unwrap()).collect();
        let lines = invoices.iter().flat_map(|invoice| invoice["lines"].as_array().unwrap());
        let lines = lines.filter(|line| line["cluster"] == cluster && line["meter"] == "Standard_D4ds_v5");
        ["seconds", "reservedSeconds"].map(|field| lines.clone().map(|line| line[field].as_u64().unwrap()).sum())
    }
}

#[tokio::test]
async fn after_random_changes_and_advances_each_cluster_is_billed_by_its_own_clock() {
    for seed in [1_u64, 2, 3] {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |bound: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state % bound
        };
        let mut time = START;
        FIXED.set(Some(time * 1000));
        let api = Api::start().await;
        api.ok("PUT", OTHER, json!({"properties": {"agentPoolProfiles": [{"name": "a"}]}})).await;
        api.settled(OTHER).await;
        api.create(json!({})).await;

        let mut count = 1;
        let mut is_running = true;
        let mut naive = 0;
        let mut operations = 2;
        for round in 0..30 {
            let passed = 1 + below(1_000);
            time += passed;
            FIXED.set(Some(time * 1000));
            naive += if is_running { passed * (1 + count) } else { 0 };
            match below(5) {
                choice if choice == 0 || !is_running => {
                    api.change("POST", if is_running { "/stop" } else { "/start" }, Value::Null).await;
                    is_running = !is_running;
                    operations += 1;
                }
                1 | 2 => {
                    count = below(5);
                    api.change("PUT", "/agentPools/work", json!({"properties": {"count": count}})).await;
                    operations += 1;
                }
                _ => {
                    let advanced = 1 + below(100 * DAY);
                    assert_eq!(api.begin_advance(advanced).await, "200");
                    let cost: f64 = api.end_of_advance().await["cost"].as_str().unwrap().parse().unwrap();
                    let used = advanced * (1 + count);
                    assert!((cost - used as f64 * 0.226 / 3600.0).abs() < 0.006, "seed {seed}: {cost} for {used} s");
                    naive += used;
                }
            }
            api.region.review_usage().await.unwrap();
            assert_eq!(api.vm_seconds("c")[0], naive, "seed {seed}, round {round}");
        }
        assert_eq!(api.region.operations.list("").len(), operations, "no record has become old");
        assert_eq!(api.vm_seconds("other")[0], time - START, "seed {seed}");
    }
}

#[tokio::test]
async fn an_advance_leaves_closed_invoices_and_later_reserved_hours_alone() {
    let month = START - DAY;
    FIXED.set(Some((month - 3600) * 1000));
    let api = Api::start().await;
    let properties = json!({"term": "P1Y", "quantity": 1});
    let order = json!({"sku": {"name": "Standard_D4ds_v5"}, "location": "eastus", "properties": properties});
    assert_eq!(api.call_root("PUT", "/providers/Microsoft.Capacity/reservationOrders/r", order).await.0, 201);
    api.create(json!({})).await;

    FIXED.set(Some((month + 3600) * 1000));
    let closed = api.region.invoice("2026-10", false).unwrap();
    assert_eq!(api.begin_advance(40 * DAY).await, "200");
    api.end_of_advance().await;
    FIXED.set(Some((month + 7200) * 1000));
    assert_eq!(api.region.invoice("2026-10", false).unwrap(), closed);
    assert_eq!(api.vm_seconds("c"), [2 * (40 * DAY + 7200), 3600]);
    let present = api.region.invoice("2026-11", false).unwrap();
    assert!(present["advancedUntil"].as_str().unwrap().starts_with("2026-12-11T02:00:00"), "{present}");

    // A deleted cluster has no future.
    api.change("PUT", "/agentPools/work", json!({"properties": {"count": 0}})).await;
    api.change("PUT", "/agentPools/work", json!({"properties": {"count": 3}})).await;
    api.ok("DELETE", CLUSTER, Value::Null).await;
    api.settled(CLUSTER).await;
    assert_eq!(api.vm_seconds("c"), [2 * 7200, 3600]);
    assert_eq!(api.region.invoice("2026-10", false).unwrap(), closed);
    assert_eq!(api.region.invoice("2026-11", true).unwrap()["advancedUntil"], Value::Null);
}

#[tokio::test]
async fn an_advance_waits_for_operations_and_ends_with_an_abort_or_a_stop() {
    let api = Api::start().await;
    api.create(json!({})).await;
    api.host.0.lock().timer_interval = Some(1000);
    assert_eq!(api.begin_advance(30_000 * DAY).await, "200");
    assert_eq!(api.begin_advance(1).await, "409 OperationNotAllowed");
    assert_eq!(api.code("POST", &format!("{CLUSTER}/sleep"), Value::Null).await, "409 OperationNotAllowed");

    api.host.0.lock().guarded = Some("aks-work");
    api.ok("PUT", &format!("{CLUSTER}/agentPools/work"), json!({"properties": {"count": 0}})).await;
    let mut clocks = Vec::new();
    for evictions in [1, 2] {
        until("an eviction", async || (api.host.0.lock().refused_evictions >= evictions).then_some(())).await;
        clocks.push(api.clock().await);
    }
    assert_eq!(clocks[0]["offsetSeconds"], clocks[1]["offsetSeconds"]);
    assert_eq!(clocks[1]["advance"]["waitsFor"], "Scaling");
    api.host.0.lock().guarded = None;
    until("a step", async || (api.clock().await["offsetSeconds"] != clocks[1]["offsetSeconds"]).then_some(())).await;

    api.ok("POST", &format!("{CLUSTER}/abortAdvance"), Value::Null).await;
    assert_eq!(api.end_of_advance().await["status"], "Canceled");
    assert_eq!(api.begin_advance(30_000 * DAY).await, "200");
    api.change("POST", "/stop", Value::Null).await;
    assert_eq!(api.end_of_advance().await["status"], "Failed");
}

#[tokio::test]
async fn what_cannot_follow_the_clock_is_refused() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let path = format!("{CLUSTER}/advance");
    for body in [json!({}), json!({"duration": "-1h"}), json!({"duration": "0s"}), json!({"duration": "1h", "a": 1})] {
        assert!(api.code("POST", &path, body).await.starts_with("400"));
    }

    let size = if cfg!(target_arch = "aarch64") { "Standard_B2ps_v2" } else { "Standard_B2als_v2" };
    let real = json!({"properties": {"vmSize": size, "maxPods": 30, "tags": {"kelson-vms": "real"}}});
    api.host.0.lock().max_real_vms = Some(3);
    api.change("PUT", "/agentPools/real", real.clone()).await;
    assert_eq!(api.begin_advance(1).await, "409 OperationNotAllowed");
    api.change("DELETE", "/agentPools/real", Value::Null).await;
    api.change("PUT", "", json!({"sku": {"tier": "Standard"}})).await;
    assert_eq!(api.begin_advance(1).await, "409 OperationNotAllowed");
    api.change("PUT", "", json!({"sku": {"tier": "Free"}})).await;

    assert_eq!(api.begin_advance(30_000 * DAY).await, "200");
    assert_eq!(api.end_of_advance().await["status"], "Succeeded");
    assert_eq!(api.begin_advance(30_000 * DAY).await, "409 OperationNotAllowed", "more than a century");
    assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/real"), real).await, "409 OperationNotAllowed");
}

#[tokio::test]
async fn a_node_that_a_reboot_does_not_mend_is_reimaged() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let before = api.host.0.lock().nodes.clone();
    let since = crate::region::clock::now_text();
    let status = json!({"conditions": [{"type": "Ready", "status": "Unknown", "lastTransitionTime": since}]});
    for (node, taint) in before.iter().zip(["other", "ToBeDeletedByClusterAutoscaler"]) {
        let lost = json!({"metadata": {"name": node.name}, "spec": {"taints": [{"key": taint}]}, "status": status});
        api.host.0.lock().objects.insert(format!("/api/v1/nodes/{}", node.name), lost);
    }

    let cluster = api.region.cluster("g/c").unwrap();
    api.region.fleet.begin_advance(&cluster, Duration::from_secs(3600)).unwrap();
    until("the advance ends", async || api.region.advances.last(&cluster.uid)?.end).await.1.unwrap();

    let state = api.host.0.lock();
    let mut reasons: Vec<&str> = state.objects.values().filter_map(|event| event["reason"].as_str()).collect();
    reasons.sort_unstable();
    assert_eq!(reasons, ["NodeRebootEnd", "NodeRebootStart", "NodeReimageEnd", "NodeReimageStart"]);
    assert!(state.nodes[0].created > before[0].created && state.nodes[1] == before[1]);
}
