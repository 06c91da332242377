//! Settings beyond the default plugins: optional plugins of each profile, and extenders.

use crate::configuration::fields::Fields;

/// Plugins that are not in kube-scheduler's default profile, or only behind a gate.
pub(crate) const OPTIONAL_PLUGINS: &[OptionalPlugin] = &[
    // Pod groups.

    // Queues.

    // Packing.
];

/// The part of a configuration file that [`super::Configuration`] does not hold.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Extensions {
    /// In the order of the profiles. Missing entries have the defaults.
    pub(crate) profiles: Vec<ProfileExtensions>,
    /// `profiles` as the file has it, or null.
    pub(crate) written_profiles: serde_json::Value,
    /// `parallelism`, at least 1.
    pub parallelism: Option<usize>,
}

/// Settings of the optional plugins of one profile. The default is that of a profile that names none.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ProfileExtensions {
    // Pod groups.

    // Queues.

    // Packing.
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
    /// Whether a scheduler without these settings makes the same decisions.
    pub fn is_empty(&self) -> bool {
        self.profiles.iter().all(|profile| *profile == ProfileExtensions::default())
    }
}
