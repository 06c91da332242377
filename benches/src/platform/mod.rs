//! `kelson bench platform`: CPU time and memory of the API server under the load of a platform team.
//!
//! That load has server-side apply, admission policies, a webhook, an audit log and hundreds of large CRDs. Servers
//! are started and compared as in [`crate::api`].

mod client;
mod meter;
mod objects;
mod steps;
mod webhook;

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use futures_util::future::LocalBoxFuture;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio_util::sync::CancellationToken;

use self::meter::{Meter, STEPS, scaled};
use self::objects::Definition;
use crate::api::control_plane::{Programs, Side};
use crate::api::{CommonOptions, Format, IssueCredentials};
use crate::report::comparison::{Comparison, Report};
use crate::report::table;

/// Generated CRDs at the scale 1.
const DEFINITIONS: usize = 400;

/// Reads the objects of a file or folder as `kubectl apply -f` does, each with its file.
pub type ReadManifests = fn(&Path) -> Result<Vec<(PathBuf, Value)>>;

/// Options of `kelson bench platform`.
#[derive(Args)]
#[non_exhaustive]
pub struct PlatformBench {
    #[command(flatten)]
    common: CommonOptions,
    /// A folder with CRDs in YAML or JSON [default: 400 generated ones].
    #[arg(long, value_name = "DIR")]
    crds: Option<PathBuf>,
    /// Factor for the numbers of objects, and for times.
    #[arg(long, default_value_t = 1.0, value_name = "S", value_parser = crate::store::scale)]
    scale: f64,
}

/// Runs the load and prints the result. `stop` interrupts it.
///
/// # Errors
/// If the CRDs cannot be read, or a server cannot be started or gives a wrong answer; no result is printed then.
#[inline(never)]
pub fn run(
    options: PlatformBench,
    credentials: IssueCredentials,
    read: ReadManifests,
    stop: CancellationToken,
) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let scale = options.scale;
        let definitions = match &options.crds {
            Some(folder) => objects::definitions(folder, read(folder).context("--crds")?).context("--crds")?,
            None => (1..=scaled(DEFINITIONS, scale)).map(Definition::generated).collect::<Result<_>>()?,
        };
        let share = if options.crds.is_some() { scale.min(1.0) } else { 1.0 };
        let count = scaled(definitions.len(), share);
        eprintln!("measuring with {count} of {} CRDs", definitions.len());
        let definitions = &definitions[..count];

        let run = |side: Side| async move {
            let token = format!("{:032x}", rand::random::<u128>());
            let tokens = private_file(&format!("{token},platform,platform\n"))?;
            let policy = private_file(&objects::object("audit-policy", 0))?;
            let logs = tempfile::tempdir()?;
            let audit = logs.path().join("audit.log");
            let flags = [
                format!("--token-auth-file={}", tokens.path().display()),
                format!("--audit-policy-file={}", policy.path().display()),
                format!("--audit-log-path={}", audit.display()),
                "--disable-http2-serving".to_owned(),
            ];

            let programs = Programs::start(&side, credentials, &flags).await?;
            let measured = steps::all(Meter::new(&programs, scale), token, definitions).await?;
            ensure!(audit.metadata().is_ok_and(|log| log.len() > 0), "the audit log is empty");
            programs.end().await.map(|()| measured)
        };
        let report = options.common.alternate(&STEPS, &stop, run).await?;
        print(&report, options.common.output)
    })
}

fn private_file(text: &str) -> Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    file.write_all(text.as_bytes())?;
    Ok(file)
}

fn cpu_ratio(step: &Comparison) -> Option<f64> {
    step.ratios().into_iter().find(|(name, _)| *name == "cpu_ratio")?.1
}

fn print(report: &Report, format: Format) -> Result<()> {
    let ratios = report.comparisons.iter().filter_map(|step| Some((step, cpu_ratio(step)?)));
    let weakest = ratios.min_by(|one, other| one.1.total_cmp(&other.1));
    if format == Format::Json {
        let mut all = report.json();
        all["weakest"] = json!(weakest.map(|(step, _)| step.name));
        println!("{}", serde_json::to_string_pretty(&all)?);
        return Ok(());
    }

    let headings = |unit: &str| report.sides.iter().map(|(name, _)| format!("{name}\n{unit}")).collect::<Vec<_>>();
    let ratio = Vec::from_iter(weakest.map(|_| "ratio".to_owned()));
    let header = [vec!["step".to_owned()], headings("CPU ms each"), ratio, headings("MiB after")];
    let mut table = table::compact(header.concat());
    for step in &report.comparisons {
        let medians = step.medians();
        let figures = |name: &'static str| medians.iter().map(move |median| median.get(name).unwrap_or(f64::NAN));
        let mut row = vec![step.about.to_owned()];
        row.extend(figures("cpu_us").map(|micros| format!("{:.3}", micros / 1e3)));
        row.extend(weakest.map(|_| cpu_ratio(step).map_or(String::new(), |ratio| format!("{ratio:.2}x"))));
        row.extend(figures("rss_mib").map(|mib| format!("{mib:.0}")));
        table.add_row(row);
    }
    println!("{table}");
    if let Some((step, ratio)) = weakest {
        println!("weakest step: {} ({ratio:.2}x; above 1, kelson needs less CPU time)", step.about);
    }
    Ok(())
}
