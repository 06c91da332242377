//! `--kubelet-arg` and `--kube-proxy-arg`: a user's flags for the programs of a node.

mod kube_proxy;
mod kubelet;
#[cfg(test)]
mod tests;

use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use crate::environment;
use crate::files::BRIDGE;
use crate::overrides::ProgramOverrides;
use crate::programs::NodePrograms;

/// One flag of a Go program.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Argument {
    name: String,
    value: String,
}

impl Argument {
    /// Reads `NAME=VALUE`, also after dashes. As in k3s, a name alone has the value `true`.
    fn parse(text: &str) -> Result<Argument> {
        let text = text.trim_start_matches('-');
        let (name, value) = text.split_once('=').unwrap_or((text, "true"));
        // Kubernetes' programs take an underscore for a dash.
        let name = name.replace('_', "-");
        let is_plain = name.chars().all(|character| character.is_ascii_alphanumeric() || character == '-');
        ensure!(is_plain && name.starts_with(char::is_alphanumeric), "expected NAME=VALUE, such as v=2");
        ensure!(!["help", "version"].contains(&name.as_str()), "{name} would end the program: remove it");
        Ok(Argument { name, value: value.into() })
    }

    fn pair(&self) -> String {
        format!("{}={}", self.name, self.value)
    }
}

/// A flag of the kubelet that leaves the node's identity as it is.
#[derive(Clone, Debug)]
pub struct KubeletArgument(Argument);

impl std::str::FromStr for KubeletArgument {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<KubeletArgument> {
        let argument = Argument::parse(text)?;
        kubelet::check(&argument)?;
        Ok(KubeletArgument(argument))
    }
}

/// A flag of kube-proxy, with the fields of its configuration that stand for it.
#[derive(Clone, Debug)]
pub struct ProxyArgument {
    argument: Argument,
    effect: kube_proxy::Effect,
}

impl std::str::FromStr for ProxyArgument {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<ProxyArgument> {
        let argument = Argument::parse(text)?;
        Ok(ProxyArgument { effect: kube_proxy::effect(&argument)?, argument })
    }
}

/// The settings that give these flags their effect.
pub(crate) fn overrides(kubelet: &[KubeletArgument], proxy: &[ProxyArgument]) -> ProgramOverrides {
    let mut overrides = ProgramOverrides {
        kubelet_flags: kubelet.iter().map(|flag| flag.0.pair()).collect(),
        fails_with_programs: !kubelet.is_empty() || !proxy.is_empty(),
        ..ProgramOverrides::default()
    };
    for ProxyArgument { argument, effect } in proxy {
        match effect {
            kube_proxy::Effect::Flag => overrides.kube_proxy_flags.push(argument.pair()),
            kube_proxy::Effect::Fields(paths, value) => {
                for path in *paths {
                    kube_proxy::set_field(&mut overrides.kube_proxy, path, value);
                }
            }
        }
    }
    overrides
}

/// Lets the installed programs check the flags, since only they know those of their version. Neither starts its work.
pub(crate) fn check(programs: &NodePrograms, kubelet: &[KubeletArgument], proxy: &[ProxyArgument]) -> Result<()> {
    if !kubelet.is_empty() {
        let flags = kubelet.iter().map(|flag| flag.0.pair()).chain(["version".into()]);
        dry_run(programs, "kubelet", flags)?;
    }
    // A cluster without kube-proxy does not need the program.
    if !proxy.is_empty() && programs.path("kube-proxy").is_absolute() {
        let own = [format!("pod-bridge-interface={BRIDGE}"), "write-config-to=/dev/null".into()];
        dry_run(programs, "kube-proxy", own.into_iter().chain(proxy.iter().map(|flag| flag.argument.pair())))?;
    }
    Ok(())
}

fn dry_run(programs: &NodePrograms, program: &str, flags: impl Iterator<Item = String>) -> Result<()> {
    let mut command = Command::new(programs.path(program));
    command.args(flags.map(|flag| format!("--{flag}"))).stdin(Stdio::null());
    command.env_clear().envs(environment::inherited());
    let output = command.output().with_context(|| format!("cannot start {program}"))?;
    if output.status.success() {
        return Ok(());
    }

    // The reason can stand before or after the usage, whose lines are indented.
    let printed = String::from_utf8_lossy(&output.stderr);
    let mut lines = printed.lines().filter(|line| !line.is_empty() && !line.starts_with(' '));
    let reason = lines.clone().find(|line| line.starts_with("Error")).or_else(|| lines.next_back());
    bail!("{program} refuses --{program}-arg (see `{program} --help`): {}", reason.unwrap_or("it gives no reason"))
}
