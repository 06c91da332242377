//! What a comparison with the clean runs covers, and what it leaves out.

use std::collections::{BTreeMap, BTreeSet};

use super::baseline::Baseline;
use super::difference;
use super::observation::Observation;
use super::transients::Milestones;
use super::view::{Identity, View};

/// Most fields that are named for one object.
const MAX_PATHS: usize = 4;

impl Baseline {
    /// Whether nothing that the operator writes can be compared in any run.
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.first().is_some_and(|run| self.is_empty_for(run))
    }

    /// Whether all that the operator writes is gone at the end of its step, and no status of `run` vouches for it.
    pub(crate) fn is_empty_for(&self, run: &Observation) -> bool {
        let is_all_transient = self.runs.iter().all(|clean| {
            let mut written = clean.lifetimes.iter().filter(|lifetime| clean.is_written(lifetime)).peekable();
            written.peek().is_some() && written.all(|lifetime| lifetime.last_state.is_some())
        });
        let compares_transient = |index: usize| {
            let (judged, clean) = self.views(run, index);
            let milestones = Milestones::reached(&judged, &clean);
            identities(&clean).into_iter().any(|identity| milestones.cover_creation(identity, &clean))
        };
        is_all_transient && !(0..run.checkpoints.len()).any(compares_transient)
    }

    /// A sentence for each object of which a part is left out, and for each rule of `ignore`.
    pub(crate) fn not_compared(&self) -> Vec<String> {
        let Some(first) = self.runs.first() else { return Vec::new() };
        let mut sentences = BTreeSet::new();
        let mut varying: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for index in 0..first.checkpoints.len() {
            let (judged, clean) = self.views(first, index);
            let milestones = Milestones::reached(&judged, &clean);
            for identity in identities(&clean) {
                let name = identity.name.to_string();
                let counts = BTreeSet::from_iter(clean.iter().map(|view| view.group(identity).live.len()));
                if counts.len() > 1 {
                    sentences.insert(format!("{name}: the exact number of objects, which differs between clean runs."));
                } else {
                    varying.entry(name.clone()).or_default().extend(difference::varying_paths(identity, &clean));
                }

                let is_written = judged.transients(identity).iter().any(|(lifetime, _)| first.is_written(lifetime));
                let is_covered =
                    milestones.cover_creation(identity, &clean) && milestones.cover_content(identity, &clean);
                if is_written && !is_covered {
                    sentences.insert(format!("{name}: its content, because one step creates and deletes it."));
                }
            }
        }

        let secrets = self.secrets(first);
        for (name, paths) in varying.iter().filter(|(_, paths)| !paths.is_empty()) {
            let mut listed = Vec::from_iter(paths.iter().take(MAX_PATHS).map(|path| secrets.redact(path)));
            listed.extend((paths.len() > MAX_PATHS).then(|| format!("and {} more", paths.len() - MAX_PATHS)));
            sentences
                .insert(format!("{name}: the exact value of {}, which differs between clean runs.", listed.join(", ")));
        }

        let rules =
            (1..).zip(&first.rules).map(|(number, rule)| format!("{}, by rule {number} of `ignore`.", rule.describe()));
        rules.chain(sentences).collect()
    }
}

fn identities<'a>(views: &'a [View]) -> BTreeSet<&'a Identity> {
    views.iter().flat_map(|view| view.groups.keys()).collect()
}
