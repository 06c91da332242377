//! Which node ports a Service gets, given those that are taken.

use std::collections::{BTreeSet, HashMap, HashSet};

use kelson_kinds::validate::read::list;
use kelson_tree::Value;
use rand::RngExt;

use crate::status::{ApiResult, Cause, StatusError};

/// The node ports of a cluster during one write.
pub(super) struct PortChoice<'a> {
    /// First and last port.
    pub range: (u16, u16),
    /// Grows by the chosen ports.
    pub taken: &'a mut BTreeSet<u16>,
    /// Name of the Service.
    pub name: &'a str,
}

fn number(value: &Value, name: &str) -> i64 {
    value[name].as_i64().unwrap_or(0)
}

fn field(at: usize) -> String {
    format!("spec.ports[{at}].nodePort")
}

fn needs_health_port(spec: &Value) -> bool {
    spec["type"] == "LoadBalancer" && spec["externalTrafficPolicy"] == "Local"
}

impl PortChoice<'_> {
    /// Gives the spec of a NodePort or LoadBalancer Service its ports. `old` is null for a new Service.
    ///
    /// # Errors
    /// 422 for a port that is taken or out of range, 500 if the range is full.
    pub fn assign(&mut self, spec: &mut Value, old: &Value) -> ApiResult<()> {
        let allocates = spec["type"] == "NodePort" || spec["allocateLoadBalancerNodePorts"] != false;
        if let Some(Value::Array(ports)) = spec.get_mut("ports") {
            match old {
                Value::Null => self.assign_new(ports, allocates)?,
                // Node ports of such a Service were not allocated.
                old if old["type"] == "ExternalName" => self.assign_changed(ports, &[], allocates)?,
                old => self.assign_changed(ports, list(old, "ports"), allocates)?,
            }
        }
        if needs_health_port(spec) && number(old, "healthCheckNodePort") == 0 {
            let asked = number(spec, "healthCheckNodePort");
            spec["healthCheckNodePort"] = self.choose("spec.healthCheckNodePort".into(), asked)?.into();
        }
        Ok(())
    }

    /// In a new Service, the protocols of one port number share a node port unless they name different ones.
    fn assign_new(&mut self, ports: &mut [Value], allocates: bool) -> ApiResult<()> {
        let named = ports.iter().rev().map(|port| (number(port, "port"), number(port, "nodePort")));
        let first_named: HashMap<_, _> = named.filter(|(_, node_port)| *node_port != 0).collect();
        let mut shared = HashMap::new();
        for (at, port) in ports.iter_mut().enumerate().filter(|(_, port)| port.is_object()) {
            let own = number(port, "port");
            let asked = number(port, "nodePort");
            if asked == 0 && !allocates {
                continue;
            }
            let chosen = match shared.get(&own) {
                Some(&chosen) if asked == 0 || asked == chosen => chosen,
                Some(_) => self.choose(field(at), asked)?,
                None => self.choose(field(at), first_named.get(&own).copied().unwrap_or(0))?,
            };
            shared.entry(own).or_insert(chosen);
            port["nodePort"] = chosen.into();
        }
        Ok(())
    }

    fn assign_changed(&mut self, ports: &mut [Value], old: &[Value], allocates: bool) -> ApiResult<()> {
        let mut own: HashSet<_> = old.iter().map(|port| number(port, "nodePort")).filter(|port| *port != 0).collect();
        for (at, port) in ports.iter_mut().enumerate().filter(|(_, port)| port.is_object()) {
            let asked = number(port, "nodePort");
            if asked == 0 && !allocates {
                continue;
            }
            let chosen = if own.contains(&asked) { asked } else { self.choose(field(at), asked)? };
            own.insert(chosen);
            port["nodePort"] = chosen.into();
        }
        Ok(())
    }

    /// The node port for a field; `asked` is 0 for any.
    fn choose(&mut self, field: String, asked: i64) -> ApiResult<i64> {
        if asked == 0 {
            return self.any().ok_or_else(|| StatusError::internal("failed to allocate a nodePort: range is full"));
        }
        self.exact(asked).map_err(|why| {
            let cause = Cause::invalid(&field, &format!("{asked}: {why}"));
            StatusError::invalid_kind("", "Service", self.name, vec![cause])
        })
    }

    fn exact(&mut self, asked: i64) -> Result<i64, String> {
        let (first, last) = self.range;
        match u16::try_from(asked).ok().filter(|port| (first..=last).contains(port)) {
            Some(port) if self.taken.insert(port) => Ok(asked),
            Some(_) => Err("provided port is already allocated".into()),
            None => Err(format!("provided port is not in the valid range. The range of valid ports is {first}-{last}")),
        }
    }

    /// A free port. The lowest ones come last: users choose from them.
    fn any(&mut self) -> Option<i64> {
        let first = self.range.0.max(1);
        let last = self.range.1;
        let size = last.checked_sub(first)? + 1;
        let upper = first + if size <= 16 { 0 } else { (size / 32).clamp(16, 128) };
        let start = rand::rng().random_range(upper..=last);
        (start..=last)
            .chain(upper..start)
            .chain((first..upper).rev())
            .find(|port| self.taken.insert(*port))
            .map(i64::from)
    }
}
