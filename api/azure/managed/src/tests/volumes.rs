//! Volumes and licences on the bill.

use super::*;
use crate::region::clock::FIXED;

/// These are in milliseconds. The first is 2026-11-02.
const START: u64 = 1_793_577_600_000;
const HOUR: u64 = 3600 * 1000;

/// The billed hours of a meter, as `az consumption usage list` reads them.
async fn hours(api: &Api, meter: &str) -> f64 {
    let details = api.get("/providers/Microsoft.Consumption/usageDetails").await;
    let all = details["value"].as_array().unwrap().iter().map(|detail| &detail["properties"]);
    all.filter(|one| one["product"] == meter).map(|one| one["usageQuantity"].as_f64().unwrap()).sum()
}

#[tokio::test]
async fn a_volume_is_billed_by_its_tier_until_its_cluster_is_deleted() {
    FIXED.set(Some(START));
    let api = Api::start().await;
    api.create(json!({})).await;
    for (hour, size, meter) in [(0, "5Gi", "Premium_LRS P2"), (1, "1Ti", "Premium_LRS P30")] {
        FIXED.set(Some(START + hour * HOUR));
        let spec = json!({"storageClassName": "managed-premium", "capacity": {"storage": size}});
        api.host
            .0
            .lock()
            .objects
            .insert("/persistentvolumes/v".into(), json!({"metadata": {"name": "v"}, "spec": spec}));
        until(meter, async || api.region.invoice("2026-11", true).unwrap().to_string().contains(meter).then_some(()))
            .await;
    }

    api.change("POST", "/stop", Value::Null).await;
    FIXED.set(Some(START + 3 * HOUR));
    api.ok("DELETE", CLUSTER, Value::Null).await;
    api.settled(CLUSTER).await;
    FIXED.set(Some(START + 9 * HOUR));
    assert_eq!([hours(&api, "Premium_LRS P2").await, hours(&api, "Premium_LRS P30").await], [1.0, 2.0]);
}

#[tokio::test]
async fn the_hybrid_benefit_ends_the_charge_for_the_licence() {
    FIXED.set(Some(START));
    let api = Api::start().await;
    api.create(json!({})).await;
    let pool = json!({"properties": {"osType": "Windows", "vmSize": "Standard_D2s_v3"}});
    let mut cluster = api.change("PUT", "/agentPools/w", pool).await;

    FIXED.set(Some(START + HOUR));
    cluster["properties"]["windowsProfile"]
        .as_object_mut()
        .unwrap()
        .insert("licenseType".into(), "Windows_Server".into());
    api.change("PUT", "", cluster).await;
    FIXED.set(Some(START + 3 * HOUR));
    assert_eq!([hours(&api, "Standard_D2s_v3 Windows").await, hours(&api, "Standard_D2s_v3").await], [1.0, 2.0]);
}
