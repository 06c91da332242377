//! The list of subcommands. The flags of each are in its own module: those of `kelson apiserver` in
//! `apiserver/flags.rs`, those of `kelson store` in `api/store/member/src/flags.rs`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::log_filter;

/// A Kubernetes-compatible control plane in one program.
#[derive(Parser)]
#[command(name = "kelson", version, arg_required_else_help = true, disable_help_subcommand = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,

    /// What to log, as a filter: a level, or `target=level` pairs separated by commas.
    #[arg(long, global = true, env = log_filter::VARIABLE, default_value = log_filter::DEFAULT, value_name = "FILTER")]
    pub log: String,
}

#[derive(Subcommand)]
pub enum Command {
    /// A whole cluster in one process: store, API server, controllers, scheduler, simulated nodes.
    Dev(crate::dev::DevOptions),
    /// A server of a highly available cluster on your own machines, with real containers.
    Server(Box<crate::server::Server>),
    /// Check this machine and its cluster, and name a remedy for each fault.
    Doctor(crate::doctor::DoctorOptions),
    /// Remove the server or node of this machine, with its containers and its data.
    Uninstall(crate::uninstall::UninstallOptions),
    /// The etcd-compatible store alone, with etcd's own flags (`kelson store --help`).
    #[command(disable_help_flag = true)]
    Store {
        /// etcd's flags, environment (`ETCD_*`) and configuration file.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<String>,
    },
    /// The Kubernetes API server on any etcd v3 endpoint, with kube-apiserver's flags (`kelson apiserver --help`).
    #[command(disable_help_flag = true)]
    Apiserver {
        /// kube-apiserver's flags.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<String>,
    },
    /// The controllers, against an API server.
    Controllers(crate::controllers::ControllersOptions),
    /// The scheduler, against an API server.
    Scheduler(crate::scheduler::Scheduler),
    /// Why the scheduler puts a pod where it does, or nowhere.
    #[command(subcommand)]
    Explain(crate::scheduler::Explain),
    /// Compare scheduler profiles on a trace or on the pods of a cluster, in virtual time.
    Replay(crate::replay::ReplayOptions),
    /// Simulated nodes, against an API server.
    Nodesim(crate::nodesim::NodesimOptions),
    /// A local program in place of a simulated pod: with its account, variables, files and webhook calls.
    Run(crate::run::RunOptions),
    /// Find bugs in an operator: run a scenario with a fault or a crash at each of its writes.
    Check(Box<crate::check::CheckOptions>),
    /// One run of a check: started by `kelson check`.
    #[command(hide = true)]
    CheckRun { folder: Option<PathBuf> },
    /// Nodes with real containers, beside or instead of simulated ones.
    #[command(subcommand)]
    Node(crate::node::NodeCommand),
    /// Failures of simulated nodes, and faults of the API server for chosen clients.
    Chaos(crate::chaos::Chaos),
    /// A region of managed clusters, for the Azure CLI and SDKs.
    Cloud(crate::cloud::Cloud),
    /// Named clusters in the background: create, list, change and delete them.
    Cluster(crate::cloud::Cluster),
    /// The control plane of a managed cluster: started by the region.
    #[command(hide = true)]
    CloudControlPlane,
    /// The VMs of a managed cluster: started by the region.
    #[command(hide = true)]
    CloudNodes(crate::cloud::Nodes),
    /// Other machines in the pools of managed clusters.
    #[command(subcommand)]
    Vm(crate::vm::VmCommand),
    /// Logs, events and audit records of a managed cluster, with filters or KQL.
    Logs(crate::logs::Logs),
    /// The web portal of a running cluster or region.
    #[command(subcommand, after_help = "Examples:\n  kelson portal link")]
    Portal(crate::portal::PortalCommand),
    /// Compose files and the services of a Swarm on a cluster.
    Stack(crate::stack::Stack),
    /// The cluster that an aks-engine API model describes.
    Deploy(crate::deploy::Deploy),
    /// Snapshots and continuous backups of a store: save, look at, restore.
    #[command(subcommand)]
    Snapshot(crate::snapshot::Snapshot),
    /// Move from an etcd: into a data directory for `kelson store`, or with --follow while its clients go on.
    Migrate(crate::snapshot::MigrateOptions),
    /// A directory that serves as KUBEBUILDER_ASSETS: the control plane of envtest suites.
    Envtest(crate::envtest::Envtest),
    /// A directory with `kind` and `setup-envtest`, and the variables that make a project use them.
    Tools(crate::envtest::Tools),
    /// Test clusters with kind's commands and configuration file (`kelson kind --help`).
    #[command(disable_help_flag = true)]
    Kind {
        /// kind's commands and flags.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
        arguments: Vec<String>,
    },
    /// The control plane of envtest suites with setup-envtest's commands (`kelson setup-envtest --help`).
    #[command(disable_help_flag = true)]
    SetupEnvtest {
        /// setup-envtest's commands and flags.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
        arguments: Vec<String>,
    },
    /// Measurements, each against real processes.
    #[command(subcommand)]
    Bench(crate::bench::BenchCommand),
    /// Print the completion script for a shell.
    Completion {
        #[arg(value_name = "SHELL")]
        shell: clap_complete::Shell,
    },
    /// Write the man pages into a directory.
    #[command(hide = true)]
    Man {
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}
