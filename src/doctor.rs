//! `kelson doctor`: checks this machine and its cluster, and names remedies.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use kelson_doctor::{Finding, Severity, cluster, machine};
use kelson_node::RuntimeEndpoint;
use kelson_server::DataDir;
use kelson_wire::kube::RestConfig;

use crate::output::{self, OutputFormat};

#[derive(Args)]
pub struct DoctorOptions {
    /// What to check [default: what runs on this machine, or else server and node].
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<Part>,
    /// Data directory of the server.
    #[arg(long, default_value = "/var/lib/kelson/server", value_name = "DIR")]
    data_dir: PathBuf,
    /// Data directory of a node that is no server.
    #[arg(long, default_value = "/var/lib/kelson/node", value_name = "DIR")]
    node_dir: PathBuf,
    /// An administrator's kubeconfig; with it only the cluster is checked by default [default: the server's].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Further folders with programs and network plugins, searched first.
    #[arg(long, value_name = "DIR")]
    program_dir: Vec<PathBuf>,
    /// CRI socket of the runtime that a new node is to use.
    #[arg(long, value_name = "SOCKET")]
    container_runtime_endpoint: Option<RuntimeEndpoint>,
    /// Port of the Kubernetes API, which must be free for a new server.
    #[arg(long, default_value_t = 6443, value_name = "PORT")]
    api_port: u16,
    /// Port of the store, which must be free for a new server.
    #[arg(long, default_value_t = 2380, value_name = "PORT")]
    peer_port: u16,
    #[arg(long, short = 'o', value_enum, default_value_t)]
    output: OutputFormat,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Server,
    Node,
    Cluster,
}

/// Prints the findings, and fails if one has failed.
pub async fn run(options: DoctorOptions) -> Result<()> {
    let server = DataDir::new(&options.data_dir);
    // A folder that only root may read counts as used.
    let exists = |path: &Path| path.try_exists().unwrap_or(true);
    let is_server = exists(&server.admin_kubeconfig());
    let node_dir = [server.node(), options.node_dir.clone()].into_iter().find(|folder| exists(folder));
    let parts = match (is_server, node_dir.is_some()) {
        _ if !options.only.is_empty() => options.only.clone(),
        _ if options.kubeconfig.is_some() => vec![Part::Cluster],
        (true, true) => vec![Part::Server, Part::Node, Part::Cluster],
        (true, false) => vec![Part::Server, Part::Cluster],
        (false, true) => vec![Part::Node],
        (false, false) => vec![Part::Server, Part::Node],
    };
    let mut findings = Vec::new();
    if parts != [Part::Cluster] {
        findings.push(machine::clock());
    }
    if parts.contains(&Part::Server) {
        let ports = [(options.api_port, "--api-port"), (options.peer_port, "--peer-port")];
        findings.extend(machine::server(server.path(), if is_server { &[] } else { &ports }));
    }
    if parts.contains(&Part::Node) {
        let folder = node_dir.as_ref().unwrap_or(&options.node_dir);
        findings.extend(machine::node_with(&options.program_dir, folder, options.container_runtime_endpoint));
    }
    if parts.contains(&Part::Cluster) {
        let is_on_node = options.kubeconfig.is_none() && node_dir.is_some();
        let config = RestConfig::load(&options.kubeconfig.unwrap_or_else(|| server.admin_kubeconfig()));
        let config =
            config.map_err(|error| anyhow::anyhow!("{error}; run this as root on a server, or set --kubeconfig"));
        findings.extend(cluster::check_context(&config?, is_on_node).await);
    }
    match options.output {
        OutputFormat::Json => output::print_json(&findings)?,
        OutputFormat::Table => print(&findings),
    }
    let failed = findings.iter().filter(|finding| finding.severity == Severity::Failed).count();
    ensure!(failed == 0, "{failed} of {} checks failed", findings.len());
    Ok(())
}

fn print(findings: &[Finding]) {
    let width = findings.iter().map(|finding| finding.check.len()).max().unwrap_or(0);
    for Finding { check, severity, detail, remedy } in findings {
        let severity = format!("{severity:?}").to_lowercase();
        println!("{}", format!("{severity:7}  {check:width$}  {detail}").trim_end());
        if !remedy.is_empty() {
            println!("{:7}  {:width$}  remedy: {remedy}", "", "");
        }
    }
}
