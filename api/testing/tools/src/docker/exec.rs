//! `docker exec` on a node.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use kelson_programs::flags::tool::{ToolArguments, ToolFlag};
use kelson_vm::{NetworkMember, NodeCommand, RootStep};

use super::engine::Outcome;
use super::nodes::Nodes;

const FLAGS: [ToolFlag; 8] = [
    ToolFlag::switch("detach", "Run in the background").short('d'),
    ToolFlag::text("env", "NAME[=VALUE]", "Set a variable").short('e'),
    ToolFlag::text("env-file", "FILE", "Set the variables of a file"),
    ToolFlag::switch("interactive", "Pass the standard input on").short('i'),
    ToolFlag::switch("privileged", "Each command in a node is privileged"),
    ToolFlag::switch("tty", "A terminal is always passed on").short('t'),
    ToolFlag::text("user", "UID[:GID]", "Run as this user").short('u'),
    ToolFlag::text("workdir", "DIR", "Run in this folder").short('w'),
];

pub fn run(nodes: &Nodes, arguments: &[String]) -> Result<Outcome> {
    // The flags end at the first operand.
    let is_head =
        |end: &usize| ToolArguments::parse(&FLAGS, &arguments[..*end]).is_ok_and(|head| head.operands.len() == 1);
    let end = (1..=arguments.len()).find(is_head).unwrap_or(arguments.len());
    let Some(head) = nodes.parse(&FLAGS, &arguments[..end])? else { return Ok(Outcome::ForEngine) };
    let Some(name) = head.operands.first() else { return Ok(Outcome::ForEngine) };
    let Some(node) = nodes.find(name)? else { return Ok(Outcome::ForEngine) };
    ensure!(end < arguments.len(), "name a program after {name}");

    let command = NodeCommand {
        root: root_of(node)?,
        arguments: arguments[end..].to_vec(),
        variables: variables(&head)?,
        folder: head.non_empty("workdir").map(PathBuf::from),
        user: head.non_empty("user").map(parse_user).transpose()?,
        has_input: head.is_on("interactive"),
        is_detached: head.is_on("detach"),
    };
    Err(RootStep::Run(command).replace_process())
}

pub fn root_of(node: &NetworkMember) -> Result<PathBuf> {
    let name = &node.record.name;
    node.record.root().with_context(|| format!("the node {name} still boots; repeat the command when it is Ready"))
}

/// A name without a value takes that of this process, if there is one.
fn variables(flags: &ToolArguments) -> Result<Vec<(String, String)>> {
    let mut entries = Vec::new();
    for file in flags.all("env-file") {
        let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
        let lines = text.lines().map(str::trim_start).filter(|line| !line.starts_with('#'));
        entries.extend(lines.map(String::from));
    }
    entries.extend(flags.all("env").into_iter().map(String::from));

    let variable = |entry: String| match entry.split_once('=') {
        Some((name, value)) => Some((name.to_owned(), value.to_owned())),
        None => std::env::var(&entry).ok().map(|value| (entry, value)),
    };
    Ok(entries.into_iter().filter_map(variable).collect())
}

/// As in Docker, a user without a group has that of root.
fn parse_user(text: &str) -> Result<(u32, u32)> {
    let (user, group) = text.split_once(':').unwrap_or((text, "root"));
    let number = |word: &str| if word == "root" { Some(0) } else { word.parse().ok() };
    number(user).zip(number(group)).with_context(|| format!("a node has no user {text}: write root or UID[:GID]"))
}
