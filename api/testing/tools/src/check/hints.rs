//! Passes the Events about calls that a simulated pod could not answer from all runs to the report, through one file.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Result;
use http_body_util::BodyExt;
use kelson_objects::core::Event;
use kelson_objects::json_object;
use kelson_wire::kube::{Client, Gvr, ListParams};

/// The file in the folder of the check. It has one hint in each line.
pub(super) const FILE: &str = "hints";
const SELECTOR: &str = "reason=NoScriptedAnswer";
/// Later hints are dropped.
const MAX_HINTS: usize = 10;

#[json_object]
struct WatchEvent {
    object: Event,
}

/// The distinct hints so far.
pub(super) fn read(file: &Path) -> BTreeSet<String> {
    fs::read_to_string(file).unwrap_or_default().lines().map(String::from).collect()
}

/// Appends hints until the cluster ends. It watches, because a test may delete the namespace with its Events.
pub(super) async fn collect(client: Client, file: PathBuf) -> Result<()> {
    let params = ListParams { field_selector: SELECTOR.into(), ..ListParams::default() };
    loop {
        let mut events = client.watch(&Gvr::EVENTS, "", &params, &[("watch", "true")]).await?;
        let mut pending = Vec::new();
        while let Some(Ok(frame)) = events.frame().await {
            pending.extend(frame.into_data().unwrap_or_default());
            while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
                let line = Vec::from_iter(pending.drain(..=end));
                let event: WatchEvent = serde_json::from_slice(&line).unwrap_or_default();
                if event.object().kind() == "Event" {
                    append(&file, &event.object().message().replace(char::is_control, " "))?;
                }
            }
        }
    }
}

fn append(file: &Path, hint: &str) -> Result<()> {
    let known = read(file);
    if known.len() < MAX_HINTS && !known.contains(hint) {
        OpenOptions::new().create(true).append(true).open(file)?.write_all(format!("{hint}\n").as_bytes())?;
    }
    Ok(())
}
