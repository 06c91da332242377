//! Live migration and continuous backups, with a real etcd.

mod archive;
mod back;
pub mod backup;
pub mod client;
mod discovery;
mod health;
mod histories;
pub mod members;
mod migration;
mod preflight;
mod recopy;
mod recorders;
mod resume;
mod s3;
mod s3_stand_in;
mod tls;
mod workload;
pub mod writer;
