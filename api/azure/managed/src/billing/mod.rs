//! What VMs, disks and control planes cost, by the second.
//!
//! Usage is derived from lifetimes ([`Lifetime`]): each has a stable id, a begin and an end. Recording the same event
//! twice, late or after a crash changes nothing ([`Ledger`]). Amounts are exact integers ([`Amount`]); only printing
//! rounds them.

mod amount;
mod invoice;
mod ledger;
mod period;
mod reservation;

pub use amount::{Amount, split_cents};
pub use invoice::{Invoice, InvoiceLine, ReservationLine, invoice};
pub use ledger::{Event, Ledger, Lifetime, Owner, Resource};
pub use period::{Period, Timestamp};
pub use reservation::{Reservation, Scope, Term};

#[cfg(test)]
mod tests;
