//! The public items of the released commits. This module compiles as long as code that names them does: a moved item
//! keeps its path through a re-export, and a renamed one keeps its old name as a deprecated alias. From c0788007
//! on, a new field or variant of an exhaustive type is an error, too.

#![allow(deprecated, unused_imports)]

use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Cache, Keyed};

/// Names methods and associated constants of a type.
macro_rules! methods {
    ($type:path: $($name:ident)+) => {
        const _: fn() = || {
            use $type as Released;
            $(let _ = Released::$name;)+
        };
    };
}

/// Names fields of a struct.
macro_rules! fields {
    ($type:path: $($name:ident)+) => {
        const _: fn(&$type) = |released| {
            $(let _ = &released.$name;)+
        };
    };
}

/// Names variants of an enum.
macro_rules! variants {
    ($type:path: $($name:ident)+) => {
        const _: fn(&$type) = |released| {
            use $type as Released;
            $(let _ = matches!(released, Released::$name { .. });)+
        };
    };
}

/// Names all fields of a struct that other crates can construct, so that a new one does not compile.
macro_rules! all_fields {
    ($type:path: $($name:ident)+) => {
        const _: fn(&$type) = |released| {
            use $type as Released;
            let Released { $($name: _,)+ } = released;
        };
    };
}

/// Names all variants of an enum that other crates can match without a wildcard.
macro_rules! all_variants {
    ($type:path: $($name:ident)+) => {
        const _: fn(&$type) = |released| {
            use $type as Released;
            match released {
                $(Released::$name { .. } => {})+
            }
        };
    };
}

/// The auto traits of a future belong to its function's signature, and cargo-semver-checks does not compare them.
fn _futures_are_sync<T: Keyed>(cache: &Cache<T>, informer: &Informer<T>) -> impl Send + Sync {
    (cache.wait_synced(), informer.wait_synced())
}

/// The client of S3 lacks these auto traits.
fn _backups_are_unwind_safe(
    settings: kelson_server::BackupSettings,
    archive: kelson_follow::archive::Archive,
    source: kelson_backup::BackupSource,
) -> impl std::panic::UnwindSafe + std::panic::RefUnwindSafe {
    (settings, archive, source)
}

#[path = "3b11171f/items/mod.rs"]
mod at_3b11171f;
#[path = "46c9bc83/items/mod.rs"]
mod at_46c9bc83;
#[path = "70dc292/items.rs"]
mod at_70dc292;
#[path = "c0788007/items/mod.rs"]
mod at_c0788007;
#[path = "f4f88b1/items/mod.rs"]
mod at_f4f88b1;
