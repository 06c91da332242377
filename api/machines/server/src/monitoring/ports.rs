//! The addresses of the ports for metrics.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, ensure};

use super::component::Component;
use crate::member;
use crate::options::ServerOptions;

/// What the flags say about one port. `None` stands for the default.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct PortFlags {
    pub address: Option<IpAddr>,
    /// 0 keeps the port closed.
    pub port: Option<u16>,
}

/// What the administrator decides about the ports for metrics.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct MetricsPorts {
    pub controllers: PortFlags,
    pub scheduler: PortFlags,
    pub store: PortFlags,
}

impl MetricsPorts {
    fn flags(&self, component: Component) -> PortFlags {
        match component {
            Component::Controllers => self.controllers,
            Component::Scheduler => self.scheduler,
            Component::Store => self.store,
        }
    }

    /// `None` for a closed port.
    pub(super) fn address(&self, component: Component, options: &ServerOptions) -> Option<SocketAddr> {
        let flags = self.flags(component);
        let port = flags.port.unwrap_or(component.default_port());
        let address = flags.address.unwrap_or_else(|| options.listen_address(port));
        (port != 0).then_some(SocketAddr::new(address, port))
    }

    /// Checks that the ports that flags name are free, before the server founds or joins a cluster.
    pub(crate) async fn check(&self, options: &ServerOptions) -> Result<()> {
        let mut taken = vec![options.api_port, options.peer_port];
        for component in Component::ALL {
            let Some(address) = self.address(component, options) else { continue };
            if self.flags(component).port.is_some() {
                let flag = component.flag();
                ensure!(!taken.contains(&address.port()), "{flag}: this server has another use for {}", address.port());
                drop(member::listen_at(address, flag).await?);
            }
            taken.push(address.port());
        }
        Ok(())
    }
}
