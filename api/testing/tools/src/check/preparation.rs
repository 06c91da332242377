//! Gets the operator and the scenario of a check, and runs the setup. A scenario is read, derived or recorded.

use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result, ensure};
use kelson_bugfinder::scenario::Scenario;
use kelson_common::shell_words::{self, Operators, quote_path};
use kelson_common::{text, yaml};
use kelson_controllers::ControllerName;
use kelson_process::progress;
use serde_json::json;

use super::CheckOptions;
use super::derive::{self, Verdicts};
use super::draft::{self, Draft};
use super::errand::Errand;
use super::folder::CheckFolder;
use super::project::{self, Project};
use super::record::Recording;
use super::runner::ProcessRunner;
use super::worker::Job;
use crate::run::Workload;

/// The file of a recording without `--save`. The command that repeats a failure needs one.
const RECORDED_FILE: &str = "recorded-scenario.yaml";

/// A scenario whose setup has run.
pub(super) struct Prepared {
    pub scenario: Scenario,
    /// A job with the text of the scenario.
    pub job: Job,
    /// `None` if the scenario is derived.
    pub file: Option<PathBuf>,
    /// What a derived or recorded scenario lacks, in sentences.
    pub omissions: Vec<String>,
}

struct Preparation<'a> {
    options: &'a CheckOptions<'a>,
    folder: &'a CheckFolder,
    is_isolated: bool,
}

pub(super) async fn prepare(options: &CheckOptions<'_>, folder: &CheckFolder, is_isolated: bool) -> Result<Prepared> {
    let preparation = Preparation { options, folder, is_isolated };
    match options.scenario {
        _ if !options.record.is_empty() => preparation.record().await,
        Some(file) => preparation.read(file).await,
        None => preparation.derive().await,
    }
}

impl Preparation<'_> {
    async fn read(&self, file: &Path) -> Result<Prepared> {
        ensure!(self.options.save.is_none(), "--save writes a derived or recorded scenario; leave out --scenario");
        let read = || {
            let text = read_text(file)?;
            let absolute = std::path::absolute(file)?;
            anyhow::Ok((parse(&text, absolute.parent().unwrap_or(&absolute))?, text))
        };
        let (scenario, text) = read().with_context(|| file.display().to_string())?;
        let job = self.set_up(text, &scenario.folder).await?;
        Ok(Prepared { scenario, job, file: Some(file.into()), omissions: Vec::new() })
    }

    async fn derive(&self) -> Result<Prepared> {
        let home = self.options.save.map_or_else(|| Ok(std::env::current_dir()?), folder_of_new_file)?;
        let project = Project::read(self.folder.path()).await?;
        let (samples, mut omissions) = project.samples()?;
        let mut draft = project.draft(&home, &samples);

        let job = self.set_up_draft(&draft, &home).await?;
        let trial = self.runner(&job);
        let verdicts: Verdicts =
            progress::during("trying the samples", trial.send(Errand::TrySamples(samples.clone()))).await?;
        omissions.extend(derive::complete(&mut draft, &home, &samples, &verdicts)?);

        let prepared = finish(draft, job, omissions)?;
        match self.options.save {
            Some(file) => self.save(file, &prepared, false)?,
            None => eprintln!("the scenario; `--save FILE` writes it for you to edit:\n\n{}", prepared.job.scenario),
        }
        Ok(prepared)
    }

    async fn record(&self) -> Result<Prepared> {
        let usual = self.options.scenario.map_or(RECORDED_FILE.into(), |base| base.with_file_name(RECORDED_FILE));
        let file = self.options.save.map_or(usual, PathBuf::from);
        let home = folder_of_new_file(&file)?;
        let mut draft = match self.options.scenario {
            Some(base) => read_base(base, &home).with_context(|| base.display().to_string())?,
            None => Project::read(self.folder.path()).await?.draft(&home, &[]),
        };

        let job = self.set_up_draft(&draft, &home).await?;
        eprintln!("recording the test");
        let recording: Recording = self.runner(&job).send(Errand::Record(self.options.record.into())).await?;
        draft.set("steps", recording.steps);

        let prepared = finish(draft, job, recording.remarks)?;
        self.save(&file, &prepared, true)?;
        Ok(Prepared { file: Some(file), ..prepared })
    }

    fn save(&self, file: &Path, prepared: &Prepared, is_private: bool) -> Result<()> {
        draft::save(file, &prepared.job.scenario, is_private)?;
        eprintln!("wrote {}; check it with: {}", quote_path(file), (self.options.command_line)(Some(file)));
        Ok(())
    }

    fn runner(&self, job: &Job) -> ProcessRunner<'_> {
        ProcessRunner::new(self.folder, job.clone(), self.options.log)
    }

    /// The setup runs no step, but a scenario needs one.
    async fn set_up_draft(&self, draft: &Draft, home: &Path) -> Result<Job> {
        let mut draft = draft.clone();
        draft.set("steps", json!([{"run": "true"}]));
        let text = draft.text()?;
        parse(&text, home)?;
        self.set_up(text, home).await
    }

    async fn set_up(&self, scenario: String, home: &Path) -> Result<Job> {
        let operator = match self.options.operator {
            Some(line) => {
                shell_words::split(line, Operators::Refused).context("--operator (a script needs `sh -c '...'`)")?
            }
            None => vec![project::build_manager(self.folder.path()).await?.to_string_lossy().into()],
        };
        ensure!(!operator.is_empty(), "--operator must name a program");

        let is_isolated = self.is_isolated;
        let host_network = self.options.host_network;
        let job =
            Job { scenario, folder: home.into(), operator, is_isolated, host_network, request: None, errand: None };
        progress::during("setup", self.runner(&job).set_up()).await?;
        Ok(job)
    }
}

fn finish(mut draft: Draft, job: Job, omissions: Vec<String>) -> Result<Prepared> {
    draft.remarks.extend(omissions);
    let text = draft.text()?;
    let scenario = parse(&text, &job.folder).context("the new scenario")?;
    Ok(Prepared { scenario, job: Job { scenario: text, ..job }, file: None, omissions: draft.remarks })
}

/// A file that exists may have been edited, and so is never replaced.
fn folder_of_new_file(file: &Path) -> Result<PathBuf> {
    let name = file.display();
    ensure!(file.symlink_metadata().is_err(), "{name} exists; check it with --scenario, remove it, or --save another");
    folder_of(file).with_context(|| format!("cannot write {name}"))
}

fn folder_of(file: &Path) -> Result<PathBuf> {
    Ok(std::path::absolute(file)?.parent().context("it is not a file")?.canonicalize()?)
}

fn read_text(file: &Path) -> Result<String> {
    let content = std::fs::read(file).context("cannot read the scenario")?;
    Ok(text::decode(&content)?.into_owned())
}

/// A scenario without its steps and cases, for a recording in the folder `home`.
fn read_base(file: &Path, home: &Path) -> Result<Draft> {
    let mut draft = Draft { fields: yaml::decode(read_text(file)?.as_bytes())?, ..Draft::default() };
    ensure!(folder_of(file)? == home, "its paths are relative to its folder; --save the recording there, too");
    draft.fields.retain(|key, _| key != "steps" && key != "cases");
    Ok(draft)
}

/// Also validates the keys that the library leaves to the program.
fn parse(text: &str, folder: &Path) -> Result<Scenario> {
    let scenario = Scenario::parse(text, folder)?;
    for entry in scenario.controllers.iter().flatten() {
        let is_known = entry == "*" || ControllerName::find(entry.strip_prefix('-').unwrap_or(entry)).is_some();
        ensure!(
            is_known,
            "controllers: {entry:?} is unknown; use the names of kube-controller-manager's --controllers"
        );
    }
    scenario.operator.pod.as_deref().map(Workload::parse).transpose().context("operator: pod")?;
    kelson_nodesim::simulation_config_map(&scenario.simulation).map_err(Error::msg)?;
    Ok(scenario)
}
