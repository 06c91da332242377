//! Downloads of the programs of nodes, from a local mirror. `make first-node` starts nodes with them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::mirror::{self, Server, script, write_program};
use super::{kind, outcome, user};
use crate::commands::{User, succeeds};

const VERSION: &str = "--kubernetes-version v1.33.7";

fn download(user: &User, source: &str) -> Command {
    let mut command = user.kelson(&format!("node download {VERSION}"));
    command.env("KELSON_PROGRAM_MIRROR", source);
    command
}

/// The names in the cache, without the locks.
fn cached(user: &User) -> Vec<String> {
    let entries = std::fs::read_dir(user.path("home/.cache/kelson/programs")).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().display().to_string()).filter(|name| !name.ends_with(".lock")).collect()
}

fn kubelet_of(printed: &str) -> PathBuf {
    Path::new(printed.lines().next().expect("a folder")).join("kubelet")
}

#[test]
fn two_commands_download_each_file_once_through_a_proxy_and_a_broken_transfer() {
    let user = user();
    let files = mirror::fill(&user, VERSION);
    let server = Server::start(user.path("mirror"));

    let start = || {
        let mut command = download(&user, "http://mirror.test/");
        command.env("HTTP_PROXY", &server.address).stdout(Stdio::piped()).spawn().expect("kelson starts")
    };
    let outputs = [start(), start()].map(|child| child.wait_with_output().expect("kelson ends"));

    assert!(outputs.iter().all(|output| output.status.success() && output.stdout == outputs[0].stdout), "{outputs:?}");
    assert_eq!(server.requests.lock().len(), files.len() + 1);
    let kubelet = kubelet_of(&String::from_utf8_lossy(&outputs[0].stdout));
    assert_eq!(succeeds(&mut Command::new(kubelet)), "Kubernetes v1.33.7\n");

    succeeds(download(&user, "absent").args(["--to", "copies"]));
    let expected = "bridge containerd containerd-shim-runc-v2 coredns crictl ctr host-local kube-proxy kubelet loopback \
                    portmap ptp runc ";
    assert_eq!(succeeds(user.command("ls").arg("copies")).replace('\n', " "), expected);
}

#[test]
fn a_damaged_or_missing_file_leaves_nothing_in_the_cache() {
    let user = user();
    let server = Server::start(user.path("mirror"));
    let url = format!("http://me:secret@{}", server.address);

    // The second pair of files is that of kube-proxy, so a kubelet has been downloaded before.
    for (index, content, expected) in [
        (2, Some("damaged"), "kube-proxy is damaged"),
        (3, Some("<html>Sign in</html>"), "has no SHA-256 for kube-proxy"),
        (3, None, "404"),
    ] {
        let file = &mirror::fill(&user, VERSION)[index];
        content.map_or_else(|| std::fs::remove_file(file), |content| std::fs::write(file, content)).expect("a change");

        let (status, printed, error) = outcome(&mut download(&user, &url));
        assert!(status == 1 && printed.is_empty() && error.contains(expected) && !error.contains("secret"), "{error}");
        assert_eq!(cached(&user), Vec::<String>::new());
    }
}

#[test]
fn a_changed_program_and_the_remains_of_a_killed_download_are_replaced() {
    let user = user();
    mirror::fill(&user, VERSION);
    let kubelet = kubelet_of(&succeeds(&mut download(&user, "mirror")));
    let folder = kubelet.parent().expect("a folder");
    let remains = folder.with_file_name(format!(".{}.unfinished", folder.file_name().expect("a name").display()));
    std::fs::create_dir(&remains).and_then(|()| std::fs::write(remains.join("half"), "")).expect("a file");
    write_program(&kubelet, &script("Kubernetes v6.66.6"));

    assert_eq!(outcome(&mut download(&user, "absent")).0, 1);
    succeeds(&mut download(&user, "mirror"));

    assert_eq!(succeeds(&mut Command::new(&kubelet)), "Kubernetes v1.33.7\n");
    assert!(!remains.exists() && !folder.join("half").exists());
}

#[test]
fn a_named_kubelet_is_used_and_an_installed_one_only_in_the_right_version() {
    let user = user();
    mirror::fill(&user, VERSION);
    let installed = user.path("installed/bin");
    for program in
        "kubelet kube-proxy containerd containerd-shim-runc-v2 ctr runc bridge host-local portmap iptables ip"
            .split(' ')
    {
        write_program(&installed.join(program), &script("Kubernetes v1.36.2"));
    }
    let build = |version: &str| {
        let mut command = kind(&user, &format!("build node-image {version}"));
        command.env("KELSON_KIND_NODES", "real").env("KELSON_PROGRAM_MIRROR", "mirror");
        command
    };

    succeeds(&mut build("v1.36.2"));
    let (status, _, warning) = outcome(build("v1.33.7").env("KELSON_PROGRAM_DIR", &installed));
    assert!(status == 0 && warning.contains("the kubelet is 1.36.2"), "{warning}");
    let (status, _, error) = outcome(&mut build("v1.36.1"));
    assert!(status == 1 && error.contains(&format!("KELSON_PROGRAM_DIR={}", installed.display())), "{error}");
    assert_eq!(cached(&user), ["node-images"]);

    succeeds(&mut build("v1.33.7"));
    let new: Vec<String> = cached(&user).into_iter().filter(|name| name != "node-images").collect();
    assert!(new.len() == 1 && new[0].starts_with("kubernetes-1.33.7-"), "{new:?}");
}

#[test]
fn a_built_image_gives_its_version_to_a_cluster() {
    let user = user();
    succeeds(&mut kind(&user, "build node-image v1.34.0 --image jobset/kind-node:next"));
    succeeds(&mut kind(&user, "create cluster --image jobset/kind-node:next --wait 1m"));

    let cluster: Value = user.json("cluster show kind -g kind");
    assert_eq!(cluster["properties"]["currentKubernetesVersion"], "1.34.0");
    succeeds(&mut kind(&user, "delete cluster"));
}
