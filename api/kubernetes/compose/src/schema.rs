//! The maps of a Compose file and their keys, named as in the Compose specification.

use crate::error::Result;
use crate::field::{Field, texts};
use crate::sections::sections;

sections! {
    Field, Field::member;

    ComposeFile { name, services, networks, volumes, configs, secrets, include } [version]

    /// The keys that have an equivalent. `service.rs` has the others.
    Service {
        image, command, entrypoint, working_dir, tty, stdin_open, environment, env_file, ports, expose, labels,
        deploy: Deploy, restart, healthcheck: Healthcheck, volumes, tmpfs, shm_size, configs, secrets, networks, user,
        security_opt, read_only, cap_add, cap_drop, privileged, sysctls, group_add, hostname, extra_hosts, dns,
        dns_search, stop_grace_period, network_mode, pid, ipc, pull_policy, mem_limit, mem_reservation, cpus,
        scale, depends_on, extends: Extends, profiles, container_name, cpu_quota, cpu_period,
    } [dns_opt]
    Extends { file, service }
    EnvFile { path, required, format }
    Healthcheck { test, interval, timeout, retries, start_period, disable } [start_interval]
    ServicePort { target, published, protocol, mode, host_ip } [name, app_protocol]
    ServiceNetwork { aliases, ipv4_address, ipv6_address }
    ServiceVolume {
        kind = "type", source, target, read_only, tmpfs: Tmpfs, volume: VolumeOptions, bind: BindOptions,
    } [consistency]
    VolumeOptions { subpath }
    BindOptions { create_host_path }
    Dependency { condition }
    Tmpfs { size }
    /// An item of a service's `configs` or `secrets`.
    FileReference { source, target, mode, uid, gid }

    Deploy {
        mode, replicas, labels, resources: Resources, placement: Placement, restart_policy: RestartPolicy,
        update_config: UpdateConfig,
    } [rollback_config, endpoint_mode]
    Resources { limits: Resource, reservations: Resource } []
    Resource { cpus, memory, devices } [pids, generic_resources]
    Device { count, driver }
    Placement { constraints, preferences, max_replicas_per_node } []
    RestartPolicy { condition, max_attempts } [delay, window]
    UpdateConfig { parallelism, delay, order, failure_action } [monitor, max_failure_ratio]

    Network { external, internal, driver_opts } [driver, attachable, name, ipam, labels, enable_ipv4, enable_ipv6]
    Volume { driver, driver_opts, external } [name, labels]
    /// A config or a secret.
    FileObject { file, content, environment, external } [name, labels, driver, template_driver]
    /// What volumes, configs and secrets have in common.
    Declaration { external: External, name }
    External { name }
}

impl Service<'_> {
    /// The networks of the service; `default` if it names none.
    pub fn network_names(&self) -> Result<Vec<String>> {
        let networks = self.networks();
        let names = match networks.entries() {
            Ok(entries) => entries.into_iter().map(|(name, _)| name.to_owned()).collect(),
            Err(_) => texts(&networks.items()?)?,
        };
        Ok(if names.is_empty() { vec!["default".into()] } else { names })
    }
}
