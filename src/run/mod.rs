//! `kelson run`: a local process plays a container of a simulated pod.

mod account;
pub mod family;
mod mounts;
pub mod namespaces;
mod ports;
mod process;
mod target;
mod volumes;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use kelson_nodesim::local_process::{ContainerSetup, MountedVolume, SetupEvent};
use tokio::process::Command;

use self::mounts::PodFolder;
use self::process::{Process, Signals};
use self::target::{Attached, Target};
pub use self::target::{Workload, find_container};
use self::volumes::Volumes;
use crate::client::ClientOptions;
use crate::{interval, log_filter, runtime};

#[derive(Args)]
pub struct RunOptions {
    #[command(flatten)]
    client: ClientOptions,
    /// The pod to play: deployment/NAME, statefulset/NAME, daemonset/NAME, replicaset/NAME or pod/NAME.
    #[arg(value_name = "KIND/NAME", value_parser = Workload::parse)]
    workload: Workload,
    /// Namespace of the pod [default: that of the context].
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Container to play [default: the one that kubectl chooses].
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Longest wait for the pod and its volumes.
    #[arg(long, default_value = "1m", value_name = "DURATION", value_parser = interval::parse_positive)]
    timeout: Duration,
    /// Do not pass the container's arguments to a program that has none.
    #[arg(long)]
    no_args: bool,
    /// Show the volumes only below $KELSON_POD_ROOT, for machines without user namespaces.
    #[arg(long)]
    no_mounts: bool,
    /// For `kelson check`: where the pod's files go. TMPDIR would also change paths of the program.
    #[arg(long, hide = true)]
    temp_dir: Option<PathBuf>,
    /// For `kelson check`: a variable that the container's must not replace.
    #[arg(long, hide = true)]
    keep_env: Vec<String>,
    /// The program. Without arguments of its own it gets those of the container.
    #[arg(last = true, required = true, value_name = "PROGRAM")]
    command: Vec<OsString>,
}

/// Runs the program, and returns its exit code. The caller must have no other thread, because of the user namespace.
pub fn main(options: &RunOptions, log: &str) -> Result<ExitCode> {
    tracing_subscriber::fmt()
        .with_env_filter(log_filter::parse(log)?)
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let parent = options.temp_dir.clone().unwrap_or_else(std::env::temp_dir);
    let folder = if options.no_mounts { PodFolder::plain(&parent)? } else { PodFolder::private(&parent)? };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")?;
    runtime::run(runtime, Box::pin(play(options, &folder)))
}

async fn play(options: &RunOptions, folder: &PodFolder) -> Result<ExitCode> {
    let mut signals = Signals::new()?;
    let context = options.client.context()?;
    let namespace = options.namespace.as_ref().unwrap_or(&context.namespace);
    let server = account::server_variables(&context)?;
    let target = Target::new(&context, namespace, &options.workload, options.container.as_deref())?;
    let Attached { pod, mut connection, mut setup } = tokio::select! {
        attached = target.attach(options.timeout) => attached?,
        _ = signals.next() => bail!("interrupted"),
    };

    let mut volumes = Volumes::new(folder.path().join("volumes"));
    report_empty_volumes(&setup);
    volumes.update(std::mem::take(&mut setup.volumes))?;
    let mut mounts = setup.mounts.iter().map(|mount| volumes.mount(mount)).collect::<Result<Vec<_>>>()?;
    mounts.push(account::write_kubeconfig(&context, namespace, folder, &mounts)?);

    let mut command = command(options, &setup)?;
    command.envs(server).env("KUBECONFIG", folder.visible(account::KUBECONFIG));
    command.envs(setup.variables.get_key_value("KUBECONFIG"));
    folder.mount_for(&mut command, mounts)?;
    let grace = pod.spec().termination_grace_period_seconds().unwrap_or(0).unsigned_abs();
    eprintln!("kelson run: playing pod {namespace}/{}", pod.metadata().name());
    let mut process = Process::start(command, Duration::from_secs(grace), folder.path())?;
    tokio::spawn(ports::serve(connection.ports, process.family.clone()));

    let mut failure = None;
    loop {
        tokio::select! {
            code = process.wait() => return failure.map_or(code, Err),
            signal = signals.next() => process.forward(signal),
            event = connection.setup.next(), if failure.is_none() => {
                failure = apply(event, &mut volumes).context("the program was stopped").err();
                if failure.is_some() {
                    process.terminate();
                }
            }
        }
    }
}

fn apply(event: SetupEvent, volumes: &mut Volumes) -> Result<()> {
    match event {
        SetupEvent::Ready(setup) => volumes.update(setup.volumes),
        SetupEvent::Ended(why) => bail!(why),
        _ => Ok(()),
    }
}

fn command(options: &RunOptions, setup: &ContainerSetup) -> Result<Command> {
    let (program, arguments) = options.command.split_first().context("name a program after --")?;
    let mut command = Command::new(program);
    command.args(arguments).envs(setup.variables.iter().filter(|(name, _)| !options.keep_env.contains(name)));

    if arguments.is_empty() && !options.no_args && !setup.arguments.is_empty() {
        // They may have the values of Secrets, so they are not shown.
        eprintln!("kelson run: passing the container's arguments (--no-args leaves them out)");
        command.args(&setup.arguments);
    }
    Ok(command)
}

fn report_empty_volumes(setup: &ContainerSetup) {
    for (name, _) in setup.volumes.iter().filter(|(_, volume)| **volume == MountedVolume::NotSimulated) {
        eprintln!("kelson run: the volume {name} is not simulated: it starts empty, and ends with this command");
    }
}
