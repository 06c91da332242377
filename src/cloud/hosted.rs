//! `kelson cloud-region`: the region in a pod of its chart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::FutureExt;
use kelson_commands::region::RemoteConnection;
use kelson_hosted::leader::{self, Leader, listen};
use kelson_hosted::names::{self, DATA_DIR, port};
use kelson_managed::region::{Region, RegionConfig};
use kelson_portal::site::{PortalSocket, TlsFiles};
use kelson_process::shutdown;
use kelson_region::environment;

use crate::portal::SchedulerReasons;

/// A leader hands over after this time, because its certificate lasts for a year.
const MAX_TERM: Duration = Duration::from_secs(300 * 24 * 3600);

pub async fn run() -> Result<()> {
    kelson_common::umask::set_private();
    leader::lead(shutdown::token()?, serve).await
}

async fn serve(mut leader: Leader) -> Result<()> {
    let folder = Path::new(DATA_DIR);
    let url = leader.url(names::REGION);
    let config = RegionConfig { url: url.clone(), core_quota: leader.core_quota(), throttled: false };
    let opened = Region::open_on(leader.records.clone(), leader.host.clone(), leader.host.clone(), config).await;
    let (region, begun) = opened.context("region")?;

    let identity = leader.identity.clone();
    let tls = TlsFiles { certificates: identity.certificate.clone().into(), key: identity.key.clone().into() };
    let socket =
        PortalSocket { listener: listen(port::PORTAL).await?, tls: Some(tls), origin: leader.url(names::PORTAL) };
    let (portal, _link) = kelson_region::portal::new(&region, &socket, Arc::new(SchedulerReasons))?;

    let stop = leader.tasks.token();
    let listener = listen(port::REGION).await?;
    let serving = region.clone();
    leader.tasks.start("portal", portal.serve(socket, folder, stop.clone()));
    leader.tasks.start("region", region.clone().run(begun, stop.clone()).map(anyhow::Ok));
    leader.tasks.start("Resource Manager API", async move {
        kelson_managed::arm::serve(serving, listener, (&identity.certificate, &identity.key), stop).await
    });

    environment::write(folder, &format!("https://127.0.0.1:{}", port::REGION), region.identity())?;
    let connection = environment::connection(&url, region.identity());
    leader.publish(&RemoteConnection { connection, authority: leader.authority.clone() }).await?;
    println!("this pod leads the region at {url}");

    tokio::time::timeout(MAX_TERM, leader.tasks.failed()).await.map_or(Ok(()), |failure| Err(failure.into()))
}
