//! The flag `--output` of commands that print results.

use std::fmt::Display;

use anyhow::Result;
use clap::ValueEnum;
use comfy_table::{Row, Table, presets};
use serde::Serialize;
use serde_json::Value;

/// How to print a result.
#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    #[default]
    Table,
    Json,
}

/// Prints a result as JSON.
pub fn print_json(result: &impl Serialize) -> Result<()> {
    println!("{}", serde_json::to_string_pretty(result)?);
    Ok(())
}

/// Prints `document` or `text`, as `format` says.
pub fn print(document: &Value, text: impl Display, format: OutputFormat) -> Result<()> {
    match format {
        OutputFormat::Json => return print_json(document),
        OutputFormat::Table => println!("{text}"),
    }
    Ok(())
}

/// A table without lines.
pub fn table(header: impl Into<Row>) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_header(header);
    table
}
