//! Options that confine a service: its user, `security_opt`, its runtime, and the networks that separate it from
//! others. Each has an equivalent or stops the conversion.

use kelson_objects::core::{Container, PodSpec};
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::Result;
use crate::names::{SERVICE_LABEL, STACK_LABEL, dns_label};
use crate::ports::{Port, PortKind};
use crate::schema::Service;

/// Keys that choose a sandbox, with the values that choose none.
const SANDBOXES: [(&str, &[&str]); 3] =
    [("runtime", &["runc", "crun", "nvidia"]), ("isolation", &["default", "process"]), ("userns_mode", &["host"])];

impl Converter<'_> {
    /// Sets the user and the security options of a container.
    pub fn confine(&self, service: &Service, container: &mut Container, pod: &mut PodSpec) -> Result<()> {
        let field = service.user();
        let unknown = |name: &str| field.error(format!("Kubernetes takes no names; write the number of {name}"));
        let id = |name: &str| if name == "root" { Ok(0) } else { name.parse::<u32>().map_err(|_| unknown(name)) };
        let text = field.text_or("")?;
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        if !user.is_empty() {
            container.security_context_mut().set_run_as_user(id(user)?);
        }
        if !group.is_empty() {
            container.security_context_mut().set_run_as_group(id(group)?);
        }

        // Docker filters system calls by default, and Kubernetes does not.
        pod.security_context_mut().seccomp_profile_mut().set_type("RuntimeDefault");
        for option in service.security_opt().items()? {
            let text = option.text()?;
            match text.split_once([':', '=']).unwrap_or((text, "true")) {
                ("no-new-privileges", "true") if service.privileged().is_on()? => {
                    return Err(option.error("Kubernetes cannot combine it with privileged; remove one of them"));
                }
                ("seccomp", "unconfined") => pod.security_context_mut().seccomp_profile_mut().set_type("Unconfined"),
                ("apparmor", "docker-default") => {
                    container.security_context_mut().app_armor_profile_mut().set_type("RuntimeDefault");
                }
                ("no-new-privileges", "true") => container.security_context_mut().set_allow_privilege_escalation(false),
                ("no-new-privileges", "false") | (_, "unconfined") | ("label", "disable") => {
                    self.note_at(&option, "has no equivalent");
                }
                _ => return Err(option.unenforceable(text)),
            }
        }

        // Such a service is often meant to reach the outside only through a VPN.
        let mode = service.network_mode().text_or("")?;
        if mode.starts_with("service:") || mode.starts_with("container:") {
            return Err(service.network_mode().unenforceable(mode));
        }
        for (key, plain) in SANDBOXES {
            let field = service.member(key);
            let text = field.text_or("")?;
            if !text.is_empty() && !plain.contains(&text) {
                return Err(field.unenforceable(text));
            }
        }
        Ok(())
    }

    /// A policy for a service without a network, or with no network in common with another service of the stack.
    pub fn separation(&self, name: &str, service: &Service, ports: &[Port]) -> Result<Option<Json>> {
        let selector = json!({"matchLabels": {SERVICE_LABEL: name}});
        let spec = if service.network_mode().text() == Ok("none") {
            json!({"podSelector": selector, "policyTypes": ["Ingress", "Egress"]})
        } else {
            let strangers = self.strangers(service)?;
            if strangers.is_empty() {
                return Ok(None);
            }
            let not_in = |key: &str, values: Json| json!({"matchExpressions": [{"key": key, "operator": "NotIn", "values": values}]});
            // Other stacks and ingress controllers are in other namespaces.
            let mut rules = vec![json!({"from": [
                {"podSelector": not_in(SERVICE_LABEL, strangers.into())},
                {"namespaceSelector": not_in(STACK_LABEL, json!([self.options.stack]))},
            ]})];
            let published = ports.iter().filter(|port| port.kind != PortKind::Internal);
            rules.extend(published.map(|port| json!({"ports": [{"port": port.target, "protocol": port.protocol}]})));
            json!({"podSelector": selector, "policyTypes": ["Ingress"], "ingress": rules})
        };
        Ok(Some(self.network_policy(&dns_label(&format!("networks-of-{name}")), name, spec)))
    }

    /// The services of the stack that share no network with this one.
    fn strangers(&self, service: &Service) -> Result<Vec<String>> {
        let own = service.network_names()?;
        let mut strangers = Vec::new();
        for (name, other) in self.all_services()? {
            if !other.network_names()?.iter().any(|network| own.contains(network)) {
                strangers.push(dns_label(name));
            }
        }
        Ok(strangers)
    }
}
