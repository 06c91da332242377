//! The program's own help, with the commands grouped by use, and `kelson help`.

use std::fmt::Write;
use std::os::unix::process::CommandExt;

use anyhow::{Context, Result};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command};
use kelson_programs::flags::tool::ToolFlag;

/// Headings, with the commands below them.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Test against Kubernetes",
        &["cluster", "dev", "run", "envtest", "tools", "kind", "docker", "setup-envtest", "stack"],
    ),
    ("Find bugs in an operator", &["check", "chaos"]),
    (
        "Replace etcd or the control plane",
        &["adopt", "store", "migrate", "snapshot", "apiserver", "controllers", "nodesim"],
    ),
    ("Schedule pods and share GPUs", &["scheduler", "explain", "replay"]),
    ("Run a cluster on your own machines", &["server", "node", "deploy", "doctor", "uninstall"]),
    ("Run AKS scripts offline", &["cloud", "vm"]),
    ("Other commands", &["portal", "logs", "alerts", "bench", "completion", "version", "help"]),
];

/// Parses the command line. After help or a mistake, the process ends.
pub fn parse(program: Command, arguments: &[String]) -> ArgMatches {
    let mut program = grouped(program);
    program.try_get_matches_from_mut(std::env::args_os()).unwrap_or_else(|mut error| {
        // kind and kubectl have the verb first, as in `create cluster`.
        if let (ErrorKind::InvalidSubcommand, [verb, noun, ..]) = (error.kind(), arguments)
            && program.find_subcommand(noun).is_some_and(|noun| noun.find_subcommand(verb).is_some())
        {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(format!("{noun} {verb}")));
        }
        // kind and az have a flag for the name.
        let has_flag = error.get(ContextKind::InvalidArg).is_some_and(|argument| argument.to_string() == "--name");
        if error.kind() == ErrorKind::UnknownArgument && has_flag && takes_name(&program, arguments) {
            let tip = "write the name without '--name'".into();
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
        }
        error.exit()
    })
}

/// Whether the subcommand in `arguments` has a positional argument `NAME`.
fn takes_name(program: &Command, arguments: &[String]) -> bool {
    let command = arguments.iter().fold(program, |command, word| command.find_subcommand(word).unwrap_or(command));
    command.get_positionals().any(|argument| argument.get_value_names().is_some_and(|names| names == ["NAME"]))
}

/// clap has one heading for all subcommands, so the template has the list.
fn grouped(program: Command) -> Command {
    let header = program.get_styles().get_header();
    let literal = program.get_styles().get_literal();
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();

    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}

/// Replaces the process with `kelson NAMES --help`, because some commands have parsers of their own.
pub fn show(program: &Command, names: &[String]) -> Result<()> {
    let mut command = program;
    for name in names {
        // Any other word could be an argument, after which `--help` is one too.
        command = command
            .find_subcommand(name)
            .with_context(|| format!("there is no help for `{}`: `kelson help` lists the commands", names.join(" ")))?;
    }
    Err(std::process::Command::new(std::env::current_exe()?).arg0("kelson").args(names).arg("--help").exec().into())
}

/// A flag of kind or setup-envtest in clap's terms, for help and completions.
pub fn tool_argument(flag: &ToolFlag) -> Arg {
    let argument = Arg::new(flag.name).long(flag.name).short(flag.shorthand).help(flag.help);
    match flag.value_name {
        Some(name) => argument.value_name(name),
        None => argument.action(ArgAction::SetTrue),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn each_command_is_in_one_group() {
        let program = Cli::command();
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }
}
