//! The version of Kubernetes that the gateway implements.

use kelson_tree::{Value, json};

use crate::Config;

pub const BUILD_DATE: &str = "1970-01-01T00:00:00Z";
pub const COMPILER: &str = "rustc";

/// The body of `/version` for the release that the configuration names.
pub fn document(config: &Config) -> Value {
    let (major, minor, _) = config.version;
    let emulated = minor.min(config.features.emulated_minor());
    let compatible = emulated.saturating_sub(1).max(minor.saturating_sub(3)).min(emulated);
    json!({
        "major": major.to_string(),
        "minor": minor.to_string(),
        "emulationMajor": major.to_string(),
        "emulationMinor": emulated.to_string(),
        "minCompatibilityMajor": major.to_string(),
        "minCompatibilityMinor": compatible.to_string(),
        "gitVersion": git_version(config.version),
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": BUILD_DATE,
        "goVersion": "",
        "compiler": COMPILER,
        "platform": platform(),
    })
}

pub fn git_version((major, minor, patch): (u32, u32, u32)) -> String {
    format!("v{major}.{minor}.{patch}+kelson")
}

pub fn platform() -> String {
    format!("{}/{}", std::env::consts::OS, go_arch())
}

fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
