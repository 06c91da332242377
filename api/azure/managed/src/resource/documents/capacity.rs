//! `Microsoft.Capacity`: reservations.

use kelson_objects::{List, json_object};

#[json_object]
pub struct ReservationOrderProperties {
    renew: Option<bool>,
    benefit_start_time: String,
    term: String,
    quantity: u64,
    reserved_resource_type: Option<String>,
    applied_scope_type: Option<String>,
    applied_scopes: List<String>,
}
