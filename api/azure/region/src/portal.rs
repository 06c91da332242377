//! The portal of a region: its Resource Manager API is called in this process.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderValue, Request, Response, header};
use kelson_managed::arm;
use kelson_managed::region::Region;
use kelson_portal::site::{PortalSocket, Site, assets};
use kelson_portal::{Config, Explain, Portal, RegionAccess};
use kelson_wire::kube::{Body, BoxError, Kubeconfig, Transport, full};

use crate::prices::ListPrices;

/// The API of a region, with the token of each request or as its administrator.
struct RegionApi {
    region: Arc<Region>,
    is_administrator: bool,
}

#[async_trait]
impl Transport for RegionApi {
    async fn call(&self, mut request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        if self.is_administrator {
            let mut value = HeaderValue::try_from(format!("Bearer {}", self.region.own_token()))?;
            value.set_sensitive(true);
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }
        Ok(arm::handle(&self.region, request).await.map(full))
    }
}

/// The portal of a region, and the link that signs in as its administrator.
///
/// # Errors
/// If the certificate cannot be used.
pub fn new(region: &Arc<Region>, socket: &PortalSocket, explain: Arc<dyn Explain>) -> std::io::Result<(Site, String)> {
    let api = |is_administrator| Arc::new(RegionApi { region: region.clone(), is_administrator });
    let portal = Portal::new(Config {
        cluster: "Region".into(),
        api: Kubeconfig::default(),
        region: Some(RegionAccess { api: api(false), changes: region.changes() }),
        explain: Some(explain),
        prices: Some(Arc::new(ListPrices)),
        assets: assets(),
    });
    region.set_portal_origin(&socket.origin);
    let user = region.identity().user.clone();
    let administrator = api(true);
    Site::new(portal, socket, Arc::new(move |portal: &Portal| portal.region_link(&user, administrator.clone())))
}
