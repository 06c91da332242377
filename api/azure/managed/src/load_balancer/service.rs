//! What a Service of the type LoadBalancer asks for, and what it has.

use kelson_objects::core::Service;

/// `namespace/name`.
pub fn key(service: &Service) -> String {
    format!("{}/{}", service.metadata().namespace(), service.metadata().name())
}

pub fn annotation<'a>(service: &'a Service, name: &str) -> &'a str {
    service.metadata().annotations().get(&format!("service.beta.kubernetes.io/azure-{name}")).unwrap_or_default()
}

pub fn present_address(service: &Service) -> &str {
    service.status().load_balancer().ingress()[0].ip()
}

pub fn requested_address(service: &Service) -> &str {
    match annotation(service, "load-balancer-ipv4") {
        "" => service.spec().load_balancer_ip(),
        address => address,
    }
}
