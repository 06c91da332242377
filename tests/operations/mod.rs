//! Each operation that deletes, replaces, rotates, promotes or migrates fails at each of its steps, and the cluster
//! still serves its data. `docs/design/operations.md` lists the operations.

mod archive;
mod driver;
mod region;
mod server_data;
mod server_keys;
mod server_members;
mod server_snapshots;
mod store_migration;
mod store_snapshots;
mod store_way_back;
mod uninstall;
mod vaults;

use std::collections::BTreeSet;

/// Declares a test for each row. The row `a_b` has the failpoints `a-b/*`, and a function that creates its operation.
macro_rules! operations {
    ($($(#[$attribute:meta])* $name:ident: $create:expr,)*) => {
        const OPERATIONS: &[&str] = &[$(stringify!($name)),*];

        mod each_step_fails {
            use super::*;

            $(#[test]
            $(#[$attribute])*
            fn $name() {
                driver::fail_each_step(stringify!($name), |failpoints| Box::new($create(failpoints)));
            })*
        }
    };
}

operations! {
    // The store.
    snapshot_save: store_snapshots::Save::new,
    store_import: store_snapshots::Import::new,
    store_takeover: store_snapshots::Takeover::new,
    #[ignore = "slow; `make test-long` runs it"]
    migration_copy: store_migration::FirstCopy::new,
    #[ignore = "slow; `make test-long` runs it"]
    migration_recopy: store_migration::NewCopy::new,
    #[ignore = "slow; `make test-long` runs it"]
    cut_over: store_migration::CutOver::new,
    cut_over_rollback: store_migration::Rollback::new,
    #[ignore = "slow; `make test-long` runs it"]
    migration_back: store_way_back::WayBack::new,

    // Continuous backups.
    #[ignore = "slow; `make test-long` runs it"]
    archive_record: archive::Record::new,
    #[ignore = "slow; `make test-long` runs it"]
    archive_prune: archive::Prune::new,
    #[ignore = "slow; `make test-long` runs it"]
    archive_forget: archive::Forget::new,
    #[ignore = "slow; `make test-long` runs it"]
    archive_restore: archive::Restore::new,

    // Members and keys of servers.
    #[ignore = "slow; `make test-long` runs it"]
    founding: server_members::Founding::new,
    #[ignore = "slow; `make test-long` runs it"]
    join: server_members::Join::new,
    #[ignore = "slow; `make test-long` runs it"]
    server_removal: server_members::Removal::new,
    #[ignore = "slow; `make test-long` runs it"]
    relocation: server_members::Relocation::new,
    #[ignore = "slow; `make test-long` runs it"]
    version_move: server_members::VersionMove::new,
    #[ignore = "slow; `make test-long` runs it"]
    ca_rotation: server_keys::Rotation::of_cas,
    #[ignore = "slow; `make test-long` runs it"]
    encryption_key_rotation: server_keys::Rotation::of_encryption_key,
    #[ignore = "slow; `make test-long` runs it"]
    token_rotation: server_keys::Rotation::of_token,
    #[ignore = "slow; `make test-long` runs it"]
    account_key_rotation: server_keys::Rotation::of_account_key,
    #[ignore = "slow; `make test-long` runs it"]
    certificate_repair: server_keys::CertificateRepair::new,

    // Data of servers and nodes.
    #[ignore = "slow; `make test-long` runs it"]
    prune_manifests: server_data::Prune::new,
    #[ignore = "slow; `make test-long` runs it"]
    server_backup: server_data::Backup::new,
    server_export: server_snapshots::Export::new,
    server_import: server_snapshots::Import::new,
    #[ignore = "slow; `make test-long` runs it"]
    server_reset: server_data::Reset::new,
    #[ignore = "slow; `make test-long` runs it"]
    server_restore: server_data::Restore::new,
    #[ignore = "slow; `make test-long` runs it"]
    uninstall: uninstall::Uninstall::new,

    // Key vaults.
    vault_deletion: vaults::deletion,
    vault_purge: vaults::purge,

    // Regions.
    #[ignore = "slow; `make test-long` runs it"]
    cluster_restore: region::cluster_restore,
    #[ignore = "slow; `make test-long` runs it"]
    cluster_fork: region::cluster_fork,
    #[ignore = "slow; `make test-long` runs it"]
    cluster_rotation: region::cluster_rotation,
    #[ignore = "slow; `make test-long` runs it"]
    cluster_members: region::cluster_members,
    #[ignore = "slow; `make test-long` runs it"]
    cluster_stop: region::cluster_stop,
    #[ignore = "slow; `make test-long` runs it"]
    cluster_delete: region::cluster_delete,
    #[ignore = "slow; `make test-long` runs it"]
    group_delete: region::group_delete,
    #[ignore = "slow; `make test-long` runs it"]
    pool_delete: region::pool_delete,
    #[ignore = "slow; `make test-long` runs it"]
    pool_upgrade: region::pool_upgrade,
}

/// Operations that need real kubelets. The suite `adoption` kills them at their steps.
const IN_SUITES: &[&str] = &["adopt", "adopt_revert"];

#[test]
fn each_failpoint_belongs_to_a_row() {
    let steps = driver::all_steps();
    let in_sources = steps.iter().filter_map(|step| step.split_once('/')).map(|(name, _)| name.replace('-', "_"));
    let in_table = OPERATIONS.iter().chain(IN_SUITES).map(|name| name.to_string());
    assert_eq!(in_sources.collect::<BTreeSet<_>>(), in_table.collect());
}
