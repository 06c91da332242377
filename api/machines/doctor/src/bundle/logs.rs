//! The recent lines of the journal, of the node's programs, and of named files.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use super::{BundleSources, Content, Part};

/// The end of each log that is kept.
const MAX_BYTES: usize = 2 << 20;
const JOURNAL_LINES: &str = "--lines=5000";
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(20);
/// The logs of pods are not collected.
const NODE_PROGRAMS: [&str; 3] = ["containerd", "kubelet", "kube-proxy"];
/// Marks of verbose lines in Kelson's, etcd's and containerd's formats. Such lines can quote requests.
const VERBOSE: [&str; 9] = [
    "Z DEBUG ",
    "Z TRACE ",
    "\"level\":\"debug\"",
    "\"level\":\"trace\"",
    "\"level\":\"DEBUG\"",
    "\"level\":\"TRACE\"",
    "\tdebug\t",
    "level=debug",
    "level=trace",
];

pub(super) async fn collect(sources: &BundleSources) -> Vec<Part> {
    let mut parts = Vec::new();
    if sources.server_dir.is_some() || sources.node_dir.is_some() {
        parts.push(Part::new("logs/journal.log", journal().await));
    }
    if let Some(folder) = &sources.node_dir {
        for name in NODE_PROGRAMS.map(|program| format!("{program}.log")) {
            parts.push(Part::new(format!("logs/{name}"), file(&folder.join("log").join(name))));
        }
    }
    for (number, path) in (1..).zip(&sources.log_files) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        parts.push(Part::new(format!("logs/{number}-{name}"), file(path)));
    }
    parts
}

async fn journal() -> Result<Content, String> {
    let mut command = tokio::process::Command::new("journalctl");
    command.args(["--unit=kelson-server", "--unit=kelson-node", "--output=short-iso", "--quiet", JOURNAL_LINES]);
    command.stdin(Stdio::null()).kill_on_drop(true);

    let ended = tokio::time::timeout(JOURNAL_TIMEOUT, command.output()).await;
    let reason = match ended {
        Ok(Ok(output)) if !output.stdout.is_empty() => return Ok(recent_lines(&output.stdout)),
        Ok(Ok(_)) => "the journal has no lines of Kelson's services that this user can read".into(),
        Ok(Err(error)) => format!("cannot run journalctl: {error}"),
        Err(_) => "journalctl does not end".into(),
    };
    Err(format!("{reason}; name other logs with --log-file"))
}

fn file(path: &Path) -> Result<Content, String> {
    let read = || -> io::Result<Vec<u8>> {
        // Opening a pipe could wait for ever.
        if !path.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut file = File::open(path)?;
        // One more byte shows that the log was cut.
        let wanted = MAX_BYTES as u64 + 1;
        let start = file.metadata()?.len().saturating_sub(wanted);
        file.seek(SeekFrom::Start(start))?;

        let mut end = Vec::new();
        file.take(wanted).read_to_end(&mut end)?;
        Ok(end)
    };
    read().map(|end| recent_lines(&end)).map_err(|error| format!("{}: {error}", path.display()))
}

/// A line that was cut is left out: the rest of a credential would not be recognized.
fn recent_lines(log: &[u8]) -> Content {
    let start = log.len().saturating_sub(MAX_BYTES);
    let text = String::from_utf8_lossy(&log[start..]);
    let whole_lines = text.split_inclusive('\n').skip(usize::from(start > 0));
    Content::Text(whole_lines.filter(|line| !VERBOSE.iter().any(|mark| line.contains(mark))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_keeps_its_last_whole_lines_without_verbose_ones() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let end = "\n2026-01-02T03:04:05.0Z DEBUG a: body\n2026-01-02T03:04:05.0Z  WARN a: kept\n";
        std::fs::write(log.path(), "x".repeat(2 * MAX_BYTES) + end + r#"{"level":"DEBUG"}"#).unwrap();

        let Ok(Content::Text(text)) = file(log.path()) else { panic!("the log is read") };
        assert_eq!(text, "2026-01-02T03:04:05.0Z  WARN a: kept\n");
        assert!(file(Path::new("/dev/zero")).is_err());
    }
}
