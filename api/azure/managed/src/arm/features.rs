//! `Microsoft.Features`: registrations for previews. Scripts wait for them, but no property here depends on one.

use http::Method;
use serde_json::{Value, json};

use super::request::{Reply, Request, no_such_path};
use crate::error::ArmResult;
use crate::region::Region;

/// A request for `.../providers/Microsoft.Features/<path>`.
pub async fn route(region: &Region, request: &Request, path: &[&str]) -> ArmResult<Reply> {
    let list =
        |prefix: &str| Reply::list(region.features.list(prefix).iter().map(|(_, one)| Value::clone(one)).collect());
    match (&request.method, path) {
        (&Method::GET, ["features"]) => Ok(list("")),
        (&Method::GET, ["providers", provider, "features"]) => Ok(list(&format!("{provider}/"))),
        (&Method::GET, ["providers", provider, "features", name]) => {
            let stored = region.features.get(&format!("{provider}/{name}"));
            Ok(Reply::ok(stored.map_or_else(|| document(request, "NotRegistered"), |one| Value::clone(&one))))
        }
        (&Method::POST, ["providers", provider, "features", name, action @ ("register" | "unregister")]) => {
            let feature = document(request, if *action == "register" { "Registered" } else { "Unregistered" });
            region.features.put(&format!("{provider}/{name}"), feature.clone()).await?;
            Ok(Reply::ok(feature))
        }
        _ => Err(no_such_path(request)),
    }
}

fn document(request: &Request, state: &str) -> Value {
    let [subscription, provider, name] = [1, 5, 7].map(|at| request.segment(at));
    json!({
        "id": format!("/subscriptions/{subscription}/providers/Microsoft.Features/providers/{provider}/features/{name}"),
        "name": format!("{provider}/{name}"), "type": "Microsoft.Features/providers/features",
        "properties": {"state": state},
    })
}
