//! The program under the name `docker`, without nodes. `make real-nodes` runs it on real ones.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use super::{User, succeeds};

#[test]
fn a_command_without_a_node_goes_unchanged_to_the_next_docker() {
    let user = User::new();
    user.install("docker", &user.path("installed/bin/kelson"));
    succeeds(&mut user.kelson("tools tools"));
    std::fs::create_dir(user.path("real")).expect("a folder");
    let script = "#!/bin/sh\nprintf '%s|' \"$@\"\nexit 7\n";
    kelson_common::file::replace(&user.path("real/docker"), script, 0o755).expect("a script");

    for program in ["tools/docker", "installed/bin/docker"] {
        let run = |folders: &[&str]| {
            let path = std::env::join_paths(folders.iter().map(|folder| user.path(folder))).expect("a PATH");
            let mut command = user.command(user.path(program));
            command.env("PATH", path).args(["exec", "-i", "a container"]).arg(OsStr::from_bytes(b"\xff"));
            command.output().expect("docker starts")
        };

        let passed = run(&["tools", "installed/bin", "real"]);
        assert_eq!(passed.stdout, b"exec|-i|a container|\xff|", "{program}");
        assert_eq!(passed.status.code(), Some(7));

        let alone = run(&["tools", "installed/bin"]);
        assert!(String::from_utf8_lossy(&alone.stderr).contains("the PATH has no docker"), "{alone:?}");
        assert_eq!(alone.status.code(), Some(1));
    }
}
