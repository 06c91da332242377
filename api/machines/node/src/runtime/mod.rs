//! The container runtime: the node's own containerd, or one that the administrator runs.

mod containerd;
pub mod cri;
pub mod external;
#[cfg(test)]
mod tests;

pub use containerd::ContainerRuntime;
