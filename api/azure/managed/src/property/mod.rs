//! Every property of clusters and pools, with its type and what a region does with it.
//!
//! `data/properties.csv` is the only source. `tests/managed/specification.py` compares it with the models of Azure's
//! SDK, and `docs/reference/cloud-properties.md` is written from it.

mod request;
mod table;

pub use kelson_clusters::pool::overlay;
pub use request::{accept, respell, respell_cluster, respell_key, value_at};
pub use table::{Property, Section, State, all};

#[cfg(test)]
mod tests;
