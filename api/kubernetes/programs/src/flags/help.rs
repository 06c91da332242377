//! Help and version, in the form that tools read from kube-apiserver.

use super::table::{Flag, FlagEffect, Program, Section};
use super::value::FlagKind;

const RELEASE: (u32, u32, u32) = kelson_kube::KubernetesVersion::NEWEST.numbers();

/// What `--version=<value>` prints; `None` if the server is to run.
pub fn version(value: &str) -> Option<String> {
    let (major, minor, patch) = RELEASE;
    match value {
        "true" => Some(format!("Kubernetes v{major}.{minor}.{patch}\n")),
        "raw" => Some(format!(
            "version.Info{{Major:\"{major}\", Minor:\"{minor}\", GitVersion:\"v{major}.{minor}.{patch}\", Platform:\"{}/{}\"}}\n",
            std::env::consts::OS,
            std::env::consts::ARCH
        )),
        _ => None,
    }
}

/// Every flag, by section. No line begins with a flag that does not exist: envtest looks for `--insecure-port`.
pub fn help(program: impl Into<Program>) -> String {
    let program = program.into();
    let mut text = format!("{}\n\nUsage:\n  {} [flags]\n", program.title, program.command);
    let mut section = None;
    for flag in listed(program) {
        if section != Some(flag.section) {
            section = Some(flag.section);
            text.push_str(&format!("\n{} flags:\n\n", title(flag.section)));
        }
        text.push_str(&entry(flag, program));
    }
    text.push_str("  -h, --help\n                Prints this text.\n");
    text
}

/// The flags that help lists. `kelson apiserver` lists those that have an effect.
pub fn listed(program: Program) -> impl Iterator<Item = &'static Flag> {
    let is_listed = |flag: &&Flag| match flag.effect {
        FlagEffect::Same => true,
        FlagEffect::None | FlagEffect::Refused => !program.is_kelson,
        FlagEffect::Deprecated(_) => false,
    };
    let mut flags: Vec<_> = program.flags().filter(is_listed).collect();
    flags.sort_by_key(|flag| flag.section);
    flags.into_iter()
}

fn entry(flag: &Flag, program: Program) -> String {
    let none = match flag.effect {
        FlagEffect::None => " No effect here.",
        FlagEffect::Refused => " Not supported.",
        _ => "",
    };
    let default = flag.default_for(program);
    let default = if default.is_empty() { String::new() } else { format!(" (default {default})") };
    let kind = takes(flag.kind);
    let space = if kind.is_empty() { "" } else { " " };
    format!("      --{}{space}{kind}\n                {}{none}{default}\n", flag.name, flag.help)
}

fn title(section: Section) -> &'static str {
    match section {
        Section::Kelson => "Kelson",
        Section::Generic => "Generic",
        Section::Election => "Leader election",
        Section::Controllers => "Controller",
        Section::Etcd => "Etcd",
        Section::Serving => "Secure serving",
        Section::Audit => "Auditing",
        Section::Features => "Features",
        Section::Authentication => "Authentication",
        Section::Authorization => "Authorization",
        Section::Api => "API enablement",
        Section::Egress => "Egress selector",
        Section::Admission => "Admission",
        Section::Metrics => "Metrics",
        Section::Logs => "Logs",
        Section::Misc => "Misc",
        Section::Traces => "Traces",
        Section::Global => "Global",
    }
}

/// What a flag takes, in pflag's words.
fn takes(kind: FlagKind) -> &'static str {
    match kind {
        FlagKind::Bool => "",
        FlagKind::Int32 => "int32",
        FlagKind::Int => "int",
        FlagKind::Float => "float",
        FlagKind::Duration => "duration",
        FlagKind::Text => "string",
        FlagKind::Ip => "ip",
        FlagKind::Address => "address",
        FlagKind::List => "strings",
        FlagKind::Texts => "stringArray",
        FlagKind::Ports => "portRange",
        FlagKind::Pair | FlagKind::Pairs => "mapStringString",
        FlagKind::Switches => "mapStringBool",
        FlagKind::Version => "version[=true]",
    }
}

/// The flags as the rows of a Markdown table, for the documentation.
#[cfg(test)]
pub fn table(flags: &[Flag]) -> String {
    let mut text = String::from("| flag | takes | default | meaning |\n|---|---|---|---|\n");
    for flag in flags {
        let takes = if takes(flag.kind).is_empty() { "switch" } else { takes(flag.kind) };
        let upstream = (!flag.default.is_empty()).then(|| format!("`{}`", flag.default));
        let kelson = flag.kelson_default.map(|default| format!("kelson: `{default}`"));
        let default = upstream.into_iter().chain(kelson).collect::<Vec<_>>().join("; ");
        let effect = match flag.effect {
            FlagEffect::Same => "",
            FlagEffect::None => "**no effect.** ",
            FlagEffect::Refused => "**error.** ",
            FlagEffect::Deprecated(_) => "**deprecated, no effect.** ",
        };
        text.push_str(&format!(
            "| `--{}` | {takes} | {default} | {effect}{} |\n",
            flag.name,
            flag.help.replace('|', "\\|")
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apiserver::ProgramName;

    #[test]
    fn version_is_upstreams() {
        assert_eq!(version("true").unwrap(), "Kubernetes v1.37.3\n");
        assert_eq!(version(""), None);
    }

    #[test]
    fn help_has_every_flag_and_envtest_finds_no_insecure_port() {
        let help = help(ProgramName::KubeApiserver);
        for flag in Program::from(ProgramName::KubeApiserver)
            .flags()
            .filter(|flag| !matches!(flag.effect, FlagEffect::Deprecated(_)))
        {
            assert!(help.contains(&format!("--{}", flag.name)), "{}", flag.name);
        }
        assert!(!help.lines().any(|line| line.trim_start().starts_with("--insecure-port")));
    }

    #[test]
    fn help_of_kelson_apiserver_has_its_defaults_and_only_flags_with_an_effect() {
        let help = help(ProgramName::Kelson);
        assert!(help.contains("kelson apiserver [flags]") && help.contains("(default Node,RBAC)"), "{help}");
        assert!(
            !help.contains("--contention-profiling") && help.contains("--service-account-signing-endpoint"),
            "{help}"
        );
    }

    #[test]
    fn the_documented_table_is_this_one() {
        let documentation = include_str!("../../../../../docs/reference/kube-apiserver.md");
        let table = table(Program::from(ProgramName::KubeApiserver).tables[0]);
        assert!(documentation.contains(&table), "docs/reference/kube-apiserver.md should hold:\n{table}");
    }
}
