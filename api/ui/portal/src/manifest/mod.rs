//! Objects as the text that users read and write, and what is wrong with it, line by line.

pub mod merge;
mod position;
mod problem;
mod refusal;
mod secret;
mod yaml;

pub use problem::Problem;
pub use refusal::explain;
pub use secret::{is_secret, secret_bytes, without_secrets};
pub use yaml::{Manifest, editable, parse, parse_all, print, remove_fields};
