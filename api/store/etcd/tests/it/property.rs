//! Runs generated scenarios on this server, on a model and, with `KELSON_TEST_ETCD`, on a real etcd. All responses must
//! be equal.
//!
//! A failing scenario is shortened, repeated on new servers and printed in the format of the scenario files.
//! `KELSON_TEST_CASES` is the number of scenarios. `KELSON_TEST_SEED` selects other scenarios.

mod model;
mod refusals;
mod steps;
mod watches;

use std::sync::atomic::{AtomicUsize, Ordering};

use kelson_etcd::ServerOptions;
use kelson_wire::real_etcd::RealEtcd;
use proptest::collection::vec;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};

use crate::harness::Server;
use crate::scenario::exempt::{self, Exemption};
use crate::scenario::run::Client;
use model::Model;
use steps::Step;

/// Number of scenarios by default. They take a few seconds.
const CASES: u32 = 96;

/// Number of scenarios that run concurrently, each on its own servers. Most of their time is waiting.
const RUNNERS: u32 = 4;

/// The key that every scenario starts with.
const FIRST: &str = "~";

/// Maximum number of steps in a scenario.
const STEPS: usize = 30;

/// Stack size of a thread in bytes. Nested strategies are large values in unoptimized builds.
const STACK: usize = 64 << 20;

/// A server that runs many scenarios.
struct Runner {
    url: String,
}

struct Pair {
    ours: Runner,
    etcd: Option<Runner>,
    exempt: Vec<Exemption>,
}

/// A request with the different responses.
#[derive(Debug)]
struct Disagreement {
    actual: String,
}

impl Runner {
    /// Deletes all keys except one and compacts the history. Returns the revision.
    async fn begin(&self, client: &mut Client) -> i64 {
        client.say("delete \\0 \\0").await;
        let leases = client.say("leases").await.concat();
        let ids = leases.split_once('[').unwrap().1.trim_end_matches(']');
        for id in ids.split(", ").filter(|id| !id.is_empty()) {
            client.say(&format!("revoke {id}")).await;
        }
        let put = client.say(&format!("put {FIRST} begin")).await.concat();
        let revision = put.trim_start_matches("rev=").parse().unwrap();
        assert_eq!(client.say(&format!("compact {revision}")).await, [format!("rev={revision}")]);
        revision
    }
}

impl Pair {
    /// Runs the steps on all servers until the responses differ.
    async fn run_steps(&self, steps: &[Step]) -> Result<usize, Disagreement> {
        let mut ours = Client::connect(&self.ours.url).await;
        let begin = self.ours.begin(&mut ours).await;
        let mut etcd = match &self.etcd {
            Some(runner) => {
                let mut client = Client::connect(&runner.url).await;
                assert_eq!(runner.begin(&mut client).await, begin, "they have lived through the same");
                Some(client)
            }
            None => None,
        };
        let mut model = Model::new(FIRST, "begin", begin);
        let lines = steps::lines(steps, begin);
        let mut actual = format!("put {FIRST} begin\n  rev={begin}\ncompact {begin}\n  rev={begin}\n");
        for line in &lines {
            let we = ours.say(line).await;
            let model_says = model.say(line);
            let expected = match &mut etcd {
                Some(etcd) if !differs_on_purpose(line) => etcd.say(line).await,
                _ => model_says.clone(),
            };
            actual += &format!("{line}\n{}", indented("  ", &expected));
            // The model does not cover invalid responses.
            let nonsense = self.exempt.iter().any(|exemption| exemption.names(line));
            if model_says != expected && !nonsense {
                actual += &format!("# The model says:\n{}", indented("#   ", &model_says));
                return Err(Disagreement { actual });
            }
            if we != expected && !self.exempt.iter().any(|exemption| exemption.covers(line, &expected, &we)) {
                actual += &format!("# We say:\n{}", indented("#   ", &we));
                return Err(Disagreement { actual });
            }
        }
        Ok(lines.len())
    }
}

/// Whether a request is a range stream with a sort target. etcd skips or repeats keys between its chunks, as the first
/// exemption in `exemptions.txt` shows; the model is the reference instead.
fn differs_on_purpose(line: &str) -> bool {
    line.starts_with("stream ") && line.contains(" by=")
}

fn indented(by: &str, lines: &[String]) -> String {
    lines.iter().map(|line| format!("{by}{line}\n")).collect()
}

fn number(variable: &str) -> Option<u32> {
    std::env::var(variable).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{variable} is a number")))
}

/// Runs one thread's part of the scenarios. Returns the failing scenario as the error.
fn run(worker: u32, cases: u32, seed: u32, requests: &AtomicUsize) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let (server, etcd, pair) = start(&runtime);
    let config = Config { cases, failure_persistence: None, max_shrink_iters: 400, ..Config::default() };
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&(u64::from(seed) << 32 | u64::from(worker)).to_le_bytes());
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes));
    let run = runner.run(&vec(steps::step(), 1..STEPS), |steps| match runtime.block_on(pair.run_steps(&steps)) {
        Ok(sent) => {
            requests.fetch_add(sent, Ordering::Relaxed);
            Ok(())
        }
        Err(disagreement) => Err(TestCaseError::fail(disagreement.actual)),
    });
    let failed = match run {
        Ok(()) => Ok(()),
        Err(TestError::Fail(actual, steps)) => {
            // New servers prove that the scenario does not depend on earlier ones.
            let (again, _etcd, fresh) = start(&runtime);
            let repeated = runtime.block_on(fresh.run_steps(&steps));
            runtime.block_on(again.stop());
            Err(match repeated {
                Err(disagreement) => disagreement.actual,
                Ok(_) => format!("# Not on fresh servers; after other stories:\n{actual}"),
            })
        }
        Err(TestError::Abort(reason)) => Err(format!("no stories: {reason}")),
    };
    runtime.block_on(server.stop());
    drop(etcd);
    failed
}

fn start(runtime: &tokio::runtime::Runtime) -> (Server, Option<RealEtcd>, Pair) {
    let server = runtime.block_on(Server::start(ServerOptions::default()));
    let etcd = RealEtcd::start(&["--unsafe-no-fsync"]);
    let ours = Runner { url: server.url() };
    let real = etcd.as_ref().map(|etcd| Runner { url: etcd.endpoint().to_owned() });
    (server, etcd, Pair { ours, etcd: real, exempt: exempt::all() })
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn generated_stories_are_answered_as_by_etcd() {
    let cases = number("KELSON_TEST_CASES").unwrap_or(CASES).div_ceil(RUNNERS);
    let seed = number("KELSON_TEST_SEED").unwrap_or(0);
    let requests = AtomicUsize::new(0);
    let failures: Vec<String> = std::thread::scope(|scope| {
        let requests = &requests;
        let runs: Vec<_> = (0..RUNNERS)
            .map(|worker| {
                let thread = std::thread::Builder::new().stack_size(STACK);
                thread.spawn_scoped(scope, move || run(worker, cases, seed, requests)).unwrap()
            })
            .collect();
        runs.into_iter().filter_map(|run| run.join().unwrap().err()).collect()
    });
    let sent = requests.into_inner();
    println!(
        "{} stories, {sent} requests, the real etcd {}",
        cases * RUNNERS,
        if std::env::var_os("KELSON_TEST_ETCD").is_some_and(|path| !path.is_empty()) { "too" } else { "absent" }
    );
    assert!(failures.is_empty(), "they disagree; the last request of each story:\n\n{}", failures.join("\n\n"));
    assert!(sent > 0, "no request was sent");
}
