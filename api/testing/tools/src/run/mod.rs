//! `kelson run`: a local process plays a container of a simulated pod.

mod account;
pub(crate) mod family;
pub(crate) mod mounts;
pub(crate) mod namespaces;
mod ports;
mod process;
mod target;
mod volumes;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use kelson_nodesim::local_process::{ContainerSetup, MountedVolume, SetupEvent};
use kelson_process::runtime;
use kelson_wire::kube::RestConfig;
use tokio::process::Command;

use self::mounts::PodFolder;
use self::process::{Process, Signals};
pub use self::target::Workload;
pub(crate) use self::target::find_container;
use self::target::{Attached, Target};
use self::volumes::Volumes;

/// A program, and the container that it plays.
pub struct RunOptions<'a> {
    /// The cluster, and the namespace of the pod.
    pub context: RestConfig,
    pub workload: &'a Workload,
    pub container: Option<&'a str>,
    /// Longest wait for the pod and its volumes.
    pub timeout: Duration,
    /// Whether a program without arguments gets those of the container.
    pub passes_arguments: bool,
    /// Whether the volumes appear at their paths, which needs a mount namespace.
    pub has_mounts: bool,
    /// The parent of the folder with the pod's files.
    pub temp_dir: PathBuf,
    /// Variables that those of the container do not replace.
    pub keep_env: &'a [String],
    pub command: &'a [OsString],
}

/// Runs the program, and returns its exit code. The caller must have no other thread, because of the user namespace.
pub fn main(options: &RunOptions) -> Result<ExitCode> {
    let parent = &options.temp_dir;
    let folder = if options.has_mounts { PodFolder::private(parent)? } else { PodFolder::plain(parent)? };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")?;
    runtime::run(runtime, Box::pin(play(options, &folder)))
}

async fn play(options: &RunOptions<'_>, folder: &PodFolder) -> Result<ExitCode> {
    let mut signals = Signals::new()?;
    let context = &options.context;
    let namespace = &context.namespace;
    let server = account::server_variables(context)?;
    let target = Target::new(context, options.workload, options.container)?;
    let Attached { pod, mut connection, mut setup } = tokio::select! {
        attached = target.attach(options.timeout) => attached?,
        _ = signals.next() => bail!("interrupted"),
    };

    let mut volumes = Volumes::new(folder.path().join("volumes"));
    report_empty_volumes(&setup);
    volumes.update(std::mem::take(&mut setup.volumes))?;
    let mut mounts = setup.mounts.iter().map(|mount| volumes.mount(mount)).collect::<Result<Vec<_>>>()?;
    mounts.push(account::write_kubeconfig(context, folder, &mounts)?);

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

    if arguments.is_empty() && options.passes_arguments && !setup.arguments.is_empty() {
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
