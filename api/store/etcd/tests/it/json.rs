//! Scenarios over HTTP: etcd's JSON gateway and the other HTTP endpoints. Like the gRPC scenarios, they run on a new
//! store of this server and on a real etcd, which provides the expected responses.
//!
//! ```text
//! METHOD PATH [JSON]             a request; prints its status and body
//! begin NAME METHOD PATH [JSON]  a request in the background
//! wait NAME                      prints its response
//! open NAME METHOD PATH [JSON]   a request with a stream of lines as response
//! read NAME N                    prints the next N lines
//! close NAME                     closes the stream
//! until PATH JSON => [no] TEXT   repeats a POST until its response contains the text, or does not
//! ```
//!
//! In a request, `b64(TEXT)` is replaced by the text in base64 and `$member` by the id of the member. In responses,
//! values that depend on the store are `~`. The first line of a file can have etcd flags for both servers.

mod client;
mod mask;

use std::path::{Path, PathBuf};

use kelson_etcd::ServerOptions;
use kelson_wire::real_etcd::RealEtcd;

use crate::harness::Server;
use crate::scenario;
use client::Client;

const FLAGS: &str = "# flags:";

fn files() -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir("tests/json").unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 7, "stories are missing");
    files
}

fn flags(story: &str) -> Vec<&str> {
    let first = story.lines().next().and_then(|line| line.strip_prefix(FLAGS)).unwrap_or_default();
    first.split_ascii_whitespace().collect()
}

fn options(flags: &[&str]) -> ServerOptions {
    let mut options = ServerOptions::default();
    for flag in flags {
        match flag.split_once('=') {
            Some(("--quota-backend-bytes", bytes)) => options.quota_bytes = bytes.parse().unwrap(),
            _ => panic!("no flag {flag}"),
        }
    }
    options
}

async fn run_story(story: &str, address: &str) -> String {
    let mut client = Client::new(address).await;
    scenario::run_story(story, async |line| client.say(line).await).await
}

/// Prints the differences and returns the number of different lines.
fn compare(file: &Path, expected: &str, actual: &str) -> usize {
    let expected: Vec<_> = expected.lines().collect();
    let actual: Vec<_> = actual.lines().collect();
    let lines = 0..expected.len().max(actual.len());
    let differ: Vec<_> = lines.filter(|number| expected.get(*number) != actual.get(*number)).collect();
    for number in differ.iter().take(12) {
        let want = expected.get(*number);
        let got = actual.get(*number);
        eprintln!("{}:{}:\n  expected {want:?}\n  got      {got:?}", file.display(), number + 1);
    }
    differ.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ours() {
    let mut differences = 0;
    for file in files() {
        let story = std::fs::read_to_string(&file).unwrap();
        let server = Server::start(options(&flags(&story))).await;
        let actual = run_story(&story, &server.address).await;
        differences += compare(&file, &story, &actual);
        server.stop().await;
    }
    assert_eq!(differences, 0, "differences from what a real etcd answers");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn real() {
    let mut differences = 0;
    for file in files() {
        let story = std::fs::read_to_string(&file).unwrap();
        let Some(etcd) = RealEtcd::start(&flags(&story)) else { return };
        let actual = run_story(&story, etcd.endpoint().trim_start_matches("http://")).await;
        if std::env::var_os("KELSON_UPDATE_SCENARIOS").is_some() {
            std::fs::write(&file, actual).unwrap();
        } else {
            differences += compare(&file, &story, &actual);
        }
    }
    assert_eq!(differences, 0, "the expected answers are not a real etcd's");
}
