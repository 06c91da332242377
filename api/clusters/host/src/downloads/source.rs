//! The makers' servers, a mirror or a folder. curl does the transfers, so proxies and certificate authorities are set
//! as for other downloads on the machine.

use std::fs::File;
use std::io::{IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, bail, ensure};
use kelson_programs::flags::tool::variable;

/// Variable with the URL or folder that replaces `https://` in the makers' URLs.
const VARIABLE: &str = "KELSON_PROGRAM_MIRROR";
/// A transfer ends if it has no connection after 30 s, or gets less than 1 KiB/s for a minute. curl repeats it after a
/// timeout and after a server's error. `--disable` must come first: it ignores `.curlrc`, which can change the output.
const CURL_FLAGS: &str = "--disable --config - --globoff --fail --location --connect-timeout 30 --speed-limit 1024 \
                          --speed-time 60 --retry 2";
/// Exit statuses of curl for a connection that broke, which curl does not repeat by itself.
const BROKEN_TRANSFER: [i32; 3] = [18, 56, 92];
const MAX_ATTEMPTS: usize = 3;

pub enum Source {
    Makers,
    /// A URL without a final slash. It can have a password.
    Mirror(String),
    Folder(PathBuf),
}

impl Source {
    pub fn from_environment() -> Result<Source> {
        let Some(text) = variable(VARIABLE) else { return Ok(Source::Makers) };
        let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\?#".contains(&byte));
        match text.split_once("://") {
            None => Ok(Source::Folder(text.into())),
            Some(("file", folder)) => Ok(Source::Folder(folder.into())),
            Some(("http" | "https", _)) if is_plain => Ok(Source::Mirror(text.trim_end_matches('/').into())),
            // The message leaves the URL out: it may have a password.
            Some(_) => bail!("{VARIABLE} must be a folder, or an http or https URL without spaces and without a query"),
        }
    }

    /// Where a file is, for messages: without a password.
    pub fn address(&self, path: &str) -> String {
        match self {
            Source::Makers => format!("https://{path}"),
            Source::Mirror(url) => match url.split_once("://").zip(url.rsplit_once('@')) {
                Some(((scheme, _), (_, rest))) => format!("{scheme}://{rest}/{path}"),
                None => format!("{url}/{path}"),
            },
            Source::Folder(folder) => folder.join(path).display().to_string(),
        }
    }

    /// Writes a file of at most `limit` bytes to `target`. A terminal shows the progress.
    pub fn fetch(&self, path: &str, target: &Path, limit: u64) -> Result<()> {
        self.transfer(path, target, limit, std::io::stderr().is_terminal())
    }

    /// [`Source::fetch`] for a small file.
    pub fn fetch_quietly(&self, path: &str, target: &Path, limit: u64) -> Result<()> {
        self.transfer(path, target, limit, false)
    }

    fn transfer(&self, path: &str, target: &Path, limit: u64, shows_progress: bool) -> Result<()> {
        let transferred = match self {
            Source::Makers => download(&self.address(path), target, limit, shows_progress),
            Source::Mirror(url) => download(&format!("{url}/{path}"), target, limit, shows_progress),
            Source::Folder(folder) => copy(&folder.join(path), target, limit),
        };
        let remedy = match self {
            Source::Makers => format!("check the version and HTTPS_PROXY, or name a mirror in {VARIABLE}"),
            _ => format!("`kelson node download --list --kubernetes-version VERSION` names the files for {VARIABLE}"),
        };
        transferred.with_context(|| format!("cannot get {} ({remedy})", self.address(path)))
    }
}

fn copy(file: &Path, target: &Path, limit: u64) -> Result<()> {
    let copied = std::io::copy(&mut File::open(file)?.take(limit + 1), &mut File::create(target)?)?;
    ensure!(copied <= limit, "it has more than {limit} bytes");
    Ok(())
}

fn download(url: &str, target: &Path, limit: u64, shows_progress: bool) -> Result<()> {
    let mut output = run_curl(url, target, limit, shows_progress)?;
    for _ in 1..MAX_ATTEMPTS {
        if output.status.code().is_some_and(|code| BROKEN_TRANSFER.contains(&code)) {
            output = run_curl(url, target, limit, shows_progress)?;
        }
    }

    let printed = String::from_utf8_lossy(&output.stderr);
    let last_line = printed.lines().rfind(|line| line.starts_with("curl: ("));
    ensure!(output.status.success(), "{}", last_line.map_or_else(|| format!("curl: {}", output.status), String::from));
    Ok(())
}

fn run_curl(url: &str, target: &Path, limit: u64, shows_progress: bool) -> Result<Output> {
    let mut curl = Command::new("curl");
    curl.args(CURL_FLAGS.split(' ')).args(["--max-filesize", &limit.to_string(), "--output"]).arg(target);
    // No redirect leads from TLS to plain text.
    let protocols = if url.starts_with("https:") { "=https" } else { "=http,https" };
    curl.args(["--proto", protocols, "--proto-redir", protocols]);
    if shows_progress {
        curl.arg("--progress-bar");
    } else {
        curl.args(["--silent", "--show-error"]).stderr(Stdio::piped());
    }
    // curl reads this variable only in lowercase. kind and Kubernetes' programs read both forms.
    curl.envs(variable("http_proxy").or(variable("HTTP_PROXY")).map(|proxy| ("http_proxy", proxy)));

    let mut child = curl.stdin(Stdio::piped()).spawn().context("cannot start curl; install the package curl")?;
    // Other users can read a command line.
    if let Some(mut input) = child.stdin.take() {
        writeln!(input, "url = \"{url}\"")?;
    }
    Ok(child.wait_with_output()?)
}
