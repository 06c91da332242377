//! The cluster's own certificates: an authority kept in a directory, and what it signs.
//!
//! Keys are ECDSA P-256, in files that only their owner may read. What is there is used again; what is about to
//! expire, was signed by another authority or no longer fits is made anew.

mod authority;
pub(crate) mod bundle;
mod file;
mod handshake;
mod identity;
mod key_exchange;
pub(crate) mod tls;

pub use authority::Authority;
pub use bundle::bundles_overlap;
pub use identity::{Identity, kubeconfig};
pub use tls::{NamedIdentity, ServerTls, TlsOptions};
