//! Fractions of GPUs by KAI's annotations, and KAI's rules for nodes with MIG.
//!
//! The core chooses a GPU by a name of its own. A reservation pod takes one GPU from the device plugin for that name,
//! which keeps other schedulers off it, and reports its UUID. The binding writes the UUID to an annotation, from which
//! the downward API sets `NVIDIA_VISIBLE_DEVICES`. So no pod has a node without having its devices.

pub mod grant;
pub mod nodes;
pub mod reservation;
pub mod settings;
pub mod state;
#[cfg(test)]
mod tests;
pub mod view;
