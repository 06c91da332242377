//! The maps of a model with the keys that are read, named as in aks-engine's types. `schema.rs` has all keys.

use super::field::Field;

kelson_compose::sections! {
    Field, Field::member;

    Model { api_version = "apiVersion", location, tags, properties: Properties }
    Properties {
        orchestrator = "orchestratorProfile": OrchestratorProfile, master = "masterProfile": NodeProfile,
        agent_pools = "agentPoolProfiles", linux = "linuxProfile": UserProfile, windows = "windowsProfile": UserProfile,
    }
    OrchestratorProfile {
        kind = "orchestratorType", version = "orchestratorVersion", release = "orchestratorRelease",
        config = "kubernetesConfig": KubernetesConfig,
    }
    UserProfile { admin_username = "adminUsername", admin_password = "adminPassword" }

    /// The masters or an agent pool.
    NodeProfile {
        name, count, dns_prefix = "dnsPrefix", vm_size = "vmSize", os_type = "osType", os_disk_size = "osDiskSizeGB",
        distro, availability = "availabilityProfile", zones = "availabilityZones", priority = "scaleSetPriority",
        storage = "storageProfile", labels = "customNodeLabels", tags = "customVMTags", extensions,
        pre_provision_extension = "preProvisionExtension", config = "kubernetesConfig": KubernetesConfig,
    }
    Extension { name }

    KubernetesConfig {
        network_policy = "networkPolicy", network_plugin = "networkPlugin", cluster_subnet = "clusterSubnet",
        service_cidr = "serviceCidr", dns_service_ip = "dnsServiceIP", max_pods = "maxPods",
        load_balancer_sku = "loadBalancerSku", exclude_master = "excludeMasterFromStandardLB",
        enable_rbac = "enableRbac", enable_aggregated_apis = "enableAggregatedAPIs", kube_proxy_mode = "kubeProxyMode",
        container_runtime = "containerRuntime", kubelet = "kubeletConfig": KubeletFlags, addons,
    }
    KubeletFlags { max_pods = "--max-pods" }

    KubernetesAddon { name, enabled, data, config, containers, pools }
    AddonContainer { name, cpu_limits = "cpuLimits", memory_limits = "memoryLimits" }
    AddonPool { name, config: AddonPoolConfig }
    AddonPoolConfig { min_nodes = "min-nodes", max_nodes = "max-nodes" }
}
