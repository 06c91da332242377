//! From flags to a serving API server, until a signal.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use kelson_common::tasks::Tasks;
use kelson_generic::egress::{ProxyVariables, Routing};
use kelson_kube::interceptor::Interceptor;
use kelson_kube::{Gateway, GatewayOptions};
use kelson_kubectl::kubeconfig;
use kelson_process::{listen, shutdown};
use kelson_wire::remote::RemoteStore;
use kelson_wire::store::StoreError;
use tokio::net::TcpListener;

use super::reload::CertificateFiles;
use super::values::FlagValues;
use super::{adopted, certificates, settings, store};
use crate::certificates::Certificates;
use crate::envtest::{Components, faults};

/// How long the store may be out of reach at the start. Installers start both at the same time.
const STORE_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two attempts to reach the store.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Serves until SIGINT or SIGTERM.
///
/// # Errors
/// If the address is taken, a file cannot be used or the store is out of reach.
pub async fn run(values: &FlagValues) -> Result<()> {
    let stop = shutdown::token()?;
    if let Some(file) = values.optional("kubeconfig").map(PathBuf::from) {
        kubeconfig::check(&file)?;
    }
    let listener = bind(values)?;
    let address = listener.local_addr()?;
    let advertised = match values.text("advertise-address").as_str() {
        "" => listen::reachable(address.ip()),
        address => address.parse()?,
    };
    let mut followed = CertificateFiles::new(values)?;
    let managed = open_managed_pki(values, address)?;
    let mut config = settings::config(values, managed.as_ref(), SocketAddr::new(advertised, address.port()))?;
    let identity = certificates::serving_identity(values, managed.as_ref(), &config)?;
    let tls = certificates::server_tls(values, &identity, &config)?;
    let components = if values.is_kelson() { None } else { Components::from_environment(&mut config, &identity)? };
    let store = store::main(values)?;
    let config = kelson_kube::Config { flags: values.all(), ..config };
    let faults = if values.is_kelson() { None } else { faults::from_environment() };
    let mut options = settings::options(values, config.advertise)?;
    options.interceptor =
        faults.clone().map(|faults| faults as Arc<dyn Interceptor>).or_else(|| adopted::guard(values));
    let gateway = tokio::select! {
        started = start(values, store, config, options) => started?,
        () = stop.cancelled() => return Ok(()),
    };
    let mut admin_kubeconfig = None;
    if let Some(managed) = &managed {
        followed.keep_serving(identity);
        admin_kubeconfig = Some(write_kubeconfigs(values, managed)?);
    }
    let mut tasks = Tasks::default();
    if let Some(components) = components {
        stop.run_until_cancelled(components.start(&gateway, &mut tasks)).await.transpose()?;
    }
    tasks.start("certificates", followed.follow(gateway.clone(), tls.clone(), tasks.token()));
    tasks.start("API server", gateway.serve(listener, tls, tasks.token()));
    tracing::info!("Serving securely on {address}");
    if values.is_kelson() {
        println!("serving Kubernetes clients on https://{address}");
        if let Some(file) = admin_kubeconfig {
            println!("kubeconfig {}", file.display());
        }
        return shutdown::until_stopped(stop, tasks).await;
    }
    tokio::select! {
        () = stop.cancelled() => {}
        failure = tasks.failed() => return Err(failure.into()),
    }
    faults.iter().for_each(|faults| faults.log_counts());
    Ok(tasks.stop().await?)
}

fn bind(values: &FlagValues) -> Result<TcpListener> {
    let address = match values.text("api-listen").as_str() {
        "" => SocketAddr::new(values.text("bind-address").parse()?, u16::try_from(values.number("secure-port"))?),
        address => address.parse()?,
    };
    if values.is_kelson() {
        let is_split = values.is_set("bind-address") || values.is_set("secure-port");
        return listen::on(address, if is_split { "--bind-address and --secure-port" } else { "--api-listen" });
    }
    let bound = listen::bind(address);
    bound.with_context(|| format!("failed to create listener: failed to listen on {address}: listen tcp {address}"))
}

/// The authority in `--cert-dir`, for a server at `address`; `None` without `--manage-pki`.
fn open_managed_pki(values: &FlagValues, address: SocketAddr) -> Result<Option<Certificates>> {
    if !values.switch("manage-pki") {
        return Ok(None);
    }
    let ranges = settings::service_ranges(values).map_err(anyhow::Error::msg)?;
    Ok(Some(Certificates::open(Path::new(&values.text("cert-dir")), address)?.with_service_ranges(&ranges)))
}

/// Writes the kubeconfigs of the administrator and of the components, and returns the path of the first.
fn write_kubeconfigs(values: &FlagValues, managed: &Certificates) -> Result<PathBuf> {
    let named = values.optional("kubeconfig").map(PathBuf::from);
    let own = Path::new(&values.text("cert-dir")).join("admin.kubeconfig");
    match &named {
        // The context stays in the file: the next start serves the same clients.
        Some(file) => kubeconfig::add(file, &managed.admin()?)?.keep(),
        None => managed.write_admin(&own)?,
    }
    managed.write_components()?;
    Ok(named.unwrap_or(own))
}

/// Starts the gateway. Under the name `kube-apiserver` it waits for a store that is not up yet.
async fn start(
    values: &FlagValues,
    store: Arc<RemoteStore>,
    config: kelson_kube::Config,
    options: GatewayOptions,
) -> Result<Gateway> {
    if values.is_kelson() {
        return match Gateway::start_with_options(store, config, options).await {
            Err(kelson_kube::Error::Store(StoreError::Unavailable(cause))) => Err(anyhow!(
                "the store at {} does not answer: {cause}; start it first, or correct --etcd-servers",
                values.list("etcd-servers").join(", ")
            )),
            started => started.context("API server"),
        };
    }
    let deadline = tokio::time::Instant::now() + STORE_TIMEOUT;
    let routing = Routing::Proxied(Arc::new(ProxyVariables::from_environment()));
    loop {
        match routing.clone().scope(Gateway::start_with_options(store.clone(), config.clone(), options.clone())).await {
            Ok(gateway) => {
                gateway.wait_registered().await;
                return Ok(gateway);
            }
            Err(kelson_kube::Error::Store(error)) if tokio::time::Instant::now() < deadline => {
                tracing::warn!(%error, "the store is out of reach, retrying");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}
