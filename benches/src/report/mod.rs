//! Results of the benchmarks: figures, their comparison between two servers, and pictures.

pub(crate) mod chart;
pub(crate) mod comparison;
pub(crate) mod figures;
pub(crate) mod plot;
pub mod svg;
pub(crate) mod table;
