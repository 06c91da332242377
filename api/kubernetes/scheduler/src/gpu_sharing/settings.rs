//! The argument `gpuSharing` of the plugin `Queues`.

use crate::configuration::fields::Fields;

/// How reservation pods are made.
#[derive(Clone, Debug, PartialEq)]
pub struct SharingSettings {
    pub namespace: String,
    pub image: String,
    /// Empty for the default runtime.
    pub runtime_class: String,
    /// Empty for the default priority.
    pub priority_class: String,
    /// Devices are named as the Container Device Interface does.
    pub uses_cdi: bool,
}

impl SharingSettings {
    /// Returns `None` if no field is set.
    pub fn read(mut args: Fields<'_>) -> Option<SharingSettings> {
        let namespace = args.text("namespace").filter(|name| !name.is_empty());
        let image = args.text("image").filter(|name| !name.is_empty());
        let runtime_class = args.text("runtimeClassName");
        let priority_class = args.text("priorityClassName");
        let uses_cdi = args.flag("cdi");
        let has_others = image.is_some() || runtime_class.is_some() || priority_class.is_some() || uses_cdi.is_some();
        if namespace.is_none() && has_others {
            args.refuse("namespace", "Required value: name a namespace for the reservation pods");
        }
        Some(SharingSettings {
            namespace: namespace?,
            image: image.unwrap_or_else(|| "debian:stable-slim".into()),
            runtime_class: runtime_class.unwrap_or_else(|| "nvidia".into()),
            priority_class: priority_class.unwrap_or_default(),
            uses_cdi: uses_cdi.unwrap_or(false),
        })
    }
}
