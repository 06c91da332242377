//! The store as a replacement for etcd: under its name, with its flags, and compared with a real one if available.

mod advisories;
mod certificates;
mod flags;
pub mod follow;
mod handover;
mod health;
mod listeners;
mod member;
mod monitoring;
mod places;
mod quota;
pub mod remedies;
mod remote;
pub mod runbooks;
mod saving;
mod several;
mod stopping;
mod tls;
