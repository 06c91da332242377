//! Translates the flags and variables of etcd 3.5 and 3.6 to the flags of 3.7, which Kelson's store has.

use anyhow::Result;

use super::static_pod::{StaticPod, split_flag};

/// Experimental flags that have become feature gates.
const GATES: [(&str, &str); 6] = [
    ("compact-hash-check-enabled", "CompactHashCheck"),
    ("enable-lease-checkpoint", "LeaseCheckpoint"),
    ("enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("initial-corrupt-check", "InitialCorruptCheck"),
    ("stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    ("txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
];

/// Optional settings that a layout changes or omits. Their variables become flags, because a store refuses to get a
/// setting in both ways.
const REWRITTEN: [&str; 7] = [
    "cipher-suites",
    "feature-gates",
    "initial-cluster",
    "initial-cluster-state",
    "listen-metrics-urls",
    "tls-max-version",
    "tls-min-version",
];

/// A flag, from the command line or from a variable.
pub struct Setting {
    pub flag: String,
    pub value: String,
    pub variable: Option<String>,
}

/// What a setting is in etcd 3.7.
#[derive(PartialEq)]
pub enum Successor<'a> {
    Flag(&'a str),
    Gate(&'static str),
    Removed,
    Unknown,
}

impl Setting {
    pub fn successor(&self) -> Successor<'_> {
        let name = self.flag.strip_prefix("experimental-").unwrap_or(&self.flag);
        let is_for_v2 =
            matches!((name, self.value.as_str()), ("enable-v2" | "proxy", _) | ("v2-deprecation", "not-yet"));
        match GATES.iter().find(|(flag, _)| *flag == name) {
            Some((_, gate)) => Successor::Gate(gate),
            None if is_for_v2 || name.starts_with("proxy-") => Successor::Removed,
            None if name != "version" && kelson_store::FLAGS.iter().any(|flag| flag.name == name) => {
                Successor::Flag(name)
            }
            None if name != self.flag => Successor::Removed,
            None => Successor::Unknown,
        }
    }

    /// As the manifest spells it.
    pub fn name(&self) -> String {
        self.variable.clone().unwrap_or_else(|| format!("--{}", self.flag))
    }
}

/// The variables `ETCD_*` that have a value, and then the flags.
pub fn settings(pod: &StaticPod) -> Vec<Setting> {
    let variables = pod.container().env().iter().filter(|entry| !entry.value().is_empty()).filter_map(|entry| {
        let flag = entry.name().strip_prefix("ETCD_")?.to_lowercase().replace('_', "-");
        Some(Setting { flag, value: entry.value().into(), variable: Some(entry.name().into()) })
    });
    let flags = pod.command().into_iter().skip(1).map(|word| {
        let (flag, value) = split_flag(&word);
        Setting { flag: flag.into(), value: if word.contains('=') { value } else { "true" }.into(), variable: None }
    });
    variables.chain(flags).collect()
}

/// Changes the pod of etcd so that etcd 3.7 would start with the same settings.
pub fn translate(pod: &mut StaticPod) -> Result<()> {
    let mut outdated = settings(pod);
    outdated.retain(|setting| match setting.successor() {
        Successor::Flag(name) => name != setting.flag || (setting.variable.is_some() && REWRITTEN.contains(&name)),
        Successor::Gate(_) | Successor::Removed => true,
        Successor::Unknown => false,
    });
    for setting in &outdated {
        match &setting.variable {
            Some(variable) => pod.remove_variable(variable)?,
            None => pod.remove_flag(&setting.flag)?,
        }
    }

    let mut gates = Vec::new();
    for setting in &outdated {
        match setting.successor() {
            Successor::Flag(name) => pod.set_flag(name, &setting.value)?,
            Successor::Gate(gate) => gates.push(format!("{gate}={}", setting.value)),
            Successor::Removed | Successor::Unknown => {}
        }
    }
    if !gates.is_empty() {
        gates.extend(pod.flag("feature-gates").map(String::from));
        pod.set_flag("feature-gates", &gates.join(","))?;
    }
    Ok(())
}
