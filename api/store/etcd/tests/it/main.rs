//! Tests of the services over the network, on a node in memory. With `KELSON_TEST_ETCD`, the path of an etcd binary,
//! the same tests run on a real etcd.

mod access_control;
mod auth;
mod bounds;
mod compression;
mod floods;
mod frames;
mod harness;
mod http1;
mod http2;
mod hung;
mod json;
mod keep_alive;
mod metrics;
mod panics;
mod poll;
mod port;
mod property;
mod scenario;
mod stalled;
mod stores;
mod unread;
mod watches;
mod websocket;
