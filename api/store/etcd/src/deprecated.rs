//! Former names of public items.

/// Use [`lower_thread_priority`](crate::lower_thread_priority).
#[deprecated(note = "renamed to `lower_thread_priority`")]
pub fn stand_back() {
    crate::lower_thread_priority();
}
