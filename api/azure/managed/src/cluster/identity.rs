//! The identities around a cluster: Entra ID login, local accounts, the OIDC issuer, and its own managed identities.

use serde_json::{Value, json};

use super::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::guid::guid;

impl Cluster {
    /// Whether users log in with tokens of the region's directory.
    pub(crate) fn has_entra(&self) -> bool {
        *self.property(&["aadProfile", "managed"]) == true
    }

    /// Whether role assignments grant access to its objects.
    pub(crate) fn has_azure_rbac(&self) -> bool {
        self.has_entra() && *self.property(&["aadProfile", "enableAzureRBAC"]) == true
    }

    /// Ids of the groups whose members may do everything in it.
    pub(crate) fn admin_groups(&self) -> impl Iterator<Item = &str> {
        self.property(&["aadProfile", "adminGroupObjectIDs"]).as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    /// Whether the administrator's certificate is given out.
    pub(crate) fn has_local_accounts(&self) -> bool {
        matches!(self.property(&["disableLocalAccounts"]), Value::Null | Value::Bool(false))
    }

    /// Whether the region publishes the keys of its service account tokens.
    pub(crate) fn has_issuer(&self) -> bool {
        *self.property(&["oidcIssuerProfile", "enabled"]) == true
    }

    /// The issuer of its service account tokens, if the region publishes their keys.
    pub(crate) fn issuer(&self) -> Option<&str> {
        self.property(&["oidcIssuerProfile", "issuerURL"]).as_str().filter(|_| self.has_issuer())
    }

    /// Whether labelled pods get a token that they can exchange for one of a managed identity.
    pub(crate) fn has_workload_identity(&self) -> bool {
        self.has_issuer() && *self.property(&["securityProfile", "workloadIdentity", "enabled"]) == true
    }

    /// Object id of its system-assigned identity, if it has one.
    pub(crate) fn principal(&self) -> Option<String> {
        let kind = self.envelope.get("identity")?["type"].as_str()?;
        kind.contains("SystemAssigned").then(|| guid(&format!("{}/identity", self.uid)))
    }

    /// The beginning, in lower case, of the ids in its node resource group.
    pub(crate) fn node_group_prefix(&self) -> String {
        format!("/subscriptions/{}/resourcegroups/{}/", self.subscription, self.node_resource_group()).to_lowercase()
    }

    pub(crate) fn is_in_node_group(&self, id: &str) -> bool {
        id.to_lowercase().starts_with(&self.node_group_prefix())
    }

    /// An identity that the service keeps in the node resource group. `owner` makes its ids differ from the others.
    fn own_identity(&self, name: &str, owner: &str) -> Value {
        let subscription = &self.subscription;
        let group = self.node_resource_group();
        json!({
            "resourceId": format!(
                "/subscriptions/{subscription}/resourcegroups/{group}/providers/Microsoft.ManagedIdentity/userAssignedIdentities/{name}"
            ),
            "clientId": guid(&format!("{}/{owner}/client", self.uid)),
            "objectId": guid(&format!("{}/{owner}/object", self.uid)),
        })
    }

    /// The identity of its kubelets, unless `identityProfile` names another one.
    pub(crate) fn default_kubelet_identity(&self) -> Value {
        self.own_identity(&format!("{}-agentpool", self.name), "kubelet")
    }

    /// The identities of its enabled add-ons, by the key of the add-on.
    pub(crate) fn addon_identities(&self) -> Vec<(&str, Value)> {
        let addons = self.property(&["addonProfiles"]).as_object().into_iter().flatten();
        let identities = addons.filter_map(|(key, addon)| {
            let name = key.to_lowercase();
            let has_one = addon["enabled"] == true && ["omsagent", "azurekeyvaultsecretsprovider"].contains(&&*name);
            has_one.then(|| (key.as_str(), self.own_identity(&format!("{name}-{}", self.name), &name)))
        });
        identities.collect()
    }

    /// The identities that its VMs have: that of the kubelets, and those of the add-ons.
    pub(crate) fn vm_identities(&self) -> Vec<Value> {
        let chosen = Some(self.property(&["identityProfile", "kubeletidentity"]).clone()).filter(Value::is_object);
        let kubelet = chosen.unwrap_or_else(|| self.default_kubelet_identity());
        let addons = self.addon_identities().into_iter().map(|(_, identity)| identity);
        addons.chain(self.app_routing_identity()).chain([kubelet]).collect()
    }

    /// The identity of the application routing add-on, while that is on.
    pub(crate) fn app_routing_identity(&self) -> Option<Value> {
        let name = format!("webapprouting-{}", self.name);
        (!self.app_routing().is_null()).then(|| self.own_identity(&name, "webapprouting"))
    }

    /// Id of the workspace that gets the logs of its containers and its inventory.
    pub(crate) fn insights_workspace(&self) -> Option<&str> {
        let addons = self.property(&["addonProfiles"]).as_object().into_iter().flatten();
        let agents = addons.filter(|(key, addon)| key.eq_ignore_ascii_case("omsagent") && addon["enabled"] == true);
        let mut settings = agents.filter_map(|(_, addon)| addon["config"].as_object()).flatten();
        let insights = self.property(&["azureMonitorProfile", "containerInsights"]);
        match settings.find(|(key, _)| key.eq_ignore_ascii_case("logAnalyticsWorkspaceResourceID")) {
            Some((_, id)) => id.as_str(),
            None => insights["logAnalyticsWorkspaceResourceId"].as_str().filter(|_| insights["enabled"] == true),
        }
    }

    /// Checks these settings after a request. Combinations that an earlier release stored may stay.
    pub(super) fn take_identity(&mut self, before: Option<&Cluster>) -> ArmResult<()> {
        // Clients send the default identity back.
        let kubelet = self.property(&["identityProfile", "kubeletidentity", "resourceId"]);
        if kubelet.as_str().is_none_or(str::is_empty) || *kubelet == self.default_kubelet_identity()["resourceId"] {
            self.properties.remove("identityProfile");
        }
        let stored = before.map(Cluster::missing_prerequisites).unwrap_or_default();
        if let Some((name, needed)) = self.missing_prerequisites().into_iter().find(|new| !stored.contains(new)) {
            return Err(ArmError::parameter(name, format!("The parameter {name} needs {needed} to be true.")));
        }
        let permanent = [
            ("aadProfile.managed", before.is_some_and(Cluster::has_entra) && !self.has_entra()),
            ("oidcIssuerProfile.enabled", before.is_some_and(Cluster::has_issuer) && !self.has_issuer()),
        ];
        match permanent.into_iter().find(|(_, is_turned_off)| *is_turned_off) {
            Some((name, _)) => Err(ArmError::parameter(name, format!("{name} cannot be turned off once it is on."))),
            None => Ok(()),
        }
    }

    /// Settings that are on, each with the setting that it needs and that is off.
    fn missing_prerequisites(&self) -> Vec<(&'static str, &'static str)> {
        let is_on = |path: &[&str]| *self.property(path) == true;
        let of_entra = [
            ("disableLocalAccounts", !self.has_local_accounts()),
            ("aadProfile.enableAzureRBAC", is_on(&["aadProfile", "enableAzureRBAC"])),
            ("aadProfile.adminGroupObjectIDs", self.admin_groups().next().is_some()),
        ];
        let of_entra = of_entra.into_iter().filter(|(_, is_set)| *is_set && !self.has_entra());
        let mut missing: Vec<_> = of_entra.map(|(name, _)| (name, "aadProfile.managed")).collect();
        if is_on(&["securityProfile", "workloadIdentity", "enabled"]) && !self.has_issuer() {
            missing.push(("securityProfile.workloadIdentity.enabled", "oidcIssuerProfile.enabled"));
        }
        missing
    }

    /// A sentence on each stored setting that lacks the one that it needs.
    pub(super) fn prerequisite_warnings(&self) -> impl Iterator<Item = String> {
        self.missing_prerequisites().into_iter().map(|(name, needed)| format!("{name} is set without {needed}"))
    }
}
