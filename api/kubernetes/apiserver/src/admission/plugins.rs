//! The admission plugins by their names in kube-apiserver, and which of them run.

use kelson_kinds::features::{FeatureGates, Gate};

/// Every plugin of kube-apiserver, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
pub enum Plugin {
    AlwaysAdmit,
    NamespaceAutoProvision,
    NamespaceLifecycle,
    NamespaceExists,
    LimitPodHardAntiAffinityTopology,
    LimitRanger,
    ServiceAccount,
    NodeRestriction,
    TaintNodesByCondition,
    AlwaysPullImages,
    ImagePolicyWebhook,
    PodSecurity,
    PodNodeSelector,
    Priority,
    DefaultTolerationSeconds,
    PodTolerationRestriction,
    EventRateLimit,
    ExtendedResourceToleration,
    DefaultStorageClass,
    StorageObjectInUseProtection,
    PodGroupProtection,
    OwnerReferencesPermissionEnforcement,
    PersistentVolumeClaimResize,
    RuntimeClass,
    CertificateApproval,
    CertificateSigning,
    ClusterTrustBundleAttest,
    CertificateSubjectRestriction,
    DefaultIngressClass,
    DenyServiceExternalIPs,
    PodTopologyLabels,
    /// Has no step: it checks only the PodGroups of the alpha API of 1.36, which is never served.
    PodGroupWorkloadExists,
    NodeDeclaredFeatureValidator,
    /// Has no step: it refuses only changes of Jobs that have such a PodGroup.
    JobValidation,
    PodResizeValidator,
    MutatingAdmissionPolicy,
    MutatingAdmissionWebhook,
    ValidatingAdmissionPolicy,
    ValidatingAdmissionWebhook,
    ResourceQuota,
    AlwaysDeny,
}

/// The plugins that run unless they are disabled. The others run if they are enabled.
const DEFAULT: [Plugin; 27] = [
    Plugin::NamespaceLifecycle,
    Plugin::LimitRanger,
    Plugin::ServiceAccount,
    Plugin::TaintNodesByCondition,
    Plugin::PodSecurity,
    Plugin::Priority,
    Plugin::DefaultTolerationSeconds,
    Plugin::DefaultStorageClass,
    Plugin::StorageObjectInUseProtection,
    Plugin::PodGroupProtection,
    Plugin::PersistentVolumeClaimResize,
    Plugin::RuntimeClass,
    Plugin::CertificateApproval,
    Plugin::CertificateSigning,
    Plugin::ClusterTrustBundleAttest,
    Plugin::CertificateSubjectRestriction,
    Plugin::DefaultIngressClass,
    Plugin::PodTopologyLabels,
    Plugin::PodGroupWorkloadExists,
    Plugin::NodeDeclaredFeatureValidator,
    Plugin::JobValidation,
    Plugin::PodResizeValidator,
    Plugin::MutatingAdmissionPolicy,
    Plugin::MutatingAdmissionWebhook,
    Plugin::ValidatingAdmissionPolicy,
    Plugin::ValidatingAdmissionWebhook,
    Plugin::ResourceQuota,
];

impl Plugin {
    /// The plugin with this name.
    pub fn parse(name: &str) -> Option<Plugin> {
        kelson_tree::from_value(name.into()).ok()
    }
}

/// A set of plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PluginSet(u64);

impl PluginSet {
    /// The default plugins and `enabled`, without `disabled`.
    ///
    /// # Errors
    /// For a name that no plugin has, and a plugin that is in both lists.
    pub fn new(enabled: &[String], disabled: &[String]) -> Result<PluginSet, String> {
        let mut set = PluginSet(DEFAULT.iter().fold(0, |set, plugin| set | PluginSet::bit(*plugin)));
        for name in enabled {
            let plugin =
                Plugin::parse(name).ok_or_else(|| format!("enable-admission-plugins plugin {name:?} is unknown"))?;
            if disabled.contains(name) {
                return Err(format!("[{name}] in enable-admission-plugins and disable-admission-plugins overlapped"));
            }
            set.0 |= PluginSet::bit(plugin);
        }
        for name in disabled {
            let plugin =
                Plugin::parse(name).ok_or_else(|| format!("disable-admission-plugins plugin {name:?} is unknown"))?;
            set.0 &= !PluginSet::bit(plugin);
        }
        Ok(set)
    }

    /// This set without the plugins whose feature is off, or that the version lacks.
    pub fn gated(self, gates: &FeatureGates) -> PluginSet {
        let conditional = [
            (Plugin::PodTopologyLabels, gates.is_on(Gate::PodTopologyLabelsAdmission)),
            (Plugin::NodeDeclaredFeatureValidator, gates.is_on(Gate::NodeDeclaredFeatures)),
            (Plugin::PodResizeValidator, gates.emulated_minor() >= 36),
        ];
        let off = conditional.into_iter().filter(|(_, is_on)| !is_on);
        PluginSet(off.fold(self.0, |set, (plugin, _)| set & !PluginSet::bit(plugin)))
    }

    fn bit(plugin: Plugin) -> u64 {
        1 << plugin as u32
    }

    /// Whether a plugin runs.
    pub fn has(self, plugin: Plugin) -> bool {
        self.0 & PluginSet::bit(plugin) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::Plugin::{AlwaysDeny, AlwaysPullImages, LimitRanger, ServiceAccount};
    use super::*;

    #[test]
    fn plugins_have_the_names_of_kube_apiserver() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_string()).collect::<Vec<_>>();
        let set = PluginSet::new(&names(&["AlwaysPullImages"]), &names(&["ServiceAccount"])).unwrap();
        assert!(set.has(AlwaysPullImages) && set.has(LimitRanger) && !set.has(ServiceAccount) && !set.has(AlwaysDeny));
        assert_eq!(
            PluginSet::new(&names(&["Nothing"]), &[]),
            Err("enable-admission-plugins plugin \"Nothing\" is unknown".into())
        );
        assert!(PluginSet::new(&names(&["Priority"]), &names(&["Priority"])).is_err());
    }
}
