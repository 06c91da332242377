//! A service: its keys, and the objects that it becomes.

use serde_json::Value as Json;

use crate::converter::Converter;
use crate::error::Result;
use crate::schema::Service;

/// Keys without an equivalent, with the reason.
const UNMAPPED: &[(&str, &str)] = &[
    ("build", "images are not built here; the one named in image is used"),
    ("links", "services find each other by their names"),
    ("external_links", "services of other stacks are reached as SERVICE.STACK"),
    ("logging", "the cluster collects the logs of all containers"),
    ("ulimits", "limits of processes are those of the node"),
    ("init", "a pod has no option for an init process; use an image with one"),
    ("devices", "devices of a node need a device plugin"),
    ("gpus", "ask for GPUs below deploy.resources.reservations.devices"),
    ("runtime", "the runtime is that of the node"),
    ("stop_signal", "the signal is that of the image"),
    ("platform", "use a placement constraint on node.platform.arch"),
    ("domainname", "the domain is that of the cluster"),
    ("mac_address", "pods get their addresses from the cluster"),
    ("cgroup_parent", "has no equivalent"),
    ("cgroup", "has no equivalent"),
    ("cgroupns_mode", "has no equivalent"),
    ("userns_mode", "has no equivalent"),
    ("uts", "has no equivalent"),
    ("isolation", "has no equivalent"),
    ("credential_spec", "has no equivalent"),
    ("pids_limit", "the limit is that of the node"),
    ("oom_score_adj", "follows from requests and limits"),
    ("oom_kill_disable", "has no equivalent"),
    ("mem_swappiness", "has no equivalent"),
    ("memswap_limit", "has no equivalent"),
    ("cpu_shares", "ask for CPUs below deploy.resources.reservations"),
    ("cpu_percent", "limit CPUs below deploy.resources.limits"),
    ("cpu_count", "limit CPUs below deploy.resources.limits"),
    ("cpuset", "has no equivalent"),
    ("blkio_config", "has no equivalent"),
    ("device_cgroup_rules", "has no equivalent"),
    ("storage_opt", "has no equivalent"),
    ("volumes_from", "name the volumes in both services"),
    ("volume_driver", "volumes get the cluster's storage class"),
    ("annotations", "use labels"),
    ("attach", "concerns docker compose up alone"),
    ("develop", "concerns docker compose watch alone"),
    ("post_start", "has no equivalent here"),
    ("pre_stop", "has no equivalent here"),
    ("label_file", "write the labels into the file"),
];

impl Converter<'_> {
    /// The objects of a service: those that can be created first, then its workload and what belongs to that.
    pub fn service(&self, name: &str, service: &Service) -> Result<(Vec<Json>, Vec<Json>)> {
        let known: Vec<&str> = Service::KEYS.iter().copied().chain(UNMAPPED.iter().map(|(key, _)| *key)).collect();
        service.check_keys(&known)?;

        for (key, reason) in UNMAPPED {
            if let Some(field) = service.member(key).present() {
                self.note_at(&field, reason);
            }
        }
        self.note_ignored(service, &["dns_opt"]);
        let depends = service.depends_on();
        if depends.has_entries() {
            self.note_at(&depends, "all services start at once; a service that needs another one has to try again");
        }

        let mut ports = self.ports(service)?;
        let ingresses = self.ingresses(name, service, &mut ports)?;
        let (pod, mut before) = self.pod(name, service, &ports)?;
        // No pod starts before the policies that isolate it.
        before.extend(self.policy(name, service)?);
        before.extend(self.separation(name, service, &ports)?);
        before.extend(self.services(name, &ports));
        let mut after = vec![self.workload(name, service, pod)?];
        after.extend(ingresses);
        Ok((before, after))
    }
}
