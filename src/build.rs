//! Build script: options of the linker for the binaries `kelson` and `kelson-store`.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=Cargo.toml");
    // Packages and installations keep RocksDB's library in a directory of their own beside the program.
    println!("cargo::rustc-link-arg-bins=-Wl,-rpath,$ORIGIN/../lib/kelson");
    // Each start reads the table of relocations, which has 3.6 MiB in its plain form.
    // Packages have a linker of their own, for a glibc that knows only this form.
    let is_for_this_machine = env::var("HOST") == env::var("TARGET") && env::var_os("RUSTC_LINKER").is_none();
    if is_for_this_machine && glibc_version().is_some_and(|version| version >= (2, 36)) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
}

/// Major and minor version of this machine's C library, if that is glibc.
fn glibc_version() -> Option<(u32, u32)> {
    let output = String::from_utf8(Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout).ok()?;
    let mut numbers = output.trim().strip_prefix("glibc ")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
