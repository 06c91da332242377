//! Compares one checkpoint of a run with the same one of the clean runs.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{self, Influence, Symptom};
use super::finding::{Finding, FindingKind};
use super::names::{ObjectName, Patterns, without_numbers};
use super::observation::{Gap, StepEnd};
use super::relations::{self, BrokenRelation};
use super::secrets::Secrets;
use super::transients::Milestones;
use super::view::{Group, Identity, View};
use super::{difference, liveness, traces};

/// One checkpoint of all runs.
pub(super) struct Comparison<'a> {
    run: View<'a>,
    clean: Vec<View<'a>>,
    names: &'a Patterns,
    secrets: &'a Secrets,
    broken: BTreeMap<Identity, BrokenRelation>,
    milestones: Milestones,
}

impl<'a> Comparison<'a> {
    pub fn new(run: View<'a>, clean: Vec<View<'a>>, names: &'a Patterns, secrets: &'a Secrets) -> Comparison<'a> {
        let broken = relations::broken(&run, &clean);
        let milestones = Milestones::reached(&run, &clean);
        Comparison { run, clean, names, secrets, broken, milestones }
    }

    pub fn findings(&self) -> Vec<Finding> {
        let views = Vec::from_iter(self.clean.iter().chain([&self.run]));
        let mut symptoms = liveness::endless_writes(&self.run, self.secrets);
        // The state of a cluster that keeps changing is arbitrary.
        if symptoms.is_empty() {
            let identities = BTreeSet::from_iter(views.iter().flat_map(|view| view.groups.keys()));
            symptoms.extend(identities.into_iter().filter_map(|identity| self.examine(identity)));
        }

        let mut causes = causes::fold(symptoms, &views);
        causes.retain(|cause| !self.is_excused(cause));
        let mut findings = Vec::from_iter(causes.into_iter().filter_map(|cause| self.blame_gap(cause)));

        if let Some(step) = liveness::incomplete_step(&self.run, self.secrets) {
            match findings.iter_mut().min_by_key(|finding| finding.kind) {
                Some(cause) => cause.consequences.insert(0, step.message),
                None if self.is_ignored(&ObjectName::default(), step.kind) => {}
                None => findings.push(step),
            }
        }
        findings
    }

    /// Explains a difference that can follow from missed steps. `None` if it is excused.
    fn blame_gap(&self, mut symptom: Symptom) -> Option<Finding> {
        let gap = self.run.run.gap;
        let needs_same_history =
            matches!(symptom.finding.kind, FindingKind::MissingObject | FindingKind::DifferentField);
        if !needs_same_history || gap == Gap::None {
            return Some(symptom.finding);
        }
        if gap == Gap::MissedEvent {
            return (self.run.checkpoint.end != StepEnd::Settled).then_some(symptom.finding);
        }
        if self.is_excused_as(&symptom.identity, FindingKind::HistoryDependence) {
            return None;
        }

        if symptom.finding.kind == FindingKind::MissingObject && traces::is_kept(&symptom.identity, &self.clean) {
            return None;
        }

        // After an interruption the cause is more often the half-done work, which a crash shows under its usual name.
        if gap != Gap::InterruptedSpec {
            let seen = if gap == Gap::MissedSpec { "missed a spec" } else { "seen an earlier spec again" };
            symptom.finding.change_kind(FindingKind::HistoryDependence);
            symptom.finding.details.insert(0, format!("the spec is as in clean runs, but the operator has {seen}"));
        }
        Some(symptom.finding)
    }

    fn is_ignored(&self, object: &ObjectName, kind: FindingKind) -> bool {
        self.run.run.rules.iter().any(|rule| rule.covers_finding(object, kind))
    }

    /// The largest count of a group in any clean run.
    fn most(&self, identity: &Identity, count: fn(&Group) -> usize) -> usize {
        self.clean.iter().map(|view| count(view.group(identity))).max().unwrap_or(0)
    }

    fn is_excused(&self, symptom: &Symptom) -> bool {
        self.is_excused_as(&symptom.identity, symptom.finding.kind)
    }

    fn is_excused_as(&self, identity: &Identity, kind: FindingKind) -> bool {
        let mut lifetimes = self.clean.iter().chain([&self.run]).flat_map(|view| &view.group(identity).lifetimes);
        lifetimes.any(|lifetime| self.is_ignored(&lifetime.name, kind))
    }

    /// An object whose history is excused must still end in the right state.
    fn examine(&self, identity: &Identity) -> Option<Symptom> {
        // A volume stays attached if the next pod comes soon enough.
        let is_attachment = identity.name.kind == "VolumeAttachment";
        // An earlier spec rightly gets its pods back for a moment.
        let is_rolled_back = self.run.run.gap == Gap::RevertedSpec && traces::is_replica(&identity.name);
        let symptom = self.first_symptom(identity, !is_attachment && !is_rolled_back)?;
        let of_state = self.is_excused(&symptom).then(|| self.first_symptom(identity, false)).flatten();
        of_state.or(Some(symptom))
    }

    fn first_symptom(&self, identity: &Identity, with_history: bool) -> Option<Symptom> {
        let group = self.run.group(identity);
        let is_stuck = group.finalizing.len() > self.most(identity, |group| group.finalizing.len());
        let Some(fewest) = self.clean.iter().map(|view| view.group(identity).live.len()).min() else {
            let has_failed = matches!(self.run.checkpoint.end, StepEnd::Failed(_));
            return (is_stuck && has_failed).then(|| liveness::stuck_finalizer(&self.run, identity));
        };
        let most = self.most(identity, |group| group.live.len());
        let count = group.live.len();

        let (kind, predicate) = if with_history && fewest > 0 && self.is_wrongly_deleted(identity, count < fewest) {
            let again = if count >= fewest { " and created again" } else { "" };
            let is_kept = self.clean.iter().any(|view| view.step_deletions(identity).is_empty());
            let usual = if is_kept { "keep it" } else { "delete it less often" };
            (FindingKind::WrongDeletion, format!("was deleted{again}; clean runs {usual}"))
        } else if is_stuck {
            return Some(liveness::stuck_finalizer(&self.run, identity));
        } else if count > most {
            let created = self.most(identity, |group| group.creations.len());
            let is_duplicate = most > 0 && group.creations.len() > created;
            let predicate = match (most, created) {
                (0, 0) => "exists; clean runs have not created it".to_owned(),
                (0, _) => "remains; clean runs delete it".to_owned(),
                _ => format!("has {count} instances; clean runs have {most}"),
            };
            (if is_duplicate { FindingKind::DuplicatedObject } else { FindingKind::LeakedObject }, predicate)
        } else if count < fewest && self.is_record_of_missed_spec(identity) {
            return None;
        } else if count == 0 && fewest > 0 {
            (FindingKind::MissingObject, "does not exist; clean runs have it".to_owned())
        } else if count < fewest {
            (FindingKind::MissingObject, format!("has {count} of the {fewest} instances that clean runs have"))
        } else if with_history && self.has_missed_replacement(identity) {
            (FindingKind::MissedReplacement, "was kept; clean runs delete it and create it again".to_owned())
        } else {
            let different = self.different_fields(identity, &self.run, &self.clean);
            return different.or_else(|| self.broken_relation(identity)).or_else(|| self.before_cleanup(identity));
        };

        let mut symptom = Symptom::new(&self.run, identity, kind, &self.subject(identity), &predicate);
        if identity.creator.is_some() {
            let names = group.live.iter().map(|(lifetime, _)| format!("{} exists", lifetime.name.name));
            symptom.finding.details = names.collect();
        }
        Some(symptom)
    }

    /// Among objects with generated names, the deletion of a surplus one is a repair. An object that clean runs
    /// replace in this step may be replaced more often.
    fn is_wrongly_deleted(&self, identity: &Identity, is_missing: bool) -> bool {
        let deletions = self.run.step_deletions(identity).len();
        let is_more_in_step = self.clean.iter().all(|view| deletions > view.step_deletions(identity).len());
        let is_more = self.run.group(identity).deletions.len() > self.most(identity, |group| group.deletions.len());
        let lowest = self.run.lowest_count(identity);
        let falls_lower = self.clean.iter().all(|view| lowest < view.lowest_count(identity));
        let is_kept = self.clean.iter().all(|view| view.step_deletions(identity).is_empty());
        // An earlier spec comes back only after the step has settled, so a further deletion is no further attempt.
        let is_settled = self.run.run.gap == Gap::RevertedSpec;
        let is_harmful = if identity.creator.is_none() { is_kept || is_settled } else { falls_lower };
        is_more && (is_missing || (is_more_in_step && is_harmful))
    }

    fn is_record_of_missed_spec(&self, identity: &Identity) -> bool {
        let mut lifetimes = self.clean.iter().flat_map(|view| &view.group(identity).lifetimes);
        self.run.run.gap.is_of_spec() && lifetimes.all(|lifetime| traces::is_record(lifetime))
    }

    /// If two steps have cancelled each other, only data that has outlived its user needs to be replaced.
    fn has_missed_replacement(&self, identity: &Identity) -> bool {
        let survivors = self.run.survivors(identity);
        let deletions = self.run.step_deletions(identity).len();
        self.clean.iter().all(|view| {
            survivors > view.survivors(identity)
                && deletions < view.step_deletions(identity).len()
                && (view.is_single_step || traces::has_outlived_its_user(&self.run, identity))
        })
    }

    fn broken_relation(&self, identity: &Identity) -> Option<Symptom> {
        let BrokenRelation { kind, path, predicate } = self.broken.get(identity)?;
        let subject = format!("{} {}", self.subject(identity), without_numbers(&self.secrets.redact(path)));
        let mut symptom = Symptom::new(&self.run, identity, *kind, &subject, &self.secrets.redact(predicate));
        symptom.influence = if path.starts_with("status.") { Influence::Derived } else { Influence::Local };
        Some(symptom)
    }

    /// Compares an object that the step has created and deleted again.
    fn before_cleanup(&self, identity: &Identity) -> Option<Symptom> {
        if !self.milestones.cover_creation(identity, &self.clean) {
            return None;
        }
        if !self.run.has_created(identity) {
            let predicate = "was never created; clean runs have it before they report the same status";
            let subject = self.subject(identity);
            return Some(Symptom::new(&self.run, identity, FindingKind::MissingObject, &subject, predicate));
        }
        if !self.milestones.cover_content(identity, &self.clean) {
            return None;
        }

        let clean = Vec::from_iter(self.clean.iter().map(|view| view.before_cleanup(identity)));
        let mut symptom = self.different_fields(identity, &self.run.before_cleanup(identity), &clean)?;
        symptom.finding.message += " before its deletion";
        Some(symptom)
    }

    fn different_fields(&self, identity: &Identity, run: &View, clean: &[View]) -> Option<Symptom> {
        let differences = difference::compare(identity, run, clean, self.secrets);
        let first = differences.keys().next()?;
        let subject = format!("{} {}", self.subject(identity), without_numbers(first));
        let predicate = match differences.len() {
            1 => format!("differs from clean runs in {first}"),
            count => format!("differs from clean runs in {count} fields"),
        };

        let mut symptom = Symptom::new(&self.run, identity, FindingKind::DifferentField, &subject, &predicate);
        if differences.keys().all(|path| path.starts_with("status.")) {
            symptom.influence = Influence::Derived;
        } else if !differences.keys().any(|path| path.starts_with("spec.")) {
            symptom.influence = Influence::Local;
        }
        symptom.finding.details = differences.into_values().collect();
        Some(symptom)
    }

    /// A word that clean runs lack may be random, and one bug can hit any replica.
    fn subject(&self, identity: &Identity) -> String {
        let name = &identity.name;
        let is_initial = self.run.run.initial.contains(name);
        let shape = if is_initial { name.name.clone() } else { self.names.shape(&name.name) };
        format!("{} {}", name.kind, without_numbers(&shape))
    }
}
