//! Events of the scheduler. Each profile reports under its own name.

use std::collections::BTreeSet;

use kelson_wire::kube::Recorder;
use parking_lot::Mutex;

use crate::binding::DEFAULT_SCHEDULER;
use crate::configuration::ProfileSettings;
use crate::view::PodView;

/// A recorder for each profile.
pub struct ProfileRecorders(Vec<(&'static str, Recorder)>);

impl ProfileRecorders {
    /// `recorder` creates the one for a profile's name.
    pub fn new(profiles: &[ProfileSettings], recorder: impl Fn(&'static str) -> Recorder) -> ProfileRecorders {
        let others = profiles.iter().map(|profile| &*profile.core.name).filter(|name| *name != DEFAULT_SCHEDULER);
        let names = std::iter::once(DEFAULT_SCHEDULER).chain(others.map(interned));
        ProfileRecorders(names.map(|name| (name, recorder(name))).collect())
    }

    /// Records an event of a pod under the name of a scheduler.
    pub fn record(&self, scheduler: &str, pod: &PodView, kind: &'static str, reason: &'static str, message: &str) {
        let (_, recorder) = self.0.iter().find(|(name, _)| *name == scheduler).unwrap_or(&self.0[0]);
        recorder.event(&pod.reference(), kind, reason, message);
    }
}

/// Recorders need static names. Each name is kept once, however often the scheduler starts.
fn interned(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock();
    let kept = names.get(name).copied().unwrap_or_else(|| name.to_owned().leak());
    names.insert(kept);
    kept
}
