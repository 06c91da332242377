//! Scenarios as text: one line for each request, followed by its responses.
//!
//! The expected responses are those of a real etcd. Each file runs on a new store of this server, and on a real etcd
//! with `KELSON_TEST_ETCD`. `KELSON_UPDATE_SCENARIOS=1` then writes the responses of the real one to the files.
//! `scenario/parse.rs` describes the grammar.

pub mod exempt;
pub mod parse;
pub mod render;
pub mod run;
pub mod stream;
pub mod users;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use futures_util::StreamExt;
use kelson_etcd::{AuthOptions, ServerOptions};
use kelson_wire::real_etcd::RealEtcd;

use crate::harness::Server;
use exempt::Exemption;
use run::Client;

/// Prefix of the lines with responses.
const ANSWER: &str = "  ";

fn files() -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir("tests/scenarios").unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 24, "scenarios are missing");
    files
}

/// A request of a scenario with its responses.
#[derive(Debug, PartialEq)]
pub struct Exchange {
    /// The line number of the request.
    line: usize,
    pub request: String,
    pub answers: Vec<String>,
}

/// The requests of a scenario with the expected responses.
fn requests(story: &str) -> Vec<Exchange> {
    let mut all: Vec<Exchange> = Vec::new();
    for (number, line) in (1..).zip(story.lines()) {
        if let Some(answer) = line.strip_prefix(ANSWER) {
            all.last_mut().expect("an answer follows a request").answers.push(answer.to_owned());
        } else if !line.is_empty() && !line.starts_with('#') {
            all.push(Exchange { line: number, request: line.to_owned(), answers: Vec::new() });
        }
    }
    all
}

/// Runs each request with `say` and returns the scenario with the actual responses.
pub async fn run_story(story: &str, mut say: impl AsyncFnMut(&str) -> Vec<String>) -> String {
    let mut actual = String::new();
    for line in story.lines().filter(|line| !line.starts_with(ANSWER)) {
        actual.push_str(line);
        actual.push('\n');
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        for answer in say(line).await {
            actual.push_str(ANSWER);
            actual.push_str(&answer);
            actual.push('\n');
        }
    }
    actual
}

/// Returns the differences as text. Adds the exemptions that applied to `used`.
fn compare(file: &Path, expected: &str, actual: &str, exempt: &[Exemption], used: &mut BTreeSet<usize>) -> Vec<String> {
    let mut differences = Vec::new();
    for (want, got) in requests(expected).iter().zip(&requests(actual)) {
        if want.answers == got.answers {
            continue;
        }
        match exempt.iter().position(|exemption| exemption.covers(&want.request, &want.answers, &got.answers)) {
            Some(at) => _ = used.insert(at),
            None => differences.push(format!(
                "{}:{}: {}\n  expected {:#?}\n  got {:#?}",
                file.display(),
                want.line,
                want.request,
                want.answers,
                got.answers
            )),
        }
    }
    // Later differences are often consequences of the first ones.
    differences.truncate(5);
    differences
}

/// Runs the scenario of each file on its own server, several at a time.
async fn each_file(run: impl AsyncFn(String) -> String) -> Vec<(PathBuf, String, String)> {
    let actual = files().into_iter().map(async |file| {
        let story = std::fs::read_to_string(&file).unwrap();
        let actual = run(story.clone()).await;
        (file, story, actual)
    });
    futures_util::stream::iter(actual).buffered(4).collect().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ours() {
    let exempt = exempt::all();
    let mut used = BTreeSet::new();
    let actual = each_file(async |story| {
        let auth = AuthOptions { bcrypt_cost: 4, ..AuthOptions::default() };
        let server = Server::start(ServerOptions { auth, ..ServerOptions::default() }).await;
        let mut client = Client::connect(&server.url()).await;
        let actual = run_story(&story, async |line| client.say(line).await).await;
        server.stop().await;
        actual
    });
    let mut differences = Vec::new();
    for (file, story, actual) in actual.await {
        differences.extend(compare(&file, &story, &actual, &exempt, &mut used));
    }
    assert!(differences.is_empty(), "differences from what a real etcd answers:\n{}", differences.join("\n"));
    for (at, exemption) in exempt.iter().enumerate() {
        assert!(used.contains(&at), "no story needs this exemption: {} ({})", exemption.request, exemption.reason);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn real() {
    if std::env::var_os("KELSON_TEST_ETCD").is_none_or(|path| path.is_empty()) {
        return drop(RealEtcd::start(&[]));
    }
    let actual = each_file(async |story| {
        let start = tokio::task::spawn_blocking(|| RealEtcd::start(&["--unsafe-no-fsync", "--bcrypt-cost", "4"]));
        let etcd = start.await.unwrap().expect("it is there");
        let mut client = Client::connect(etcd.endpoint()).await;
        run_story(&story, async |line| client.say(line).await).await
    });
    let mut differences = Vec::new();
    for (file, story, actual) in actual.await {
        if std::env::var_os("KELSON_UPDATE_SCENARIOS").is_some() {
            std::fs::write(&file, actual).unwrap();
        } else {
            differences.extend(compare(&file, &story, &actual, &[], &mut BTreeSet::new()));
        }
    }
    assert!(differences.is_empty(), "the expected answers are not a real etcd's:\n{}", differences.join("\n"));
}
