//! Paths that need no token: cloud metadata and the token service.

use http::Method;
use serde_json::{Value, json};

use super::request::{Reply, Request};
use super::workload_identity;
use crate::region::{Region, now};

/// Responds if the path is one of these.
pub async fn route(region: &Region, request: &Request) -> Option<Reply> {
    let lower = request.lower();
    let path: Vec<&str> = lower.iter().map(String::as_str).collect();
    // The clients of Terraform append the tenant to the login endpoint, which ends in `/adfs`.
    let path = match &path[..] {
        ["adfs", tenant, rest @ ..] if !rest.is_empty() && !["oauth2", ".well-known", "v2.0"].contains(tenant) => {
            &path[1..]
        }
        path => path,
    };
    let seconds = now() / 1000;
    let is_post = request.method == Method::POST;
    let token = |(status, body)| Reply::json(status, body);
    Some(match *path {
        [] if request.method == Method::GET => Reply::html(200, way_to_portal(region.portal_origin.get()?)),
        ["metadata", "endpoints"] => Reply::ok(endpoints(region)),
        // As `ARM_CLOUD_METADATA_URL` wants them.
        ["metadata", "clouds"] => Reply::ok(json!([endpoints(region)])),
        [tenant, ".well-known", "openid-configuration"] | [tenant, "v2.0", ".well-known", "openid-configuration"] => {
            Reply::ok(region.login.configuration(tenant))
        }
        [tenant, "oauth2", "token"] | [tenant, "oauth2", "v2.0", "token"] if is_post => {
            let form = request.form();
            match form.iter().any(|(name, _)| name == "client_assertion") {
                true => token(workload_identity::exchange(region, &form).await),
                false => {
                    let accounts = region.accounts.list("").into_iter().map(|(_, account)| account).collect();
                    let of_account = region.login.account_token(accounts, tenant, &form, seconds).await;
                    token(of_account.unwrap_or_else(|| region.login.token(tenant, &form, seconds)))
                }
            }
        }
        [_, "oauth2", "devicecode"] | [_, "oauth2", "v2.0", "devicecode"] if is_post => {
            token(region.login.device_code(seconds))
        }
        ["devicelogin"] if is_post => {
            let (is_approved, text) = region.login.approve(&request.form(), seconds);
            Reply::html(if is_approved { 200 } else { 403 }, page(text))
        }
        ["devicelogin"] => Reply::html(200, page(FORM)),
        _ => return None,
    })
}

const FORM: &str = "<form method=post><p><label>Code <input name=code autofocus></label>
<p><label>Secret <input name=secret type=password></label> <p><button>Sign in</button></form>";

fn page(content: &str) -> String {
    format!(
        "<!doctype html><html lang=en><meta charset=utf-8><title>Kelson: sign in</title><h1>Sign in</h1>{content}</html>"
    )
}

/// `az aks browse` names its cluster in the fragment of the URL, which only the browser sees. The portal has a sign-in
/// of its own.
fn way_to_portal(origin: &str) -> String {
    const SCRIPT: &str = r"<script>
const names = location.hash.match(/resourceGroups\/([^/]+)\/.*managedClusters\/([^/]+)/i);
location.replace(document.links[0].href + (names ? `cluster/${names[1]}/${names[2]}/` : ''));
</script>";
    page(&format!("<p><a href=\"{origin}/\">Open the portal</a></p>{SCRIPT}"))
}

/// Where everything of this cloud is: all of it here, so that no client falls back to a public host.
fn endpoints(region: &Region) -> Value {
    let url = &region.config.url;
    let mut cloud = json!({
        "name": "Kelson",
        "resourceManager": url,
        "authentication": {
            // With this path the login library needs no public directory of authorities.
            "loginEndpoint": format!("{url}/adfs"),
            "audiences": [url, format!("{url}/")],
            // Terraform's provider takes all other values for Azure Stack, which it refuses.
            "tenant": "common",
            "identityProvider": "AAD",
        },
        "suffixes": {"storage": "kelson.local", "keyVaultDns": "vault.kelson.local", "acrLoginServer": "azurecr.kelson.local"},
    });
    let here = [
        "portal",
        "gallery",
        "batch",
        "media",
        "graph",
        "graphAudience",
        "microsoftGraphResourceId",
        "sqlManagement",
        "activeDirectoryDataLake",
        "vmImageAliasDoc",
        "logAnalyticsResourceId",
        // The extension for log queries looks for this name.
        "logAnalyticslogAnalyticsResourceId",
    ];
    for name in here {
        cloud[name] = format!("{url}/").into();
    }
    cloud
}
