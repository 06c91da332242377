//! A description as the configuration of `kelson server`.

use serde_json::{Value as Json, json};

use super::check::is_default;
use super::description::Description;
use crate::ipv4_range;

/// Components with their key in the configuration file.
const ARGUMENT_KEYS: [(&str, &str); 3] = [
    ("apiServer", "kube-apiserver-arg"),
    ("controllerManager", "kube-controller-manager-arg"),
    ("scheduler", "kube-scheduler-arg"),
];

impl Description {
    /// The keys of the configuration file that all masters share, and what differs from the model.
    pub fn server_config(&self) -> (Json, Vec<String>) {
        let network = &self.network;
        let mut config = json!({"cluster-cidr": network.pod_cidr, "service-cidr": network.service_cidr});
        let mut notes = vec![format!("the servers have their own version of Kubernetes, not {}", self.version)];
        for (component, flags) in &self.flags {
            let own = flags.iter().filter(|(flag, value)| *flag != "--max-pods" && !is_default(component, flag, value));
            let arguments: Vec<String> = own.map(|(flag, value)| format!("{flag}={value}")).collect();
            match ARGUMENT_KEYS.iter().find(|(name, _)| name == component) {
                Some((_, key)) => config[key] = json!(arguments),
                None => notes.extend(arguments.iter().map(|argument| format!("{component} {argument} has no effect"))),
            }
        }
        let dns = ipv4_range::parse(&network.service_cidr).map(|range| range.network().to_bits() | 10);
        if let Some(dns) = dns.map(std::net::Ipv4Addr::from).filter(|dns| dns.to_string() != network.dns_service_ip) {
            notes.push(format!("the DNS Service has the address {dns}, not {}", network.dns_service_ip));
        }
        if self.addons.iter().any(|addon| addon.name == "coredns" && !addon.is_enabled) {
            config["disable"] = json!(["dns"]);
        }
        if self.addons.iter().any(|addon| addon.name == "cluster-autoscaler" && addon.is_enabled) {
            notes.push("only managed clusters have the cluster-autoscaler".into());
        }
        if self.pools.iter().any(|pool| pool.tags.contains_key(crate::pool::distro::DISTRO_TAG)) {
            notes.push("only the nodes of managed clusters report the distro of their pool".into());
        }
        (config, notes)
    }
}

/// Removes `enableDataEncryptionAtRest` from a model whose keys may have any letter case. Servers always encrypt.
pub fn remove_encryption_switch(model: &mut Json) {
    fn child<'a>(object: &'a mut Json, name: &str) -> Option<&'a mut Json> {
        object.as_object_mut()?.iter_mut().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
    let config = ["properties", "orchestratorProfile", "kubernetesConfig"].into_iter().try_fold(model, child);
    if let Some(config) = config.and_then(Json::as_object_mut) {
        config.retain(|key, _| !key.eq_ignore_ascii_case("enableDataEncryptionAtRest"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apimodel::{Overrides, read, read_self_managed};

    fn model(config: Json) -> Vec<u8> {
        let properties = json!({
            "orchestratorProfile": {"kubernetesConfig": config},
            "masterProfile": {"count": 3, "dnsPrefix": "shop", "vmSize": "Standard_D2_v3"},
            "agentPoolProfiles": [{"name": "pool", "count": 1, "vmSize": "Standard_D2_v3"}],
        });
        json!({"apiVersion": "vlabs", "properties": properties}).to_string().into()
    }

    #[test]
    fn servers_take_the_flags_that_managed_clusters_refuse() {
        let content = model(json!({
            "enableDataEncryptionAtRest": true,
            "apiServerConfig": {"--anonymous-auth": "false", "--secure-port": "1"},
            "kubeletConfig": {"--v": "4"},
        }));
        assert!(read(&content, &Overrides::default()).is_err());
        let (config, notes) = read_self_managed(&content, &Overrides::default()).unwrap().server_config();
        assert_eq!(config["kube-apiserver-arg"], json!(["--anonymous-auth=false"]));
        assert_eq!(config["kube-controller-manager-arg"], json!([]));
        assert_eq!(notes[1..], ["kubelet --v=4 has no effect"]);
    }

    #[test]
    fn a_restriction_of_simulated_kubelets_is_still_refused() {
        let content = model(json!({"kubeletConfig": {"--seccomp-default": "true"}}));
        assert!(read_self_managed(&content, &Overrides::default()).unwrap_err().why.contains("restricts access"));
    }
}
