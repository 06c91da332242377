//! Settings beyond the default plugins: optional plugins of each profile, and extenders.

use std::sync::Arc;

use crate::configuration::fields::Fields;
use crate::configuration::pod_groups;
use crate::extenders::settings::Extender;
use crate::pod_groups::settings::GroupSettings;
use crate::queues::settings::QueueSettings;

/// Plugins that are not in kube-scheduler's default profile, or only behind a gate.
pub(crate) const OPTIONAL_PLUGINS: &[OptionalPlugin] = &[
    // Pod groups.
    pod_groups::GANGS,
    pod_groups::PLACEMENTS,
    pod_groups::POD_COUNT,
    pod_groups::ALLOCATION,
    pod_groups::PREEMPTION,
    pod_groups::SMALLEST_DOMAIN,
    // Queues.
    OptionalPlugin {
        name: "Queues",
        points: &[],
        read: |args, state, into| into.queues = (state.is_enabled == Some(true)).then_some(QueueSettings::read(args)),
    },
    // Packing.
    super::packing::PACKING,
];

/// The part of a configuration file that [`super::Configuration`] does not hold.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Extensions {
    /// In the order of the profiles. Missing entries have the defaults.
    pub(crate) profiles: Vec<ProfileExtensions>,
    /// `profiles` as the file has it, or null.
    pub(crate) written_profiles: serde_json::Value,
    /// In the order of their calls.
    pub(crate) extenders: Vec<Extender>,
    /// Whether the scheduler has extenders. Published settings have only this fact.
    pub has_extenders: bool,
    /// `parallelism`, at least 1.
    pub parallelism: Option<usize>,
}

/// Settings of the optional plugins of one profile. The default is that of a profile that names none.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ProfileExtensions {
    // Pod groups.
    pub groups: GroupSettings,
    /// `levels` of `SmallestTopologyDomain`, largest first. `None` without that plugin.
    pub topology_levels: Option<Vec<Arc<str>>>,
    // Queues.
    pub queues: Option<QueueSettings>,
    // Packing.
    pub packing: Option<kelson_sched::PackingSettings>,
}

impl ProfileExtensions {
    /// The switches in `groups` do not count: a profile that only disables or weights default plugins changes them.
    fn is_empty(&self) -> bool {
        let groups = GroupSettings { partial_timeout: None, coscheduling_preemption: false, ..self.groups };
        *self == ProfileExtensions { groups, ..ProfileExtensions::default() }
    }
}

/// A plugin with settings in [`ProfileExtensions`].
pub(crate) struct OptionalPlugin {
    pub name: &'static str,
    /// Extension points at which a profile can enable it, besides `multiPoint`.
    pub points: &'static [&'static str],
    /// Called once for each profile, with the plugin's `args`. These are empty without an entry in `pluginConfig`.
    pub read: fn(Fields<'_>, PluginState, &mut ProfileExtensions),
}

/// What `plugins` of a profile says about an optional plugin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PluginState {
    /// `None` if the profile neither enables nor disables the plugin.
    pub is_enabled: Option<bool>,
    /// Positive, if it is set.
    pub weight: Option<i64>,
}

impl Extensions {
    /// Returns the settings of the first profile with the plugin `Queues`.
    pub(crate) fn queues(&self) -> Option<&QueueSettings> {
        self.profiles.iter().find_map(|profile| profile.queues.as_ref())
    }

    /// Whether a scheduler without these settings makes the same decisions.
    pub fn is_empty(&self) -> bool {
        self.extenders.is_empty() && self.profiles.iter().all(ProfileExtensions::is_empty)
    }
}
