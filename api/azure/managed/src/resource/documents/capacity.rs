//! `Microsoft.Capacity`: reservations.

use kelson_objects::json_object;

#[json_object]
pub struct ReservationOrderProperties {
    renew: Option<bool>,
    benefit_start_time: String,
}
