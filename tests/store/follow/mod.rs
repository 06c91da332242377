//! Live migration and continuous backups, with a real etcd.

mod archive;
mod client;
mod members;
mod migration;
mod resume;
mod tls;
mod workload;
