//! The test of two byte strings for equality, which compiled code calls as `bcmp`.
//!
//! With AVX-512, glibc reads short strings with a masked load, also empty ones. An empty string of Rust has an address
//! without a page, for which that load takes 48 ns on an AMD EPYC; another short comparison takes 5. Empty strings are
//! frequent here: the core API group, absent namespaces and subresources, and unset fields of selectors.

use std::ffi::{c_int, c_void};

/// Returns 0 if two strings of `length` bytes are equal. Unoptimised programs keep the function of the C library.
///
/// # Safety
/// Both strings must be readable.
#[cfg_attr(not(debug_assertions), unsafe(no_mangle))]
#[inline(never)]
pub unsafe extern "C" fn bcmp(left: *const c_void, right: *const c_void, length: usize) -> c_int {
    if length == 0 {
        return 0;
    }
    // The result is returned as it is. The compiler would turn a comparison of it with 0 into a call of this function.
    // SAFETY: the caller's guarantee is passed on.
    unsafe { libc::memcmp(left, right, length) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_strings_with_the_same_bytes_are_equal() {
        for (left, right, is_equal) in [("", "", true), ("a", "a", true), ("a", "b", false), ("ab", "aa", false)] {
            // SAFETY: both strings have this length.
            let result = unsafe { bcmp(left.as_ptr().cast(), right.as_ptr().cast(), left.len()) };
            assert_eq!(result == 0, is_equal, "{left} {right}");
        }
    }
}
