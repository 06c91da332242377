//! The mode of the files that this process creates.

use std::sync::OnceLock;

use rustix::fs::Mode;

/// The process's umask before [`set_private`].
static ORIGINAL: OnceLock<Mode> = OnceLock::new();

/// Files that this process and its libraries create from now on are readable by the owner alone: they hold keys,
/// secrets and password hashes.
pub fn set_private() {
    let mask = rustix::process::umask(Mode::RWXG | Mode::RWXO);
    // Later calls find the mask of the first.
    let _ = ORIGINAL.set(mask);
}

/// The umask that [`set_private`] has replaced, for other programs that this process starts.
pub fn original() -> Option<Mode> {
    ORIGINAL.get().copied()
}

/// Mode of a file that is not private, such as a listener's socket, by the original umask.
pub fn public_mode() -> u32 {
    0o777 & !original().unwrap_or(Mode::WGRP | Mode::WOTH).bits()
}
