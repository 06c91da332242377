//! The portal of a running cluster, for work on it: scripts and styles are read at each request.
//!
//! Usage: `portal KUBECONFIG ADDRESS [ASSETS]`, for example
//! `portal ~/.local/share/kelson/kubeconfig 127.0.0.1:6480 api/ui/portal/assets`.

use std::path::Path;
use std::sync::Arc;

use kelson_portal::{Config, Portal};
use kelson_wire::kube::{Https, Kubeconfig};
use tokio_util::sync::CancellationToken;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [kubeconfig, address, assets @ ..] = arguments.as_slice() else {
        return Err("usage: portal KUBECONFIG ADDRESS [ASSETS]".into());
    };
    let api = Kubeconfig::load(Path::new(kubeconfig))?;
    let administrator = Arc::new(Https::new(&api)?);
    let assets = assets.first().map(Into::into);
    let portal = Portal::new(Config { cluster: "dev".into(), api, region: None, explain: None, prices: None, assets });
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("http://{}{}", listener.local_addr()?, portal.sign_in_link("admin", administrator, None));
    portal.serve(listener, CancellationToken::new()).await?;
    Ok(())
}
