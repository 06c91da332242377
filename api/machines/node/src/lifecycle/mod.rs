//! What a node has on its machine outside of its folder, from a boot to a shutdown or a removal.

pub mod leftovers;
pub mod mounts;
pub mod places;
pub mod power_cut;
mod pre_stop;
pub mod shutdown;
pub mod tree;
