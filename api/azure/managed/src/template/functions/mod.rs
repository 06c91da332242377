//! The functions whose results depend on their arguments alone.

mod call;
mod collections;
pub mod dates;
mod hashes;
mod numbers;
mod strings;

use super::fault::{Outcome, invalid};

pub use call::{COMPUTED, Call, index};

/// Calls a function.
pub fn call(call: &Call<'_>) -> Outcome {
    for group in [collections::call, strings::call, numbers::call, dates::call, hashes::call] {
        if let Some(result) = group(call)? {
            return Ok(result);
        }
    }
    invalid(format!("the template function '{}' is not valid with {} arguments", call.name, call.arguments.len()))
}
