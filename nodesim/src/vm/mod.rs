//! Virtual machines: their sizes, how their nodes register, and the interface that creates and deletes them.

pub(crate) mod class;
pub(crate) mod features;
pub(crate) mod provider;
pub(crate) mod size;
