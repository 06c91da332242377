//! The program under the name `setup-envtest`. Where controller-runtime's tool downloads programs, it makes links.

mod selector;
mod store;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use kelson_common::flags::CommandLineError;
use kelson_programs::envtest::version::{VERSION_FILE, Version};
use kelson_programs::flags::tool::{ToolArguments, ToolFlag, go_architecture, variable};

use self::selector::Selector;
use self::store::{AssetStore, Platform, StoreEntry};
use super::links::link_assets;
use crate::old_version;

/// The release whose commands these are.
const UPSTREAM_VERSION: &str = "v0.25.3";
/// Exit status of the help and of all errors but a malformed version.
pub const FAILED: u8 = 2;
const LOG_LEVELS: [&str; 8] = ["debug", "info", "warn", "warning", "error", "dpanic", "panic", "fatal"];
const DEFAULT_INDEX: &str =
    "https://raw.githubusercontent.com/kubernetes-sigs/controller-tools/HEAD/envtest-releases.yaml";

pub const FLAGS: [ToolFlag; 11] = [
    ToolFlag::text("arch", "NAME", "Architecture, or * for all [default: this machine's]"),
    ToolFlag::text("bin-dir", "DIR", "Where versions are installed [default: ~/.local/share/kubebuilder-envtest]"),
    ToolFlag::switch("force", "Replace an installed version with Kelson"),
    ToolFlag::text("index", "URL", "Refused: nothing is downloaded"),
    ToolFlag::switch("installed-only", "Consider only installed versions [env: ENVTEST_INSTALLED_ONLY]").short('i'),
    ToolFlag::text("os", "NAME", "Operating system, or * for all [default: linux]"),
    ToolFlag::text("print", "FORMAT", "overview, path or env [default: overview]").short('p').checked(|text| {
        let is_known = matches!(text, "overview" | "path" | "env");
        is_known.then_some(()).ok_or_else(|| format!("unknown print format {text:?}, use one of overview|path|env"))
    }),
    ToolFlag::switch("use-deprecated-gcs", "No effect: nothing is downloaded"),
    ToolFlag::switch("use-env", "Take KUBEBUILDER_ASSETS if it has the programs [env: ENVTEST_USE_ENV]"),
    ToolFlag::text("v", "LEVEL", "Log level [default: warn]").short('v').checked(|text| {
        let is_known = LOG_LEVELS.contains(&text.to_lowercase().as_str());
        is_known.then_some(()).ok_or_else(|| format!("unrecognized level: {text:?}"))
    }),
    ToolFlag::switch("verify", "No effect: nothing is downloaded"),
];

/// The end of the help.
pub const COMMANDS: &str = "\
Commands:
  use       Print the directory of a version for KUBEBUILDER_ASSETS, and install it if necessary
  list      List installed and available versions
  cleanup   Remove installed versions
  sideload  Install the programs of a .tar.gz from standard input
  version   Print the version of this tool

Versions: 1.36.1, 1.36, 1.36.x, ~1.36.1, <1.36, <=1.36, latest or latest-on-disk.
A ! at the end prefers a newer version to an installed one.";

/// Runs the tool; `arguments` are those after its name. `usage` prints the help with a mistake.
pub fn main(arguments: &[String], usage: fn(&str) -> ExitCode) -> ExitCode {
    let arguments = match ToolArguments::parse(&FLAGS, arguments) {
        Ok(arguments) if matches!(arguments.operands.len(), 1 | 2) => arguments,
        Ok(_) => return usage("please specify a command to use, and optionally a version selector"),
        Err(CommandLineError::Help) => return usage(""),
        Err(mistake) => return usage(&mistake.to_string()),
    };
    let operand = arguments.operands.get(1).map_or("", String::as_str);
    let is_any = matches!(operand, "" | "latest" | "latest-on-disk");
    let Some(selector) = is_any.then_some(Selector::LATEST).or_else(|| Selector::parse(operand)) else {
        eprintln!("unable to parse {operand:?} as a version: write 1.36.1, 1.36, ~1.36.1, <1.36 or latest");
        return ExitCode::FAILURE;
    };

    let command = match arguments.operands[0].as_str() {
        "use" => Request::use_version,
        "list" => Request::list,
        "cleanup" => Request::clean_up,
        "sideload" => Request::sideload,
        "version" => {
            println!("setup-envtest version: {UPSTREAM_VERSION}+kelson");
            return ExitCode::SUCCESS;
        }
        other => return usage(&format!("unknown action {other:?}")),
    };
    match Request::new(&arguments, operand, selector).and_then(|request| command(&request)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(FAILED)
        }
    }
}

struct Request<'a> {
    arguments: &'a ToolArguments,
    /// The version as the user wrote it.
    operand: &'a str,
    selector: Selector,
    platform: Platform,
    is_installed_only: bool,
    store: AssetStore,
}

impl<'a> Request<'a> {
    fn new(arguments: &'a ToolArguments, operand: &'a str, selector: Selector) -> Result<Request<'a>> {
        let is_installed_only = operand == "latest-on-disk"
            || arguments.switch("installed-only").unwrap_or(variable("ENVTEST_INSTALLED_ONLY").is_some());
        let is_forced = arguments.is_on("force");
        ensure!(!(is_installed_only && is_forced), "cannot both skip downloading *and* force re-downloading");
        ensure!(
            arguments.text("index").is_none_or(|index| index == DEFAULT_INDEX),
            "--index is not supported, because Kelson downloads nothing: remove it, or use `sideload` for other programs"
        );

        let own = own_platform();
        let os = arguments.text("os").map_or(own.os, String::from);
        let architecture = arguments.text("arch").map_or(own.architecture, String::from);
        ensure!(!os.is_empty() && !architecture.is_empty(), "--os and --arch must not be empty");

        let data = variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")? + "/.local/share"));
        let default = data.map(|data| Path::new(&data).join("kubebuilder-envtest"));
        let root = arguments.non_empty("bin-dir").map(PathBuf::from).or(default);
        let store = AssetStore::open(&root.context("neither XDG_DATA_HOME nor HOME is set: use --bin-dir")?)?;

        let platform = Platform { os, architecture };
        let request = Request { arguments, operand, selector, platform, is_installed_only, store };
        if arguments.text("verify").is_some() {
            request.log("warning", "--verify has no effect, because Kelson downloads nothing");
        }
        Ok(request)
    }

    fn use_version(&self) -> Result<()> {
        if self.arguments.switch("use-env").unwrap_or(variable("ENVTEST_USE_ENV").is_some())
            && let Some(path) = variable("KUBEBUILDER_ASSETS").map(PathBuf::from)
        {
            let entry = StoreEntry::of_directory(&path);
            if entry.is_some() || ["kube-apiserver", "etcd", "kubectl"].iter().all(|name| path.join(name).exists()) {
                self.print(entry.as_ref(), &path);
                return Ok(());
            }
        }

        let entry = self.choose()?;
        let path = self.store.path(&entry);
        if self.arguments.is_on("force") || !path.exists() {
            self.log("info", &format!("installing Kelson as Kubernetes {}", entry.version));
            self.store.install(&entry)?;
        } else if path.join(VERSION_FILE).exists() {
            // A directory from a CI cache has links to the program of an earlier run.
            link_assets(&path, None)?;
        } else {
            self.log("warning", &format!("{} has other programs than Kelson: --force replaces them", path.display()));
        }
        if let Some(served) = old_version::substitute(entry.version).filter(|_| path.join(VERSION_FILE).exists()) {
            self.log("warning", &old_version::warning(entry.version, served));
        }
        self.print(Some(&entry), &path);
        Ok(())
    }

    fn choose(&self) -> Result<StoreEntry> {
        let installed = self.installed()?.into_iter().next().filter(|_| !self.arguments.is_on("force"));
        let platform = &self.platform;
        let is_range = self.selector.exact().is_none();
        ensure!(platform.is_concrete() || is_range, "an exact version needs one --os and --arch");
        match (installed, self.available().into_iter().next()) {
            (Some(installed), Some(newer)) if self.selector.wants_latest && newer.version > installed.version => {
                Ok(newer)
            }
            (Some(entry), _) | (None, Some(entry)) => Ok(entry),
            _ if self.is_installed_only => bail!("no such version is installed for {platform}: see `list -i`"),
            _ if !platform.includes(&own_platform()) => {
                bail!("this Kelson runs on {}, not on {platform}: remove --os and --arch", own_platform())
            }
            _ => self.old_entry().with_context(|| {
                format!(
                    "Kelson serves Kubernetes {}, not {}: choose one of them (in kubebuilder's Makefile with \
                 ENVTEST_K8S_VERSION), or `sideload` other programs",
                    Version::served_range(),
                    self.operand
                )
            }),
        }
    }

    /// The newest selected version that is too old to be served as it is.
    fn old_entry(&self) -> Option<StoreEntry> {
        let version =
            self.selector.candidates().into_iter().find(|version| old_version::substitute(*version).is_some())?;
        Some(StoreEntry { version, platform: own_platform() })
    }

    fn installed(&self) -> Result<Vec<StoreEntry>> {
        let mut entries = self.store.entries().context("unable to list installed versions")?;
        entries.retain(|entry| self.selector.matches(entry.version) && self.platform.includes(&entry.platform));
        Ok(entries)
    }

    fn available(&self) -> Vec<StoreEntry> {
        if self.is_installed_only || !self.platform.includes(&own_platform()) {
            return Vec::new();
        }
        self.selector.available().into_iter().map(|version| StoreEntry { version, platform: own_platform() }).collect()
    }

    fn list(&self) -> Result<()> {
        let groups = [("installed", self.installed()?), ("available", self.available())];
        let widths = groups.iter().flat_map(|(_, entries)| entries).map(|entry| entry.version.to_string().len());
        let width = widths.max().unwrap_or_default();
        for (state, entries) in groups {
            for entry in entries {
                println!("({state})  v{:width$}  {}", entry.version.to_string(), entry.platform);
            }
        }
        Ok(())
    }

    fn clean_up(&self) -> Result<()> {
        let mut entries = self.installed()?;
        entries.sort_unstable_by_key(|entry| self.store.path(entry));
        for entry in entries {
            self.store.remove(&entry)?;
            println!("removed {} ({})", entry.version, entry.platform);
        }
        Ok(())
    }

    fn sideload(&self) -> Result<()> {
        let version = self.selector.exact().filter(|_| self.platform.is_concrete());
        let version = version.context("sideload needs one version and one platform, as in `sideload 1.31.0`")?;
        let entry = StoreEntry { version, platform: self.platform.clone() };
        self.store
            .unpack(&entry, std::io::stdin().lock())
            .context("unable to sideload the .tar.gz of standard input")?;
        self.print(Some(&entry), &self.store.path(&entry));
        Ok(())
    }

    fn print(&self, entry: Option<&StoreEntry>, path: &Path) {
        let path = path.display().to_string();
        match (self.arguments.text("print"), entry) {
            (Some("path"), _) => print!("{path}"),
            // Scripts cut the path out of upstream's single quotes.
            (Some("env"), _) => println!("export KUBEBUILDER_ASSETS='{}'", path.replace('\'', r#"'"'"'"#)),
            (_, Some(entry)) => println!("Version: {}\nOS/Arch: {}\nPath: {path}", entry.version, entry.platform),
            (_, None) => println!("Version: *\nOS/Arch: */*\nPath: {path}"),
        }
    }

    fn log(&self, level: &str, message: &str) {
        let rank = |level: &str| LOG_LEVELS.iter().position(|known| known.eq_ignore_ascii_case(level));
        if rank(level) >= rank(self.arguments.text("v").unwrap_or("warn")) {
            eprintln!("{level}: {message}");
        }
    }
}

fn own_platform() -> Platform {
    Platform { os: std::env::consts::OS.into(), architecture: go_architecture().into() }
}
