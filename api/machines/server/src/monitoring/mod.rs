//! The ports at which Prometheus scrapes the controllers, the scheduler and the store of a server.
//!
//! They have the certificate and the TLS settings of the API port, and its users and roles. A default port that is
//! taken stays closed, so that servers can share a machine with each other and with Kubernetes' own programs.

mod chart;
mod component;
pub mod ports;
pub mod sources;
mod targets;
pub mod tasks;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::future::join;
use kelson_common::prometheus::TextWriter;
use kelson_common::tasks::Tasks;
use kelson_kube::pki::ServerTls;
use kelson_programs::standalone::{serve_embedded, serve_embedded_scheduler, write_program_metrics};

use crate::context::ServerContext;
use crate::{member, progress};
use component::Component;
use ports::MetricsPorts;

fn page(component: Component, context: &ServerContext) -> String {
    let metrics = &context.metrics;
    let (mut text, client) = match component {
        Component::Controllers => (controllers_page(context), &metrics.controllers_client),
        Component::Scheduler => (context.scheduler_metrics.text(), &metrics.scheduler_client),
        Component::Store => return metrics.store.metrics(),
    };
    let mut page = TextWriter::new(&mut text);
    client.write(&mut page);
    write_program_metrics(&mut page, metrics.release);
    text
}

/// The metrics of the controllers and of the server's own tasks. kube-prometheus needs no further target for these.
pub fn controllers_page(context: &ServerContext) -> String {
    let mut text = kelson_controllers::metrics();
    progress::write_metrics(context, &mut text);
    tasks::write_metrics(context, &mut text);
    text
}

/// Serves the ports and publishes them as targets, as some of `tasks`.
pub async fn start(ports: MetricsPorts, context: &Arc<ServerContext>, tls: &ServerTls, tasks: &mut Tasks) {
    let options = &context.options;
    let mut published = Vec::new();
    for component in Component::ALL {
        let Some(address) = ports.address(component, options) else { continue };
        let listener = match member::listen_at(address, component.flag()).await {
            Ok(listener) => listener,
            Err(error) => {
                tracing::warn!("the metrics of {} have no port: {error:#}", component.name());
                continue;
            }
        };
        let server = context.clone();
        let serve = if component == Component::Scheduler { serve_embedded_scheduler } else { serve_embedded };
        serve(listener, tls, context.admin(), Arc::new(move || page(component, &server)), tasks);
        if let Some(reachable) = reachable_address(address.ip(), options.advertise) {
            published.push((component, SocketAddr::new(reachable, address.port())));
        }
    }

    let publishing = join(targets::publish(context.clone(), published), chart::publish(context.clone()));
    let publishing = tasks.token().run_until_cancelled_owned(publishing);
    tasks.start("metrics targets", async move {
        publishing.await;
        anyhow::Ok(())
    });
}

/// The address at which other machines reach a port. Kubernetes accepts no other in an EndpointSlice.
fn reachable_address(bound: IpAddr, advertised: IpAddr) -> Option<IpAddr> {
    let address = if bound.is_unspecified() { advertised } else { bound };
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    (!address.is_loopback() && !is_link_local).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_for_other_machines_are_published() {
        for (bound, advertised, expected) in [
            ("0.0.0.0", "192.0.2.1", Some("192.0.2.1")),
            ("::", "2001:db8::1", Some("2001:db8::1")),
            ("192.0.2.7", "192.0.2.1", Some("192.0.2.7")),
            ("127.0.0.1", "192.0.2.1", None),
            ("0.0.0.0", "127.0.0.1", None),
        ] {
            let found = reachable_address(bound.parse().unwrap(), advertised.parse().unwrap());
            assert_eq!(found, expected.map(|address| address.parse().unwrap()), "{bound}, {advertised}");
        }
    }
}
