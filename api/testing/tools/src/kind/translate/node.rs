//! A node of kind as a pool of one node: its registration, kubelet, mounts and ports.

use std::net::{IpAddr, TcpListener, UdpSocket};

use anyhow::{Context, Result};
use kelson_clusters::kind::machine_shape;
use kelson_clusters::plain::Shape;
use kelson_clusters::test_cluster::PoolProfile;
use kelson_node::ProgramOverrides;
use serde::Deserialize;
use serde_json::{from_value, json};

use super::cluster_file::{Flags, TranslatedPool};
use super::document::{Document, pairs};
use super::refusals::Refusals;
use crate::kind::config::{CONTROL_PLANE, KindNode};

const ROLE_LABEL: &str = "node-role.kubernetes.io/control-plane";
/// kubeadm gives it to control-plane nodes, and kind takes it from the only node of a cluster.
const NO_BALANCER_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// The kubelet's default.
const MAX_PODS: u32 = 110;
pub const NEEDS_REAL_NODES: &str = "simulated nodes do not have it: unset KELSON_KIND_NODES";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Taint {
    key: String,
    #[serde(default)]
    value: String,
    effect: String,
}

pub struct NodeTranslation<'a> {
    pub node: &'a KindNode,
    /// Its InitConfiguration or JoinConfiguration.
    pub registration: Document,
    pub kubelet: Document,
    /// Whether the cluster has no other node. It then takes workloads.
    pub is_alone: bool,
    pub is_real: bool,
    pub refusals: &'a mut Refusals,
}

impl NodeTranslation<'_> {
    pub fn translate(mut self, cluster: &str, name: String) -> Result<TranslatedPool> {
        let chosen: Option<String> = self.registration.take("/nodeRegistration/name")?;
        let mut pool = TranslatedPool { name, nodes: 1, taints: self.taints()?, ..TranslatedPool::default() };
        pool.profile.node_name = chosen.or(Some(format!("{cluster}-{}", pool.name)));
        pool.profile.real = self.is_real;
        pool.vm_size = self.shape().to_string();
        pool.max_pods = self.kubelet.take::<Option<u32>>("/maxPods")?.unwrap_or(MAX_PODS);
        if self.node.role() == CONTROL_PLANE {
            pool.labels.insert(ROLE_LABEL.into(), String::new());
            pool.labels.extend((!self.is_alone).then(|| (NO_BALANCER_LABEL.into(), String::new())));
        }

        self.add_kubelet_flags(&mut pool)?;
        if self.is_real {
            pool.profile.kubelet_config = from_value(self.kubelet.0.take())?;
            pool.profile.kubelet_config.retain(|_, value| !value.is_null());
            pool.profile.kubelet_config.retain(|name, _| {
                let checked = ProgramOverrides::check_kubelet_setting(name);
                checked.map_err(|reason| self.refusals.add(&format!("KubeletConfiguration.{name}"), reason)).is_ok()
            });
        }
        self.refusals.add_remaining("KubeletConfiguration", &self.kubelet.0, NEEDS_REAL_NODES);
        self.add_mounts(&mut pool.profile)?;
        self.add_ports(&mut pool.profile)?;

        let reason = "this field of InitConfiguration or JoinConfiguration has no counterpart";
        self.refusals.add_remaining("", &self.registration.0, reason);
        Ok(pool)
    }

    fn shape(&self) -> Shape {
        let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
        if self.is_real { machine_shape(&read("/proc/cpuinfo"), &read("/proc/meminfo")) } else { Shape::DEFAULT }
    }

    fn taints(&mut self) -> Result<Vec<String>> {
        let chosen: Option<Vec<Taint>> = self.registration.take("/nodeRegistration/taints")?;
        let usual = Taint { key: ROLE_LABEL.into(), value: String::new(), effect: "NoSchedule".into() };
        let mut taints = chosen.unwrap_or(if self.node.role() == CONTROL_PLANE { vec![usual] } else { Vec::new() });
        taints.retain(|taint| !(self.is_alone && taint.key == ROLE_LABEL));
        Ok(taints.iter().map(|taint| format!("{}={}:{}", taint.key, taint.value, taint.effect)).collect())
    }

    fn add_kubelet_flags(&mut self, pool: &mut TranslatedPool) -> Result<()> {
        let mut flags = Flags::new();
        for (name, value) in self.registration.take_flags("/nodeRegistration/kubeletExtraArgs")? {
            let setting = format!("nodeRegistration.kubeletExtraArgs.{name}");
            match name.as_str() {
                "node-labels" => pool.labels.extend(pairs(&value).map(|(key, value)| (key.into(), value.into()))),
                "register-with-taints" => {
                    let with_value =
                        |taint: &str| if taint.contains('=') { taint.into() } else { taint.replace(':', "=:") };
                    pool.taints.extend(value.split_terminator(',').map(with_value));
                }
                "max-pods" => pool.max_pods = value.parse().context(setting)?,
                _ if self.is_real => match ProgramOverrides::check_kubelet_setting(&name) {
                    Ok(()) => flags.entry(name).or_default().push(value),
                    Err(reason) => self.refusals.add(&setting, reason),
                },
                _ => self.refusals.add(&setting, NEEDS_REAL_NODES),
            }
        }
        pool.profile.kubelet_flags = from_value(json!(flags)).context("kubeletExtraArgs")?;
        Ok(())
    }

    fn add_mounts(&mut self, profile: &mut PoolProfile) -> Result<()> {
        for mount in &self.node.extra_mounts {
            if !self.is_real {
                self.refusals.add("extraMounts", NEEDS_REAL_NODES);
                continue;
            }
            if mount.selinux_relabel {
                self.refusals.add("extraMounts.selinuxRelabel", "labels stay as they are: set them with chcon");
            }
            if mount.propagation.as_deref().is_some_and(|mode| mode != "None") {
                self.refusals.add("extraMounts.propagation", "later mounts do not propagate: mount before the start");
            }
            let host_path = std::path::absolute(&mount.host_path)?.display().to_string();
            let fields = json!({"hostPath": host_path, "nodePath": mount.container_path, "readOnly": mount.read_only});
            profile.mounts.push(from_value(fields)?);
        }
        Ok(())
    }

    fn add_ports(&mut self, profile: &mut PoolProfile) -> Result<()> {
        for mapping in &self.node.extra_port_mappings {
            let protocol = mapping.protocol();
            let address = mapping.address()?;
            if !self.is_real {
                self.refusals.add("extraPortMappings", NEEDS_REAL_NODES);
            } else if protocol == "SCTP" {
                self.refusals.add(
                    "extraPortMappings.protocol",
                    "SCTP is not mapped: call the node port at the address of the node",
                );
            } else {
                let port =
                    if mapping.host_port > 0 { mapping.host_port } else { free_port(address, &protocol)?.into() };
                profile.ports.push(from_value(json!({
                    "hostPort": port, "nodePort": mapping.container_port, "address": address, "protocol": protocol,
                }))?);
            }
        }
        Ok(())
    }
}

fn free_port(address: IpAddr, protocol: &str) -> Result<u16> {
    let bound = match protocol {
        "UDP" => UdpSocket::bind((address, 0)).and_then(|socket| socket.local_addr()),
        _ => TcpListener::bind((address, 0)).and_then(|socket| socket.local_addr()),
    };
    Ok(bound.with_context(|| format!("no port is free at the listenAddress {address}"))?.port())
}
