//! Reads the state of a cluster through its API. A cluster that is not of `kelson server` has only some findings.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use http::Request;
use kelson_node::discovery::{CA_PATH, CLUSTER_PATH, ClusterResponse, TIME_HEADER};
use kelson_node::dns::DEFAULT_DOMAIN;
use kelson_objects::Object;
use kelson_objects::core::{NodeList, Service};
use kelson_objects::documents::VersionInfo;
use kelson_wire::kube::{ApiError, Client, Https, Kubeconfig, RestConfig, Transport, timestamp};
use serde_json::Value;

use crate::dns;
use crate::finding::{Finding, Severity};
use crate::nodes::{self, NodeSummary};
use crate::servers::{self, ClusterStatus, Server};

/// Time for each request. A server without a quorum takes 6 s to list the servers.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Nodes are read in pages of this size, up to 100,000 of them.
const PAGE_SIZE: &str = "500";
const MAX_PAGES: usize = 200;
const DNS_SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices";
const DNS_SERVICE: &str = "/api/v1/namespaces/kube-system/services/kube-dns";

/// A connection to one API server.
struct ApiServer {
    https: Arc<Https>,
    client: Client,
}

impl ApiServer {
    fn new(context: &RestConfig) -> Result<ApiServer, String> {
        let https = Arc::new(context.transport().map_err(|error| error.to_string())?);
        Ok(ApiServer { client: Client::new(https.clone(), "kelson-doctor"), https })
    }

    /// A path that does not exist reads as null.
    async fn get(&self, path: &str, query: &[(&str, &str)]) -> Result<Value, String> {
        let read = tokio::time::timeout(TIMEOUT, self.client.get_path(path, query)).await;
        let absent = |error: ApiError| if error.is_not_found() { Ok(Value::Null) } else { Err(error.to_string()) };
        read.map_err(|_| format!("no response within {} s", TIMEOUT.as_secs()))?.or_else(absent)
    }

    /// Seconds by which the server's clock is ahead at least, whenever it was read during the request.
    async fn skew(&self) -> Option<i64> {
        let now = || timestamp::to_unix(SystemTime::now()).0;
        let before = now();
        let request = Request::get(CA_PATH).body(Bytes::new()).ok()?;
        let response = tokio::time::timeout(TIMEOUT, self.https.call(request)).await.ok()?.ok()?;
        let time: i64 = response.headers().get(TIME_HEADER)?.to_str().ok()?.parse().ok()?;
        Some(time.saturating_sub(time.clamp(before, now().max(before))))
    }
}

/// All findings about the cluster of a kubeconfig. `is_on_node`: whether this machine is one of its nodes.
pub async fn check(config: &Kubeconfig, is_on_node: bool) -> Vec<Finding> {
    check_context(&config.clone().into(), is_on_node).await
}

/// [`check`] for a cluster that may be behind a proxy.
pub async fn check_context(context: &RestConfig, is_on_node: bool) -> Vec<Finding> {
    check_all(context, is_on_node).await
}

/// Boxed, so that only this crate compiles it.
#[inline(never)]
fn check_all(context: &RestConfig, is_on_node: bool) -> BoxFuture<'_, Vec<Finding>> {
    Box::pin(async move {
        let config = &context.config;
        let connected = async {
            let api = ApiServer::new(context)?;
            Ok::<_, String>((api.get("/version", &[]).await?, api))
        };
        let (version, api) = match connected.await {
            Ok(connected) => connected,
            Err(why) => {
                let remedy = match why.contains("certificate") {
                    true => "if the clocks are right, stop the server and run `kelson server repair-certificates`",
                    false => "start the server and most of the others, and see its log: `journalctl -u kelson-server`",
                };
                return vec![Finding::failed("API server", format!("{}: {why}", config.server), remedy)];
            }
        };

        let version = VersionInfo::of(&version).git_version().unwrap_or_default();
        let mut findings = vec![Finding::ok("API server", format!("{}, Kubernetes {version}", config.server))];
        match api.get("/kelson/v1/servers", &[]).await {
            Ok(Value::Null) => {}
            Ok(status) => {
                let status = ClusterStatus::from(status);
                findings.extend(servers::of_status(&status, SystemTime::now()));
                let ready = status.servers().iter().filter(|server| server.ready());
                findings.extend(join_all(ready.map(|server| of_server(context, server))).await.concat());
            }
            Err(why) => findings.push(unreadable("servers", why)),
        }

        // The other objects cannot be read then.
        if findings.iter().any(|finding| finding.check == "quorum" && finding.severity == Severity::Failed) {
            return findings;
        }
        match read_nodes(&api).await {
            Ok(found) => {
                findings.extend(nodes::of_nodes(&found, version));
                if !found.is_empty() {
                    findings.extend(of_dns(&api, is_on_node).await.unwrap_or_else(|why| vec![unreadable("DNS", why)]));
                }
            }
            Err(why) => findings.push(unreadable("nodes", why)),
        }
        findings
    })
}

fn unreadable(check: &str, why: String) -> Finding {
    Finding::failed(check, why, "use the administrator's kubeconfig, which is in the data directory of a server")
}

/// Clock, backups and other background tasks, which each server has of its own.
async fn of_server(context: &RestConfig, server: &Server) -> Vec<Finding> {
    let name = server.name();
    let url = server.url();
    let read = async {
        let mut own = context.clone();
        own.config.server = url.into();
        let api = ApiServer::new(&own)?;
        let backups = api.get("/kelson/v1/backups", &[]).await?.into();
        let clock = api.skew().await.map(|skew| servers::of_clock(name, skew));
        let backups = servers::of_backups(name, &backups, SystemTime::now());
        Ok::<_, String>(clock.into_iter().chain([backups]).chain(of_tasks(&api, name).await).collect())
    };
    read.await.unwrap_or_else(|why| {
        let finding = Finding::ok(&format!("server {name}"), format!("{url}: {why}"));
        vec![finding.warn_if(true, "its clock and backups are unchecked: run `kelson doctor` on a server")]
    })
}

/// `None` for a server of a release without this route.
async fn of_tasks(api: &ApiServer, server: &str) -> Option<Finding> {
    let check = format!("tasks of {server}");
    match api.get("/kelson/v1/health", &[]).await {
        Ok(Value::Null) => None,
        Ok(_) => Some(Finding::ok(&check, "none fails")),
        Err(why) => Some(Finding::failed(&check, why, "correct that, and check it there with `kelson server health`")),
    }
}

async fn read_nodes(api: &ApiServer) -> Result<Vec<NodeSummary>, String> {
    let mut nodes = Vec::new();
    let mut token = String::new();
    for _ in 0..MAX_PAGES {
        let page = NodeList::from(api.get("/api/v1/nodes", &[("limit", PAGE_SIZE), ("continue", &token)]).await?);
        nodes.extend(page.items().iter().map(NodeSummary::of));
        token = page.metadata().r#continue().into();
        if token.is_empty() {
            break;
        }
    }
    Ok(nodes)
}

async fn of_dns(api: &ApiServer, is_on_node: bool) -> Result<Vec<Finding>, String> {
    let slices = api.get(DNS_SLICES, &[("labelSelector", "kubernetes.io/service-name=kube-dns")]).await?;
    let pods = nodes::of_dns(&slices.into());
    if !is_on_node || pods.severity != Severity::Ok {
        return Ok(vec![pods]);
    }

    let service = Service::from(api.get(DNS_SERVICE, &[]).await?);
    // Only `kelson server` has this path.
    let cluster = api.get(CLUSTER_PATH, &[]).await.ok();
    let cluster = cluster.and_then(|cluster| serde_json::from_value::<ClusterResponse>(cluster).ok());
    let domain = cluster.as_ref().map_or(DEFAULT_DOMAIN, ClusterResponse::domain);
    Ok(match service.spec().cluster_ip().parse() {
        Ok(address) => vec![pods, dns::query(SocketAddr::new(address, 53), domain).await],
        Err(_) => vec![pods],
    })
}
