//! `kelson uninstall` with real mounts and without containers. `tests/suites/lifecycle.py` has real nodes.

use std::process::Command;

use crate::cluster::KELSON;

const NAMESPACES: [&str; 5] = ["--mount", "--net", "--pid", "--fork", "--mount-proc"];
/// Hides all folders of this machine that the command changes when it has `--data-dir`.
const PRIVATE_FOLDERS: &str = r#"
    for folder in /run /var/lib /var/log /sys/fs/cgroup /opt/containerd /usr/libexec/kubernetes; do
        if [ -d $folder ]; then mount -n -t tmpfs kelson-test $folder; fi
    done
    mount --make-shared /var/lib
    cd /var/lib
    create() { for file; do mkdir -p "${file%/*}"; : >"$file"; done; }
"#;

/// Runs `setup` in an empty /var/lib, uninstalls the folder `data`, and compares the files and empty folders that stay.
fn assert_kept(setup: &str, flags: &str, expected: &[&str]) {
    if !Command::new("unshare").args(NAMESPACES).arg("true").output().is_ok_and(|done| done.status.success()) {
        kelson_skip::skip("an uninstallation", "the permission for `unshare --mount`");
        return;
    }

    let uninstall = format!(r#""$0" uninstall --yes --data-dir data {flags} >&2"#);
    let list = r"find . \( -empty -o ! -type d \) -printf '%P\n' | LC_ALL=C sort";
    let script = [PRIVATE_FOLDERS, setup, &uninstall, list].join("\n");
    let output = Command::new("unshare").args(NAMESPACES).args(["sh", "-ec", &script, KELSON]).output();
    let output = output.expect("unshare starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(Vec::from_iter(String::from_utf8_lossy(&output.stdout).split_whitespace()), expected);
}

const NODE: &str = "
    create data/config/containerd.toml data/volumes/pvc-1/rows kubelet/pods/a/etc-hosts
    printf /var/lib/data >kubelet/kelson-node
    ln -s /var/lib/kubelet data/kubelet
";

#[test]
fn a_mounted_volume_keeps_its_data_and_the_mounts_in_it() {
    let mounts = "
        mkdir -p user/disk kubelet/pods/a/volume kubelet/pods/a/secret
        mount -t tmpfs disk user/disk
        mount -t tmpfs secret kubelet/pods/a/secret
        create user/rows user/disk/rows
        mount --rbind user kubelet/pods/a/volume
    ";
    assert_kept(&[NODE, mounts].concat(), "", &["user/disk/rows", "user/rows"]);
}

#[test]
fn the_pods_of_a_later_kubelet_and_kept_volumes_stay() {
    let kept = ["data/volumes/pvc-1/rows", "kubelet/config.yaml", "kubelet/pods/a/etc-hosts"];
    assert_kept(&[NODE, "create kubelet/config.yaml"].concat(), "--keep-volumes", &kept);
}

#[test]
fn backups_on_another_disk_stay_with_their_token() {
    let backup = "data/backups/one_c27483cd_20260101T000000Z.backup";
    let files = format!("create data/member.json data/keys.json data/server-token data/pki/own.key {backup}");
    assert_kept(&files, "", &["data/pki/own.key"]);
    let on_disk = format!("mkdir -p data/backups; mount -t tmpfs disk data/backups; {files}");
    assert_kept(&on_disk, "", &[backup, "data/pki/own.key", "data/server-token"]);
}

#[test]
fn the_key_of_an_imported_ca_is_deleted_although_no_server_has_started() {
    assert_kept("create data/imported-ca.pem", "", &[]);
}
