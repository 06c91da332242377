//! The variables that a kubelet sets for the Services of a pod's namespace.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use kelson_objects::core::{Pod, Service};
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams, ObjectKey};

/// Reads the variables for the pod with this key.
pub(super) async fn read(client: &Client, pod: &str) -> Result<BTreeMap<String, String>, ApiError> {
    let ObjectKey { namespace, name } = ObjectKey::parse(pod);
    let pod: Pod = client.get(&Gvr::PODS, namespace, name).await?;

    let mut variables = BTreeMap::new();
    if pod.spec().enable_service_links() != Some(false) {
        for service in client.list::<Service>(&Gvr::SERVICES, namespace, &ListParams::default()).await?.items {
            add(&service, &mut variables);
        }
    }
    Ok(variables)
}

fn add(service: &Service, variables: &mut BTreeMap<String, String>) {
    let Ok(ip) = service.spec().cluster_ip().parse::<IpAddr>() else { return };
    let mut set = |suffix: &str, value: &dyn ToString| {
        let name = format!("{}_{suffix}", service.metadata().name());
        variables.insert(name.replace('-', "_").to_uppercase(), value.to_string());
    };

    set("service_host", &ip);
    for (index, port) in service.spec().ports().iter().enumerate() {
        let number = u16::try_from(port.port()).unwrap_or(0);
        let protocol = port.protocol().to_lowercase();
        let url = format!("{protocol}://{}", SocketAddr::new(ip, number));
        if index == 0 {
            set("service_port", &number);
            set("port", &url);
        }
        if !port.name().is_empty() {
            set(&format!("service_port_{}", port.name()), &number);
        }

        let parts: [(&str, &dyn ToString); 4] = [("", &url), ("_proto", &protocol), ("_port", &number), ("_addr", &ip)];
        for (part, value) in parts {
            set(&format!("port_{number}_{protocol}{part}"), value);
        }
    }
}
