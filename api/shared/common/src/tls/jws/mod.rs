//! JSON Web Signatures (RFC 7515): the compact form of tokens, their algorithms, and the keys that sign and verify.
//!
//! Each user of this module has its own claims and its own list of accepted algorithms. A token cannot choose an
//! algorithm of another kind than that of the key, and there is no algorithm `none`.

mod algorithm;
mod compact;
mod keys;
#[cfg(test)]
mod tests;
mod web_key;

pub use algorithm::{SignatureAlgorithm, hmac_algorithm};
pub use compact::{Base64Rules, CompactToken, detach, encode_part, sign_token, sign_token_with_secret};
pub use keys::{JwsPrivateKey, JwsPublicKey};
pub use web_key::WebKey;
