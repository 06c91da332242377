//! Stored reservation orders, as the input of invoices.

use std::time::UNIX_EPOCH;

use kelson_objects::Object;
use kelson_wire::kube::timestamp;
use serde_json::Value;

use super::Region;
use crate::billing::{Reservation, Scope, Term};
use crate::error::{ArmError, ArmResult};
use crate::resource::documents::{Properties, ReservationOrderProperties, Resource};

/// Prefix of their keys among the region's resources.
pub const FOLDER: &str = "/providers/microsoft.capacity/reservationorders/";
/// Most VMs of one purchase.
const MAX_QUANTITY: u64 = 100_000;

/// A purchase as the billing sees it.
pub fn read(document: &Value) -> ArmResult<Reservation> {
    let properties = ReservationOrderProperties::of_resource(document);
    let document = Resource::of(document);
    let required = |text: Option<&str>, field: &str| match text.unwrap_or_default() {
        "" => Err(ArmError::parameter(field, format!("{field} is missing."))),
        text => Ok(text.to_owned()),
    };

    let term = match properties.term() {
        "P1Y" => Term::OneYear,
        "P3Y" => Term::ThreeYears,
        _ => return Err(ArmError::parameter("term", "The term must be P1Y or P3Y.")),
    };
    let quantity = Some(properties.quantity()).filter(|quantity| (1..=MAX_QUANTITY).contains(quantity));
    let quantity = quantity.and_then(|quantity| u32::try_from(quantity).ok());
    let kind = properties.reserved_resource_type().unwrap_or("VirtualMachines");
    if kind != "VirtualMachines" {
        let message = format!("Reservations of {kind} have no meaning here: only those of VirtualMachines.");
        return Err(ArmError::parameter("reservedResourceType", message));
    }
    let begin = timestamp::parse(properties.benefit_start_time());
    let begin = begin.and_then(|begin| begin.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    Ok(Reservation {
        id: required(document.id(), "id")?,
        size: required(document.sku().name().as_str(), "sku.name")?,
        region: crate::catalogue::normalize_region(&required(document.location(), "location")?),
        quantity: quantity.ok_or_else(|| ArmError::parameter("quantity", "The quantity must be 1 or more."))?,
        term,
        scope: scope(properties)?,
        begin: i64::try_from(begin.as_secs()).unwrap_or(i64::MAX),
        renews: properties.renew() == Some(true),
    })
}

/// `Shared`, or one subscription or resource group by its id.
fn scope(properties: &ReservationOrderProperties) -> ArmResult<Scope> {
    if properties.applied_scope_type().unwrap_or("Shared") == "Shared" {
        return Ok(Scope::Shared);
    }
    let id = properties.applied_scopes().first().unwrap_or_default();
    match id.split('/').collect::<Vec<_>>()[..] {
        ["", "subscriptions", id] => Ok(Scope::Subscription { id: id.into() }),
        ["", "subscriptions", subscription, "resourceGroups" | "resourcegroups", name] => {
            Ok(Scope::ResourceGroup { subscription: subscription.into(), name: name.into() })
        }
        _ => {
            let message = "A single scope needs the id of a subscription or resource group in appliedScopes.";
            Err(ArmError::parameter("appliedScopes", message))
        }
    }
}

impl Region {
    /// All purchases.
    pub(crate) fn reservations(&self) -> Vec<Reservation> {
        self.resources.list(FOLDER).iter().filter_map(|(_, document)| read(document).ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_purchase_has_size_term_and_scope() {
        let mut document = json!({
            "id": "/providers/Microsoft.Capacity/reservationOrders/r1", "sku": {"name": "Standard_D2s_v5"},
            "location": "West US 2",
            "properties": {"term": "P3Y", "quantity": 2, "benefitStartTime": "1970-01-01T01:00:00Z", "renew": true},
        });
        let found = read(&document).unwrap();
        assert_eq!((found.region.as_str(), found.quantity, found.term), ("westus2", 2, Term::ThreeYears));
        assert_eq!((found.begin, found.renews, found.scope), (3600, true, Scope::Shared));
        document["properties"]["appliedScopeType"] = "Single".into();
        assert_eq!(read(&document).unwrap_err().target, "appliedScopes");
        document["properties"]["appliedScopes"] = json!(["/subscriptions/s/resourceGroups/g"]);
        let group = Scope::ResourceGroup { subscription: "s".into(), name: "g".into() };
        assert_eq!(read(&document).unwrap().scope, group);
        for (field, value) in [("term", json!("P2Y")), ("quantity", json!(0)), ("reservedResourceType", json!("Disks"))]
        {
            let mut wrong = document.clone();
            wrong["properties"][field] = value;
            assert_eq!(read(&wrong).unwrap_err().target, field);
        }
    }
}
