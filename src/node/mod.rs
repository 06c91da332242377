//! `kelson node`: machines with real containers, run by unmodified kubelet, containerd and kube-proxy.

mod credentials;
mod daemon;
mod files;
mod image;
mod join;
mod machine;
mod manifests;
mod mounts;
mod nat;
mod pause;
mod programs;
mod routes;
mod runtime;

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use kelson_wire::kube::{Client, Kubeconfig};
use serde_json::json;
use tokio::sync::oneshot;

use crate::tasks::Tasks;
use crate::{cli, parts, shutdown};
use files::{Layout, Preferences, Taint};
use join::Node;
use machine::Machine;
use programs::Programs;

/// Manifests of the cluster's DNS server, for nodes with real containers.
const DNS: &str = include_str!("coredns.yaml");
/// Its default address.
const DNS_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 10);

/// Commands of `kelson node`.
#[derive(Subcommand)]
pub enum NodeCommand {
    /// Print a kubeconfig with which machines can join the cluster.
    Token(Token),
    /// Run this Linux machine as a node, with real containers.
    Join(Box<Join>),
    /// End all containers of this machine's node, and delete its files.
    Leave(Leave),
    /// Print the manifests of CoreDNS, for `kubectl apply -f -`.
    Dns {
        /// Address of the DNS Service.
        #[arg(long, value_name = "IP", default_value_t = DNS_ADDRESS)]
        cluster_dns: Ipv4Addr,
    },
    /// Pack static programs into an image archive, without a registry or build tool.
    Image(image::Image),
}

#[derive(Args)]
pub struct Token {
    #[command(flatten)]
    client: cli::Client,
    /// URL at which the machines reach the API server [default: that of the kubeconfig].
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Time until which machines can join.
    #[arg(long, default_value = "24h", value_name = "DURATION", value_parser = cli::interval)]
    ttl: Duration,
}

#[derive(Args)]
pub struct Folders {
    /// Where the node keeps its files.
    #[arg(long, default_value = "/var/lib/kelson/node", value_name = "DIR")]
    data_dir: PathBuf,
    /// Further folders with programs and network plugins, searched first.
    #[arg(long, value_name = "DIR")]
    program_dir: Vec<PathBuf>,
}

#[derive(Args)]
pub struct Join {
    /// The file that `kelson node token` printed.
    #[arg(value_name = "KUBECONFIG")]
    bootstrap: PathBuf,
    #[command(flatten)]
    folders: Folders,
    /// Name of the node [default: the machine's host name].
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Address of the node [default: the machine's first one].
    #[arg(long, value_name = "IP")]
    node_ip: Option<IpAddr>,
    /// Label of the node.
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Taint of the node.
    #[arg(long, value_name = "KEY=VALUE:EFFECT")]
    taint: Vec<Taint>,
    /// Archive with images to import, as `docker save` writes them.
    #[arg(long, value_name = "FILE")]
    image: Vec<PathBuf>,
    /// Address of the cluster's DNS Service.
    #[arg(long, value_name = "IP", default_value_t = DNS_ADDRESS)]
    cluster_dns: Ipv4Addr,
}

#[derive(Args)]
pub struct Leave {
    #[command(flatten)]
    folders: Folders,
}

/// `kelson node`.
pub async fn run(command: NodeCommand) -> Result<()> {
    match command {
        NodeCommand::Token(options) => token(options).await,
        NodeCommand::Join(options) => join(*options).await,
        NodeCommand::Leave(options) => {
            let programs = Programs::find(&options.folders.program_dir)?;
            join::leave(&programs, &absolute(&options.folders.data_dir)?).await
        }
        NodeCommand::Dns { cluster_dns } => {
            print!("{}", DNS.replace(&DNS_ADDRESS.to_string(), &cluster_dns.to_string()));
            Ok(())
        }
        NodeCommand::Image(options) => image::run(&options),
    }
}

async fn token(options: Token) -> Result<()> {
    let (client, config) = parts::client(&options.client.kubeconfig, "kelson-node-token")?;
    let token = credentials::create_token(&client, options.ttl).await?;
    let server = options.server.unwrap_or(config.server);
    let kubeconfig = credentials::kubeconfig(&server, &config.certificate_authority, &json!({"token": token}));
    println!("{}", serde_json::to_string_pretty(&kubeconfig)?);
    Ok(())
}

async fn join(options: Join) -> Result<()> {
    let stop = shutdown::token()?;
    let bootstrap = Kubeconfig::load(&options.bootstrap)?;
    let node = Node {
        programs: Programs::find(&options.folders.program_dir)?,
        machine: Machine::new(options.name.as_deref(), options.node_ip)?,
        layout: Layout { folder: absolute(&options.folders.data_dir)? },
        preferences: Preferences {
            cluster_dns: options.cluster_dns,
            labels: options.label,
            taints: options.taint,
            frees_disk: true,
        },
        bootstrap,
        images: options.image,
        ends_containers: false,
    };
    println!("logs are in {}", node.layout.folder.join("log").display());
    let (sender, ready) = oneshot::channel();
    let mut tasks = Tasks::default();
    tasks.start("node", node.run(tasks.token(), sender));
    tokio::select! {
        Ok(()) = ready => parts::until_stopped(stop, tasks).await,
        failure = tasks.failed() => Err(failure),
        () = stop.cancelled() => tasks.stop().await,
    }
}

fn absolute(folder: &Path) -> Result<PathBuf> {
    std::path::absolute(folder).with_context(|| folder.display().to_string())
}

/// A node with real containers in the same process as its cluster (`kelson dev --real-node`).
pub struct Local {
    programs: Programs,
    machine: Machine,
    images: Vec<PathBuf>,
}

impl Local {
    /// Checks that this machine can be a node.
    ///
    /// # Errors
    /// Lists the programs that are missing, and where to get them.
    pub fn new(program_folders: &[PathBuf], images: Vec<PathBuf>) -> Result<Local> {
        let programs = Programs::find(program_folders)?;
        Ok(Local { programs, machine: Machine::new(None, None)?, images })
    }

    /// Address at which pods reach this machine.
    pub fn address(&self) -> IpAddr {
        self.machine.address
    }

    /// Name of the Node.
    pub fn name(&self) -> &str {
        &self.machine.name
    }

    /// Creates the credentials and CoreDNS, and prepares the node. Its containers end with it.
    ///
    /// # Errors
    /// What the API server refuses.
    pub async fn node(self, admin: &Client, server: &str, authority: &str, folder: &Path) -> Result<Node> {
        let token = credentials::create_token(admin, Duration::from_secs(3600)).await?;
        manifests::create(admin, DNS).await.context("CoreDNS")?;
        let bootstrap = Kubeconfig {
            server: server.into(),
            certificate_authority: authority.into(),
            token,
            ..Kubeconfig::default()
        };
        Ok(Node {
            programs: self.programs,
            machine: self.machine,
            layout: Layout { folder: folder.to_path_buf() },
            preferences: Preferences {
                cluster_dns: DNS_ADDRESS,
                labels: Vec::new(),
                taints: Vec::new(),
                // The disk of a developer's machine is often nearly full, and the cluster does not stay.
                frees_disk: false,
            },
            bootstrap,
            images: self.images,
            ends_containers: true,
        })
    }
}
