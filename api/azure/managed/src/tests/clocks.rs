//! A region whose wall clock is wrong for a while.

use super::*;
use crate::region::clock::FIXED;

/// 2026-11-02, in seconds.
const START: u64 = 1_793_577_600;
const HOUR: u64 = 3600;
const AHEAD: u64 = START + 3650 * 24 * HOUR;
const VAULTS: &str = "/resourceGroups/g/providers/Microsoft.KeyVault/vaults";

fn set_clock(seconds: u64) {
    FIXED.set(Some(seconds * 1000));
}

impl Api {
    /// Billed seconds of the control plane in November.
    async fn billed(&self) -> u64 {
        self.region.review_usage().await.unwrap();
        let invoice = self.get("/providers/Kelson.Billing/invoices/2026-11").await;
        let lines = invoice["lines"].as_array().unwrap().iter();
        lines.filter(|line| line["meter"] == "control-plane-free").map(|line| line["seconds"].as_u64().unwrap()).sum()
    }

    async fn at(&self, time: u64, action: &str) {
        set_clock(time);
        self.change("POST", action, Value::Null).await;
    }
}

#[tokio::test]
async fn a_wrong_clock_neither_deletes_nor_distorts_the_usage() {
    for wrong in [AHEAD, HOUR] {
        set_clock(START);
        let api = Api::start().await;
        api.create(json!({})).await;
        api.at(START + HOUR, "/stop").await;
        api.at(START + 2 * HOUR, "/start").await;

        set_clock(START + 3 * HOUR);
        assert_eq!(api.billed().await, 2 * HOUR);
        api.at(wrong, "/stop").await;
        api.region.review_usage().await.unwrap();
        api.at(wrong + 1, "/start").await;

        // The estimate has run on for as long as the requests took.
        api.at(START + 4 * HOUR, "/stop").await;
        let billed = api.billed().await;
        assert!(billed.abs_diff(3 * HOUR) < 300, "{billed} s after a clock of {wrong}");
    }
}

#[tokio::test]
async fn a_wrong_clock_purges_no_vault_and_no_secret() {
    for (at_deletion, afterwards) in [(START, AHEAD), (HOUR, START)] {
        set_clock(START);
        let api = Api::start().await;
        let own = api.region.identity().principal_object();
        api.assign(GROUP, "Key Vault Secrets Officer", &own).await;
        let secret = json!({"properties": {"value": "kept"}});
        for (name, is_protected) in [("live", None), ("gone", None), ("protected", Some(true))] {
            let properties = json!({"enableRbacAuthorization": true, "enablePurgeProtection": is_protected});
            api.ok("PUT", &format!("{VAULTS}/{name}"), json!({"properties": properties})).await;
            api.ok("PUT", &format!("{VAULTS}/{name}/secrets/a"), secret.clone()).await;
        }

        set_clock(at_deletion);
        assert_eq!(api.call_root("DELETE", "/vaults/live/secrets/a", Value::Null).await.0, 200);
        api.ok("DELETE", &format!("{VAULTS}/gone"), Value::Null).await;
        api.ok("DELETE", &format!("{VAULTS}/protected"), Value::Null).await;

        set_clock(afterwards);
        api.ok("PUT", &format!("{VAULTS}/live/secrets/b"), secret).await;
        assert_eq!(api.code("PUT", &format!("{VAULTS}/protected"), json!({})).await, "409 ConflictError");

        set_clock(START + HOUR);
        assert_eq!(api.call_root("POST", "/vaults/live/deletedsecrets/a/recover", Value::Null).await.0, 200);
        api.ok("PUT", &format!("{VAULTS}/gone"), json!({"properties": {"createMode": "recover"}})).await;
        assert_eq!(api.call_root("GET", "/vaults/gone/secrets/a", Value::Null).await.1["value"], "kept");
    }
}

#[tokio::test]
async fn the_last_trusted_time_outlasts_a_restart() {
    let store = Arc::new(ModelStore::new());
    let open = async || {
        let config = RegionConfig { url: "https://region.test".into(), core_quota: 1, throttled: false };
        Region::open(store.clone(), Arc::new(FakeHost::default()), config).await.unwrap().0
    };
    set_clock(START);
    open().await.clock.save().await.unwrap();

    for (time, is_trusted) in [(AHEAD, false), (HOUR, false), (START + HOUR, true)] {
        set_clock(time);
        let region = open().await;
        region.clock.save().await.unwrap();
        assert_eq!(region.clock.is_trusted(), is_trusted, "{time}");
    }
}
