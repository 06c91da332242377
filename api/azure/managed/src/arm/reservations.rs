//! `Microsoft.Capacity/reservationOrders`: VM hours that are paid for in advance. Invoices apply them by themselves.

use http::Method;
use kelson_objects::Object;

use super::generic;
use super::request::{Reply, Request};
use crate::billing::Reservation;
use crate::catalogue::Os;
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::region::clock::now_text;
use crate::region::reservations::{FOLDER, read};
use crate::resource::documents::{Properties, ReservationOrderProperties, Resource};

/// A request for one purchase or the list of all.
pub async fn route(region: &std::sync::Arc<Region>, request: &Request) -> ArmResult<Reply> {
    let lower = request.lower();
    let [_, _, _, name] = &lower[..] else { return generic::one(region, request).await };
    match request.method {
        Method::PUT => put(region, request, name).await,
        // What is bought is paid for to its end.
        Method::GET | Method::HEAD => generic::one(region, request).await,
        _ => Err(ArmError::not_allowed("A reservation cannot be returned here.")),
    }
}

async fn put(region: &Region, request: &Request, name: &str) -> ArmResult<Reply> {
    let mut body = request.json()?;
    let key = format!("{FOLDER}{name}");
    let stored = region.resources.change(&key, |resource| {
        if let Some(earlier) = resource {
            // Only the renewal can change.
            if let Some(renew) = ReservationOrderProperties::of_resource(&body).renew() {
                ReservationOrderProperties::of_resource_mut(earlier).set_renew(renew);
            }
            return Ok((200, earlier.clone()));
        }

        let order = Resource::of_mut(&mut body);
        if !order.properties().json().is_object() {
            return Err(ArmError::parameter("properties", "The properties are not a JSON object."));
        }
        order.set_id(request.path());
        order.set_name(request.segment(3));
        order.set_type("Microsoft.Capacity/reservationOrders");
        order.properties_mut().set_provisioning_state("Succeeded");
        ReservationOrderProperties::of_resource_mut(&mut body).set_benefit_start_time(now_text());

        let reservation = read(&body)?;
        if region.catalogue.size(&reservation.size).is_none() {
            let message = format!("The size {:?} is not offered.", reservation.size);
            return Err(ArmError::parameter("sku.name", message));
        }
        check_price(region, &reservation)?;
        *resource = Some(body.clone());
        Ok((201, body))
    });
    let (status, resource) = stored.await?;
    Ok(Reply::json(status, resource))
}

/// A reservation without a list price would make its VMs free.
fn check_price(region: &Region, reservation: &Reservation) -> ArmResult<()> {
    let is_sold_in = |location: &str| {
        let price = region.catalogue.price(&reservation.size, location, Os::Linux);
        price.and_then(|price| reservation.term.price(price)).is_some()
    };
    if is_sold_in(&reservation.region) {
        return Ok(());
    }
    let others: Vec<&str> = region.catalogue.regions().filter(|location| is_sold_in(location)).collect();
    let hint = if others.is_empty() { String::new() } else { format!(" It has one in {}.", others.join(", ")) };
    let size = &reservation.size;
    let location = &reservation.region;
    let message = format!("A reservation of {size} with this term has no list price in '{location}'.{hint}");
    Err(ArmError::bad("SkuNotAvailable", message))
}
