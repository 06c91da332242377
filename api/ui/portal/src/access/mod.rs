//! What a user may do, and where. The API server decides each request; this only chooses what the pages offer.

mod expiring;
mod namespaces;
mod rights;

pub use expiring::Expiring;
pub use namespaces::{Identity, Namespaces};
pub use rights::{Right, Rights};
