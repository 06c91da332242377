//! The flags of `kelson check`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, value_parser};
use kelson_bugfinder::check::{FaultKind, Injection, SearchOptions};
use kelson_common::duration::GoDuration;
use kelson_common::shell_words::{self, Operators, quote, quote_path};

use crate::interval;
use crate::output::OutputFormat;

/// A run mostly waits. Each needs the memory of a small cluster and of the operator.
const JOBS_PER_CORE: usize = 4;
const MAX_DEFAULT_JOBS: usize = 16;
const CLEAN_RUNS: &str = "3";
const QUIET_PERIOD: &str = "500ms";
const PATIENCE: &str = "12s";

#[derive(Args)]
pub struct CheckOptions {
    /// The operator's program with its arguments. It finds the cluster through $KUBECONFIG.
    #[arg(long, value_name = "COMMAND")]
    pub(super) operator: String,
    /// YAML file with the setup of the cluster, and the steps of each run.
    #[arg(long, value_name = "FILE")]
    pub(super) scenario: PathBuf,
    /// Kinds of faults [default: all].
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', value_parser = fault_kind())]
    faults: Vec<FaultKind>,
    /// Number of runs with faults. Those beyond the default combine several [default: each fault at each write].
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=100_000))]
    runs: Option<u32>,
    /// Chooses the combinations.
    #[arg(long, default_value_t = 0, value_name = "N", requires = "runs")]
    seed: u64,
    /// Inject only this fault, as a report has printed it. Can be repeated.
    #[arg(long, value_name = "FAULT", conflicts_with_all = ["faults", "runs"])]
    replay: Vec<Injection>,
    /// Stop at the first confirmed finding.
    #[arg(long)]
    fail_fast: bool,
    /// Try no further faults after this time.
    #[arg(long, value_name = "DURATION", value_parser = interval::parse_positive)]
    timeout: Option<Duration>,
    /// Runs at a time [default: 4 for each core, at most 16; 1 on the machine's network].
    #[arg(short, long, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,
    /// Use the machine's network. Otherwise each run has its own loopback device, and no other.
    #[arg(long)]
    pub(super) host_network: bool,
    /// Runs without faults. What differs between them is not compared.
    #[arg(long, default_value = CLEAN_RUNS, value_name = "N", value_parser = value_parser!(u8).range(2..=50))]
    clean_runs: u8,
    /// Idle time without a change, after which a step is over if the state is as expected.
    #[arg(long, default_value = QUIET_PERIOD, value_name = "DURATION", value_parser = interval::parse_positive)]
    quiet_period: Duration,
    /// Idle time for which a difference must last. It should exceed the operator's longest requeue.
    #[arg(long, default_value = PATIENCE, value_name = "DURATION", value_parser = interval::parse_positive)]
    patience: Duration,
    /// Write a JUnit report.
    #[arg(long, value_name = "FILE")]
    pub(super) junit: Option<PathBuf>,
    /// Write an HTML report.
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
    /// Write the operator's output of each failure into this folder.
    #[arg(long, value_name = "DIR")]
    pub(super) log_dir: Option<PathBuf>,
    /// How to print the report.
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
    pub(super) output: OutputFormat,
}

fn fault_kind() -> impl TypedValueParser<Value = FaultKind> {
    PossibleValuesParser::new(FaultKind::ALL.iter().map(|kind| kind.name())).try_map(|name| name.parse::<FaultKind>())
}

impl CheckOptions {
    pub(super) fn operator_words(&self) -> Result<Vec<String>> {
        let words = shell_words::split(&self.operator, Operators::Refused)
            .context("--operator (a script needs `sh -c '...'`)")?;
        ensure!(!words.is_empty(), "--operator must name a program");
        Ok(words)
    }

    pub(super) fn search_options(&self, is_isolated: bool) -> Result<SearchOptions> {
        ensure!(self.patience >= self.quiet_period, "--patience must be at least --quiet-period");
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let jobs = if is_isolated { MAX_DEFAULT_JOBS.min(JOBS_PER_CORE * cores) } else { 1 };

        let mut options = SearchOptions::default();
        options.jobs = self.jobs.map_or(jobs, usize::from);
        options.clean_runs = self.clean_runs.into();
        options.runs = self.runs.map(|runs| runs as usize);
        options.seed = self.seed;
        options.kinds = FaultKind::ALL.to_vec();
        options.kinds.retain(|kind| self.faults.is_empty() || self.faults.contains(kind));
        options.fail_fast = self.fail_fast;
        options.budget = self.timeout;
        options.quiet_period = self.quiet_period;
        options.patience = self.patience;
        options.replay.clone_from(&self.replay);
        options.command = self.command_line();
        Ok(options)
    }

    /// This command with the flags on which a finding can depend.
    fn command_line(&self) -> String {
        let program = PathBuf::from(std::env::args_os().next().unwrap_or("kelson".into()));
        let mut line = format!(
            "{} check --operator {} --scenario {}",
            quote_path(&program),
            quote(&self.operator),
            quote_path(&self.scenario)
        );
        let flags = [
            ("jobs", self.jobs.unwrap_or(0).to_string(), "0"),
            ("clean-runs", self.clean_runs.to_string(), CLEAN_RUNS),
            ("quiet-period", GoDuration::from(self.quiet_period).to_string(), QUIET_PERIOD),
            ("patience", GoDuration::from(self.patience).to_string(), PATIENCE),
        ];
        for (flag, value, _) in flags.iter().filter(|(_, value, default)| value != default) {
            line += &format!(" --{flag} {value}");
        }
        if self.host_network { line + " --host-network" } else { line }
    }
}
