use std::collections::BTreeMap;

use super::*;
use crate::region::clock::FIXED;

/// 2026-11-02, a Monday: the rounds end before the next node image.
const START: u64 = 1_793_577_600;
const ROUNDS: usize = 40;

#[tokio::test]
async fn after_random_changes_the_invoice_equals_a_naive_sum() {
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
        api.create(json!({})).await;
        let mut tier = "Free";
        let mut count = 1;
        let mut is_running = true;
        let mut naive: BTreeMap<String, u64> = BTreeMap::new();
        for _ in 0..ROUNDS {
            let passed = 1 + below(10_000);
            if is_running {
                *naive.entry(format!("control-plane-{}", tier.to_lowercase())).or_default() += passed;
                *naive.entry("Standard_D4ds_v5".into()).or_default() += passed * (1 + count);
            }
            time += passed;
            FIXED.set(Some(time * 1000));
            match below(5) {
                choice if choice == 0 || !is_running => {
                    api.change("POST", if is_running { "/stop" } else { "/start" }, Value::Null).await;
                    is_running = !is_running;
                }
                1 | 2 => {
                    tier = ["Free", "Standard", "Premium"][below(3) as usize];
                    api.change("PUT", "", json!({"sku": {"tier": tier}})).await;
                }
                _ => {
                    count = below(5);
                    api.change("PUT", "/agentPools/work", json!({"properties": {"count": count}})).await;
                }
            }
        }
        let invoice = api.get("/providers/Kelson.Billing/invoices/2026-11").await;
        let mut billed: BTreeMap<String, u64> = BTreeMap::new();
        for line in invoice["lines"].as_array().unwrap() {
            *billed.entry(line["meter"].as_str().unwrap().into()).or_default() += line["seconds"].as_u64().unwrap();
        }
        assert_eq!(billed, naive, "seed {seed}");
        let per_hour = [("Standard_D4ds_v5", 0.226), ("control-plane-standard", 0.1), ("control-plane-premium", 0.6)];
        let dollars: f64 =
            per_hour.iter().map(|(meter, price)| *naive.get(*meter).unwrap_or(&0) as f64 * price / 3600.0).sum();
        let total: f64 = invoice["total"].as_str().unwrap().parse().unwrap();
        assert!((total - dollars).abs() < 0.006, "seed {seed}: {total} and {dollars}");
    }
}

#[tokio::test]
async fn a_reservation_needs_a_list_price() {
    let api = Api::start().await;
    for (size, location, status) in
        [("Standard_E8ds_v5", "westus2", 400), ("Standard_D4s_v5", "nowhere", 400), ("Standard_D4s_v5", "eastus2", 201)]
    {
        let order = json!({"sku": {"name": size}, "location": location, "properties": {"term": "P3Y", "quantity": 1}});
        assert_eq!(api.call_root("PUT", "/providers/Microsoft.Capacity/reservationOrders/r", order).await.0, status);
    }
}
