//! Declares a type for each structure of Kubernetes' API, from the schemas that `make generate` writes.

use std::error::Error;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use heck::ToSnakeCase;

/// `schema/mod.rs` beside this folder describes the format of its files.
const SCHEMAS: &str = "../../kubernetes/kinds/src/schema/data";

/// Plurals of abbreviations, which would otherwise be split before their last capital: `pod_i_ps`.
const PLURALS: [(&str, &str); 4] = [("IPs", "Ips"), ("CIDRs", "Cidrs"), ("WWNs", "Wwns"), ("IDs", "Ids")];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={SCHEMAS}");
    let mut files =
        std::fs::read_dir(SCHEMAS)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>, std::io::Error>>()?;
    files.sort();

    let mut code = String::new();
    for file in files.iter().filter(|file| is_wanted(file)) {
        declare_package(&std::fs::read_to_string(file)?, &mut code)?;
    }

    let folder = PathBuf::from(std::env::var("OUT_DIR")?);
    let on_trees = code.replace("crate::", "crate::tree::").replace("tree::json_object", "json_object(tree)");
    std::fs::write(folder.join("kubernetes_tree.rs"), on_trees.replace("serde_json::", "kelson_tree::"))?;
    Ok(std::fs::write(folder.join("kubernetes.rs"), code)?)
}

/// Only the API server reads the beta versions, through their schemas.
fn is_wanted(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with(".txt") && !name.contains("beta")
}

fn declare_package(schema: &str, code: &mut String) -> Result<(), Box<dyn Error>> {
    let mut blocks = schema.split("\n\n");
    let package: Vec<&str> = blocks.next().unwrap_or_default().split(' ').collect();
    let ["package", alias, _, version] = package[..] else { return Err("a schema begins with its package".into()) };
    writeln!(code, "#[doc = \"The types of `{version}`.\"] pub mod {alias} {{")?;

    for block in blocks {
        let mut lines = block.lines();
        let name = lines.next().and_then(|head| head.split(' ').nth(1)).ok_or("a structure begins with its name")?;
        writeln!(code, "#[crate::json_object] pub struct {name} {{")?;

        for line in lines {
            let mut words = line.split_whitespace();
            let key = words.next().ok_or("a field has a name")?.trim_end_matches('!');
            let shape = words.next().ok_or("a field has a shape")?;
            writeln!(code, "#[json({key:?})] r#{}: {},", field_name(key), field_type(shape))?;
        }
        writeln!(code, "}}")?;
    }
    Ok(writeln!(code, "}}")?)
}

fn field_name(key: &str) -> String {
    let key = PLURALS.iter().fold(key.to_string(), |key, (plural, word)| key.replace(plural, word));
    key.to_snake_case()
}

/// A scalar is optional if it is a pointer in Go, or if its zero value has no text.
fn field_type(shape: &str) -> String {
    let plain = shape.trim_start_matches('*');
    let element = element_type(plain);
    let is_scalar = ["String", "bool", "i64", "f64"].contains(&element.as_str());
    let is_optional = shape != plain || ["time", "microtime", "quantity"].contains(&plain);
    if is_scalar && is_optional { format!("Option<{element}>") } else { element }
}

fn element_type(shape: &str) -> String {
    if let Some(element) = shape.strip_prefix("[]") {
        return format!("crate::List<{}>", element_type(element));
    }
    if let Some(element) = shape.strip_prefix("{}") {
        return format!("crate::Map<{}>", element_type(element));
    }
    match shape.split('(').next().unwrap_or(shape) {
        "string" | "bytes" | "time" | "microtime" | "quantity" => "String".into(),
        "bool" => "bool".into(),
        "int32" | "int64" => "i64".into(),
        "float64" => "f64".into(),
        "any" | "int-or-string" => "serde_json::Value".into(),
        name if name.contains('/') => format!("crate::{}", name.replace('/', "::")),
        name => name.into(),
    }
}
