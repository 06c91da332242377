//! Generates the manual's command reference from the definition of the command line, and tests that it is current.

use clap::{Arg, Command, CommandFactory};

use crate::cli::Cli;
use crate::examples;

const PAGE: &str = "docs/reference/cli.md";
const UPDATE_VARIABLE: &str = "KELSON_UPDATE_REFERENCE";
const INTRODUCTION: &str = "# Command reference

<!-- `make command-reference` generates this page from the help texts. -->

This page lists every command with its options. `kelson help COMMAND` prints the same in a terminal. The flags of
[`kelson store`](store-flags.md) and [`kelson apiserver`](kube-apiserver.md) have their own pages.
";

/// Escapes what Markdown would take for HTML or emphasis, except in code spans.
fn escape(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(position, part)| match position % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*").replace('~', "\\~"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

fn option_row(option: &Arg) -> String {
    let short = option.get_short().filter(|_| option.get_long().is_some());
    let name = format!("{}{option}", short.map(|short| format!("-{short}, ")).unwrap_or_default());
    let help = option.get_long_help().or(option.get_help());
    let mut sentences = Vec::from_iter(help.map(|help| escape(help.to_string().trim_end_matches('.'))));
    if option.get_action().takes_values() {
        let values = option.get_possible_values();
        let values: Vec<_> = values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect();
        if !values.is_empty() {
            sentences.push(format!("One of `{}`", values.join("`, `")));
        }
        let defaults: Vec<_> = option.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        if !defaults.concat().is_empty() && !option.is_hide_default_value_set() {
            sentences.push(format!("Default: `{}`", defaults.join(",")));
        }
    }
    sentences.extend(option.get_env().map(|variable| format!("Environment: `{}`", variable.display())));

    let cell = |text: &str| text.replace('|', "\\|").replace('\n', " ");
    format!("| `{}` | {} |\n", cell(&name), cell(&sentences.join(". ")))
}

/// A global option is listed only for the command that defines it.
fn section(command: &Command, parent: Option<&Command>) -> String {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let level = if name.split(' ').count() > 2 { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let mut text = format!("\n{level} `{name}`\n\n{}.\n", escape(about.trim_end_matches('.')));

    let after_help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let examples: Vec<&str> = after_help.lines().map(str::trim).filter(|line| line.starts_with("kelson ")).collect();
    if !examples.is_empty() {
        text += &format!("\n```sh\n{}\n```\n", examples.join("\n"));
    }

    let is_inherited = |option: &Arg| {
        let mut above = parent.into_iter().flat_map(Command::get_arguments);
        above.any(|other| other.is_global_set() && other.get_id() == option.get_id())
    };
    let is_listed = |option: &&Arg| !option.is_hide_set() && option.get_id() != "help" && !is_inherited(option);
    let rows: String = command.get_arguments().filter(is_listed).map(option_row).collect();
    if !rows.is_empty() {
        text += &format!("\n| Option | Description |\n|---|---|\n{rows}");
    }

    let mut subcommands: Vec<_> = command.get_subcommands().filter(|below| !below.is_hide_set()).collect();
    subcommands.sort_by_key(|below| below.get_name());
    text.extend(subcommands.into_iter().map(|below| section(below, Some(command))));
    text
}

#[test]
fn the_command_reference_is_current() {
    let mut program = examples::add(Cli::command());
    program.build();
    let page = format!("{INTRODUCTION}{}", section(&program, None));
    if std::env::var_os(UPDATE_VARIABLE).is_some() {
        std::fs::write(PAGE, &page).expect("the page can be written");
    }
    let committed = std::fs::read_to_string(PAGE).expect("the page exists");
    assert!(committed == page, "{PAGE} is out of date: run `make command-reference`");
}
