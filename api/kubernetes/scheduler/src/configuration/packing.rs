//! Reads the arguments of the plugin `GPUPacking`.

use kelson_sched::PackingSettings;

use crate::configuration::extensions::{OptionalPlugin, PluginState, ProfileExtensions};
use crate::configuration::fields::Fields;

/// Most resources, and most drivers.
const MAX_NAMES: usize = 32;

pub(super) const PACKING: OptionalPlugin = OptionalPlugin { name: PackingSettings::PLUGIN, points: &["score"], read };

fn read(mut args: Fields<'_>, state: PluginState, into: &mut ProfileExtensions) {
    let mut settings = PackingSettings::default();
    settings.resources = args.texts("resources");
    settings.drivers = args.texts("drivers");
    settings.sorts_batches = args.flag("sortBatches").unwrap_or(settings.sorts_batches);
    for (field, names) in [("resources", &settings.resources), ("drivers", &settings.drivers)] {
        if let Some(names) = names.as_ref().filter(|names| names.len() > MAX_NAMES) {
            args.invalid(field, names.len(), &format!("must have at most {MAX_NAMES} items"));
        }
    }
    if let Some(name) = settings.resources.iter().flatten().find(|name| !name.contains('/')) {
        args.invalid("resources", format!("{name:?}"), "must be an extended resource, such as nvidia.com/gpu");
    }

    if state.is_enabled == Some(true) {
        settings.weight = state.weight.unwrap_or(settings.weight);
        into.packing = Some(settings);
    } else if state.is_enabled.is_none() && settings != PackingSettings::default() {
        args.say("GPUPacking has arguments, but is not enabled: add it to plugins.multiPoint.enabled".into());
    }
}
