//! Options that confine a service: its user, `security_opt`, its runtime, and the networks that separate it from
//! others. Each has an equivalent or stops the conversion.

use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::ComposeError;
use crate::field::Field;
use crate::names::{SERVICE_LABEL, STACK_LABEL, dns_label};
use crate::network::network_names;
use crate::ports::{Port, PortKind};

/// Keys that choose a sandbox, with the values that choose none.
const SANDBOXES: [(&str, &[&str]); 3] =
    [("runtime", &["runc", "crun", "nvidia"]), ("isolation", &["default", "process"]), ("userns_mode", &["host"])];

impl Converter<'_> {
    /// Sets the user and the security options of a container.
    pub fn confine(&self, service: &Field, container: &mut Json) -> Result<(), ComposeError> {
        if let Some(user) = service.get("user") {
            let text = user.text()?;
            let parts = ["runAsUser", "runAsGroup"].into_iter().zip(text.splitn(2, ':'));
            for (key, part) in parts.filter(|(_, part)| !part.is_empty()) {
                let id = if part == "root" { Ok(0) } else { part.parse::<u32>() };
                let id =
                    id.map_err(|_| user.error(format!("Kubernetes takes no names; write the number of {part}")))?;
                container["securityContext"][key] = id.into();
            }
        }
        for option in service.get("security_opt").map_or(Ok(Vec::new()), |options| options.items())? {
            let text = option.text()?;
            match text.split_once([':', '=']).unwrap_or((text, "true")) {
                ("no-new-privileges", "true") if service.is_on("privileged")? => {
                    return Err(option.error("Kubernetes cannot combine it with privileged; remove one of them"));
                }
                ("apparmor", "docker-default") => {
                    container["securityContext"]["appArmorProfile"] = json!({"type": "RuntimeDefault"});
                }
                ("no-new-privileges", "true") => {
                    container["securityContext"]["allowPrivilegeEscalation"] = false.into()
                }
                ("no-new-privileges", "false") | (_, "unconfined") | ("label", "disable") => {
                    self.note_at(&option, "has no equivalent");
                }
                _ => return Err(option.error(format!("{text} cannot be enforced; remove it to run without it"))),
            }
        }
        for (key, plain) in SANDBOXES {
            if let Some(field) = service.get(key)
                && !field.text()?.is_empty()
                && !plain.contains(&field.text()?)
            {
                return Err(field.error("cannot be enforced; remove it to run without it"));
            }
        }
        Ok(())
    }

    /// A policy for a service without a network, or with no network in common with another service of the stack.
    pub fn separation(&self, name: &str, service: &Field, ports: &[Port]) -> Result<Option<Json>, ComposeError> {
        let mut spec = json!({"podSelector": {"matchLabels": {SERVICE_LABEL: name}}});
        if service.get("network_mode").is_some_and(|mode| mode.text() == Ok("none")) {
            spec["policyTypes"] = json!(["Ingress", "Egress"]);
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
            (spec["policyTypes"], spec["ingress"]) = (json!(["Ingress"]), rules.into());
        }
        let metadata = self.metadata(&dns_label(&format!("networks-of-{name}")), Some(name));
        Ok(Some(
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}),
        ))
    }

    /// The services of the stack that share no network with this one.
    fn strangers(&self, service: &Field) -> Result<Vec<String>, ComposeError> {
        let own = network_names(service)?;
        let mut strangers = Vec::new();
        for (name, written) in self.top.get("services").map_or(Ok(Vec::new()), |services| services.entries())? {
            let node = self.extended(&written, 0)?;
            if !network_names(&Field::new(&node, written.path.clone()))?.iter().any(|network| own.contains(network)) {
                strangers.push(dns_label(name));
            }
        }
        Ok(strangers)
    }
}
