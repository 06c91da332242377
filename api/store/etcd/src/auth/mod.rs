//! Authentication and authorization as in etcd.
//!
//! The engine stores users and roles, and checks every write when it is applied. This module handles what happens
//! before: credentials ([`Caller`]), passwords, tokens, and permissions of requests that need no log entry.

mod authenticator;
mod caller;
mod claims;
#[cfg(test)]
mod fast_path_tests;
mod jwt;
mod options;
mod password;
mod service;
#[cfg(test)]
mod tests;
mod token;

pub(crate) use authenticator::{Authenticator, ReadPermission, WatchIdentity};
pub(crate) use caller::Caller;
pub use options::AuthOptions;
pub(crate) use service::AuthService;
pub use token::TokenKind;
