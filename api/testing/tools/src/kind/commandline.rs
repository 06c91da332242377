//! kind's commands and flags, read by cobra's rules.

use anyhow::{Result, bail};
use kelson_common::duration::GoDuration;
use kelson_common::text::closest;
use kelson_programs::flags::tool::{ToolArguments, ToolFlag, variable};

pub const DEFAULT_NAME: &str = "kind";

const GLOBAL: [ToolFlag; 3] = [
    ToolFlag::switch("help", "Print this help").short('h'),
    ToolFlag::switch("quiet", "Write nothing to standard error").short('q'),
    ToolFlag::text("verbosity", "N", "From 1 on, print the cluster file; from 3 on, debug logs")
        .short('v')
        .checked(|text| text.parse::<u32>().map(drop).map_err(|_| "expected a number from 0 on".into())),
];
const NAME: ToolFlag =
    ToolFlag::text("name", "NAME", "The cluster [env: KIND_CLUSTER_NAME] [default: kind]").short('n');
const KUBECONFIG: ToolFlag = ToolFlag::text("kubeconfig", "FILE", "In place of $KUBECONFIG or ~/.kube/config");
const INTERNAL: ToolFlag = ToolFlag::switch("internal", "With the address that nodes and pods of the network kind use");
const VERSION: ToolFlag = ToolFlag::switch("version", "Print the version");
const ALL: ToolFlag = ToolFlag::switch("all", "All clusters that kind has created").short('A');
const ALL_CLUSTERS: ToolFlag = ToolFlag::switch("all-clusters", "Those of all clusters").short('A');
const NODES: ToolFlag = ToolFlag::text("nodes", "NAMES", "Only these nodes, separated by commas");
const CREATE: [ToolFlag; 6] = [
    NAME,
    KUBECONFIG,
    ToolFlag::text("config", "FILE", "kind's configuration file, - for standard input"),
    ToolFlag::text("image", "IMAGE", "kindest/node with the version of Kubernetes as its tag"),
    ToolFlag::switch("retain", "Keep the cluster if its creation fails"),
    ToolFlag::text("wait", "DURATION", "Warn if the nodes take longer to be Ready. They are always waited for")
        .checked(|text| GoDuration::parse(text).map(drop).map_err(|error| error.to_string())),
];

const BUILD: [ToolFlag; 4] = [
    ToolFlag::text("image", "IMAGE", "The name for `kind create cluster --image` [default: kindest/node:latest]"),
    ToolFlag::text("type", "TYPE", "Only release is supported"),
    ToolFlag::text("arch", "NAME", "Only that of this machine is supported"),
    ToolFlag::text("base-image", "IMAGE", "Refused: nodes do not boot from an image"),
];

type Flags = &'static [ToolFlag];

/// A command, or a group of commands.
pub struct KindCommand {
    /// The words from `kind` on.
    pub path: &'static str,
    /// Stands for the operands in the help; empty if there are none.
    pub operands: &'static str,
    flags: Flags,
    pub about: &'static str,
}

const fn command(path: &'static str, operands: &'static str, flags: Flags, about: &'static str) -> KindCommand {
    KindCommand { path, operands, flags, about }
}

const COMMANDS: &[KindCommand] = &[
    command("kind", "", &[VERSION], "Kelson's test clusters, with the commands of kind"),
    command("kind build", "", &[], "Prepare a node image"),
    command("kind build node-image", "VERSION", &BUILD, "Download the programs of a release, and give it a name"),
    command("kind completion", "SHELL", &[], "Print the completion script for bash, zsh, fish or powershell"),
    command("kind create", "", &[], "Create a cluster"),
    command("kind create cluster", "", &CREATE, "Create a cluster, and make it the current context"),
    command("kind delete", "", &[], "Delete clusters"),
    command("kind delete cluster", "", &[NAME, KUBECONFIG], "Delete a cluster and its context, if it exists"),
    command("kind delete clusters", "NAME", &[KUBECONFIG, ALL], "Delete several clusters"),
    command("kind export", "", &[], "Export a kubeconfig or logs"),
    command("kind export kubeconfig", "", &[NAME, KUBECONFIG, INTERNAL], "Make a cluster the current context"),
    command("kind export logs", "DIR", &[NAME], "Copy all logs to a directory, by default a temporary one"),
    command("kind get", "", &[], "Print clusters, nodes or a kubeconfig"),
    command("kind get clusters", "", &[], "List the clusters"),
    command("kind get kubeconfig", "", &[NAME, INTERNAL], "Print the kubeconfig of a cluster"),
    command("kind get nodes", "", &[NAME, ALL_CLUSTERS], "List the nodes of a cluster"),
    command("kind load", "", &[], "Load images into nodes"),
    command("kind load docker-image", "IMAGE", &[NAME, NODES], "Load images from Docker"),
    command("kind load image-archive", "FILE", &[NAME, NODES], "Load images from archives"),
    command("kind version", "", &[], "Print the version"),
];

impl KindCommand {
    /// `kind` itself.
    pub const ROOT: &KindCommand = &COMMANDS[0];

    pub fn name(&self) -> &'static str {
        self.path.rsplit(' ').next().unwrap_or_default()
    }

    pub fn children(&self) -> impl Iterator<Item = &'static KindCommand> {
        COMMANDS.iter().filter(|child| child.path.rsplit_once(' ').is_some_and(|(parent, _)| parent == self.path))
    }

    /// Its own flags, and those of all commands.
    pub fn flags(&self) -> Vec<ToolFlag> {
        [self.flags, &GLOBAL].concat()
    }
}

/// A command with its arguments.
pub struct Invocation {
    pub command: &'static KindCommand,
    pub arguments: ToolArguments,
    /// The arguments with which `kelson` does the same.
    pub(super) words: Vec<String>,
}

impl Invocation {
    /// Flags may stand before and between the words of the command.
    pub fn parse(arguments: &[String]) -> Result<Invocation> {
        let mut command = KindCommand::ROOT;
        let mut others = Vec::new();
        let mut rest = arguments.iter().cloned();
        while let Some(argument) = rest.next() {
            if let Some(child) = command.children().find(|child| child.name() == argument) {
                command = child;
            } else if argument == "help" && command.path == "kind" {
                others.push("--help".into());
            } else if argument.starts_with('-') && argument != "--" {
                let is_switch = matches!(argument.as_str(), "-q" | "--quiet" | "-h" | "--help" | "--version");
                let has_value = argument.contains('=') || (!argument.starts_with("--") && argument.len() > 2);
                others.push(argument);
                others.extend(if is_switch || has_value { None } else { rest.next() });
            } else {
                others.push(argument);
                break;
            }
        }
        others.extend(rest);

        let words = std::iter::once("kind".into()).chain(arguments.iter().cloned()).collect();
        let arguments = ToolArguments::parse(&command.flags(), &others)?;
        if let Some(word) = arguments.operands.first().filter(|_| command.operands.is_empty()) {
            let similar = closest(word, command.children().map(KindCommand::name));
            let hint = similar.map(|similar| format!("; did you mean {similar}?")).unwrap_or_default();
            bail!("unknown command {word:?} for {:?}{hint}", command.path);
        }
        Ok(Invocation { command, arguments, words })
    }

    pub fn path(&self) -> &'static str {
        self.command.path
    }

    pub fn verbosity(&self) -> u32 {
        self.arguments.text("verbosity").and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// The name from the flag, or else from the variable.
    pub(super) fn chosen_name(&self) -> Option<String> {
        let name = self.arguments.text("name").map(String::from).or_else(|| variable("KIND_CLUSTER_NAME"));
        name.filter(|name| !name.is_empty())
    }

    pub(super) fn name(&self) -> String {
        self.chosen_name().unwrap_or(DEFAULT_NAME.into())
    }
}
