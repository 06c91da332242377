//! A fault at one point of a run, and its text in `--replay`.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Error, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::writes::{Write, WritePoint};
use crate::faults::Rule;

/// What goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FaultKind {
    /// The write is applied, and the operator is killed before the response.
    Crash,
    /// The write is applied, and the operator gets an error.
    LostResponse,
    /// Watches deliver nothing until the cluster is quiet.
    StaleCache,
    /// Another writer comes first.
    Conflict,
    /// The write fails with 500.
    Error,
    /// The operator is down until the next step is done.
    Outage,
    /// As a stale cache, but the watches then expire, so the operator sees no state in between.
    ExpiredWatch,
    /// After a step the operator restarts, and first reads the state from before an earlier write.
    StaleRestart,
    /// The write fails with 429.
    Throttle,
    /// The leader cannot renew its lease.
    LoseLease,
    /// A read that does not fill a cache fails with 500.
    FailedRead,
    /// The operator is down during two changes of a spec, and sees only their result.
    MissedStep,
    /// As a stale restart, but only custom resources are stale.
    StaleSpec,
}

impl FaultKind {
    pub const ALL: &[FaultKind] = &[
        Self::Crash,
        Self::LostResponse,
        Self::StaleCache,
        Self::Conflict,
        Self::Error,
        Self::Outage,
        Self::ExpiredWatch,
        Self::StaleRestart,
        Self::Throttle,
        Self::LoseLease,
        Self::FailedRead,
        Self::MissedStep,
        Self::StaleSpec,
    ];

    /// The name in flags and reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::LostResponse => "lost-response",
            Self::StaleCache => "stale-cache",
            Self::Conflict => "conflict",
            Self::Error => "error",
            Self::Outage => "outage",
            Self::ExpiredWatch => "expired-watch",
            Self::StaleRestart => "stale-restart",
            Self::Throttle => "throttle",
            Self::LoseLease => "lose-lease",
            Self::FailedRead => "failed-read",
            Self::MissedStep => "missed-step",
            Self::StaleSpec => "stale-spec",
        }
    }

    pub(super) fn holds_watches(self) -> bool {
        matches!(self, Self::StaleCache | Self::ExpiredWatch)
    }

    /// Whether it can begin at a write, and with any step.
    pub(super) fn fits_step(self) -> bool {
        self.holds_watches() || self == Self::Outage
    }
}

impl FromStr for FaultKind {
    type Err = Error;

    fn from_str(text: &str) -> Result<FaultKind> {
        let kinds = || FaultKind::ALL.iter().copied();
        let unknown =
            || format!("unknown fault {text:?}; use {}", Vec::from_iter(kinds().map(FaultKind::name)).join(", "));
        kinds().find(|kind| kind.name() == text).with_context(unknown)
    }
}

/// A fault at a request, or during a step. A stale restart has both, and so has a read after the start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Injection {
    pub(super) kind: FaultKind,
    pub(super) write: Option<WritePoint>,
    pub(super) step: Option<usize>,
}

impl Injection {
    /// The injector's rule. That of a read counts from its step on. The run causes other faults with a step itself.
    pub(super) fn rule(&self) -> Result<Option<Rule>> {
        let has_rule = self.step.is_none() || self.kind == FaultKind::FailedRead;
        let Some(point) = self.write.as_ref().filter(|_| has_rule) else { return Ok(None) };
        let full = &point.pattern.resource;
        let (resource, subresource) = full.split_at(full.find('/').unwrap_or(full.len()));
        // In a rule, a resource without a group is that of any group.
        let resource = if resource.contains('.') { resource.into() } else { format!("{resource}.core") };
        let mut point = point.clone();
        point.pattern.resource = format!("{resource}{subresource}");

        // The run releases the watches long before the hour is over.
        let fault = match self.kind {
            FaultKind::StaleCache => format!("hold-watch of={resource} by=1h"),
            FaultKind::ExpiredWatch => "expire-watch of=* by=1h".into(),
            FaultKind::Outage => "crash".into(),
            FaultKind::FailedRead => {
                return Ok(Some(format!("error {} nth={}", point.pattern, point.occurrence).parse()?));
            }
            kind => kind.name().into(),
        };
        Ok(Some(format!("{fault} {point}").parse()?))
    }
}

impl fmt::Display for Injection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())?;
        self.step.iter().try_for_each(|step| write!(f, " step={step}"))?;
        self.write.iter().try_for_each(|point| write!(f, " {point}"))
    }
}

impl FromStr for Injection {
    type Err = Error;

    fn from_str(text: &str) -> Result<Injection> {
        const WRITE: &str = "verb=VERB resource=RESOURCE name=NAME write=N";
        const READ: &str = "verb=get|list resource=RESOURCE name=NAME read=N";
        let mut words = text.split_whitespace();
        let kind: FaultKind = words.next().unwrap_or_default().parse()?;
        let pairs = Vec::from_iter(words.map(|word| word.split_once('=').unwrap_or((word, ""))));
        let number =
            |text: &str| text.parse().ok().filter(|number| *number > 0).context("steps and requests count from 1");

        let (step, rest) = match &pairs[..] {
            [("step", step), rest @ ..] => (Some(number(step)?), rest),
            rest => (None, rest),
        };
        let write = match *rest {
            [] => None,
            [
                ("verb", verb),
                ("resource", resource),
                (key @ ("name" | "generate-name"), name),
                ("write" | "read", nth),
            ] => {
                let is_generated = key != "name";
                let pattern = Write { verb: verb.into(), resource: resource.into(), name: name.into(), is_generated };
                Some(WritePoint { pattern, occurrence: number(nth)? })
            }
            _ => bail!("expected `step=N` or `{WRITE}` after the fault, in this order"),
        };

        let name = kind.name();
        let is_read = write.as_ref().is_some_and(|point| point.pattern.is_read());
        match kind {
            FaultKind::FailedRead => ensure!(is_read, "expected `{name} [step=N] {READ}`"),
            _ if is_read => bail!("{name} is not a read fault; use failed-read"),
            FaultKind::MissedStep => ensure!(step.is_some() && write.is_none(), "expected `{name} step=N`"),
            FaultKind::StaleSpec => ensure!(step.is_some(), "expected `{name} step=N [{WRITE}]`"),
            FaultKind::StaleRestart => ensure!(step.is_some() && write.is_some(), "expected `{name} step=N {WRITE}`"),
            _ if kind.fits_step() => {
                ensure!(step.is_some() != write.is_some(), "expected `{name} step=N` or `{name} {WRITE}`")
            }
            _ => ensure!(step.is_none() && write.is_some(), "expected `{name} {WRITE}`"),
        }
        let injection = Injection { kind, write, step };
        injection.rule()?;
        Ok(injection)
    }
}
