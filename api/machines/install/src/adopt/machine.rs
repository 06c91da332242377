//! The command's side of a machine: it copies the running program there, and has that carry out the operations.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kelson_common::shell_words::quote;
use kelson_process::progress::during;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::protocol::{Member, Operation, Program, Request};
use super::static_pod::PROGRAMS;
use crate::remote::machine::{ClusterLock, RemoteMachine};
use crate::remote::ssh::Ssh;

const FUNCTIONS: &str = include_str!("machine.sh");
/// Before version 2.34, glibc loads these libraries to resolve names.
const RESOLVERS: [&str; 3] = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"];

struct BundleFile {
    name: String,
    source: PathBuf,
    digest: String,
}

/// The running program with all its libraries. It runs on any distribution, and in an image without a C library.
pub struct Bundle {
    pub program: Program,
    files: Vec<BundleFile>,
}

impl Bundle {
    pub fn of_this_program() -> Result<Bundle> {
        let program = std::env::current_exe()?;
        // With this variable the dynamic loader prints the libraries, as for `ldd`.
        let listed = std::process::Command::new(&program).env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
        let mut sources = vec![("kelson".to_owned(), program)];
        let mut loader = None;
        for line in String::from_utf8_lossy(&listed.stdout).lines() {
            let Some((entry, _address)) = line.trim().rsplit_once(" (") else { continue };
            let (name, path) = entry.split_once(" => ").unwrap_or((entry, entry));
            if name.starts_with('/') {
                loader = Some(name.to_owned());
            } else if name != path {
                sources.push((name.into(), path.into()));
            }
            if name.starts_with("libc.so") {
                let resolvers = RESOLVERS.map(|name| (name.to_owned(), Path::new(path).with_file_name(name)));
                sources.extend(resolvers.into_iter().filter(|(_, path)| path.exists()));
            }
        }
        let loader = loader.context("cannot list the libraries of this program: use one from Kelson's packages")?;
        sources.push(("loader".into(), loader.clone().into()));

        let mut whole = Sha256::new();
        let mut files = Vec::new();
        for (name, source) in sources {
            let digest = digest_of(&source).with_context(|| source.display().to_string())?;
            whole.update(&digest);
            files.push(BundleFile { name, source, digest });
        }
        let folder = format!("{PROGRAMS}/adopt-{}", hexadecimal(&whole.finalize()[..8]));
        Ok(Bundle { program: Program { folder, loader }, files })
    }
}

fn digest_of(path: &Path) -> Result<String> {
    let mut file = File::open(path)?;
    let mut digest = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hexadecimal(&digest.finalize())),
            length => digest.update(&buffer[..length]),
        }
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A machine of the control plane.
pub struct Machine {
    remote: RemoteMachine,
    program: Program,
    ready_timeout: Duration,
}

impl Machine {
    pub fn new(name: &str, ssh: Ssh, bundle: &Bundle, ready_timeout: Duration) -> Machine {
        let remote = RemoteMachine { name: name.into(), is_server: true, ssh, restart_command: None };
        Machine { remote, program: bundle.program.clone(), ready_timeout }
    }

    pub fn name(&self) -> &str {
        &self.remote.name
    }

    pub async fn lock(&self) -> Result<ClusterLock> {
        self.remote.lock().await
    }

    pub async fn install(&self, bundle: &Bundle) -> Result<()> {
        let ssh = &self.remote.ssh;
        let folder = self.program.folder.as_str();
        let found = ssh.run(&script(&["has_program", folder, std::env::consts::ARCH]), None).await?;
        if found.trim() == "yes" {
            return Ok(());
        }

        eprintln!("{}: copying Kelson to {folder}", self.name());
        for BundleFile { name, source, digest } in &bundle.files {
            during(name, ssh.run(&script(&["receive_file", folder, name, digest]), Some(source))).await?;
        }
        ssh.run(&script(&["finish_program", folder]), None).await.map(drop)
    }

    /// Deletes the copies of Kelson that no pod uses.
    pub async fn prune(&self) -> Result<()> {
        self.remote.ssh.run(&script(&["prune_programs", PROGRAMS]), None).await.map(drop)
    }

    /// The operation runs to its end, also if this process is killed.
    pub async fn call<T: DeserializeOwned>(&self, operation: Operation, members: &[Member]) -> Result<T> {
        let program = self.program.clone();
        // Only this operation stops the API server, without which the kubelet's pods are evicted.
        let function = if matches!(operation, Operation::Switch(_)) { "operate_resumably" } else { "operate" };
        let request = Request { operation, program, members: members.to_vec(), ready_timeout: self.ready_timeout };
        let script = script(&[function, &self.program.folder, &serde_json::to_string(&request)?]);
        let output = during(self.name(), self.remote.ssh.run(&script, None)).await?;
        let response: Result<T, String> = serde_json::from_str(&output).context("the machine's response")?;
        response.map_err(anyhow::Error::msg)
    }

    /// etcd's tool verifies the checksum at the end of the file.
    pub async fn send_snapshot(&self, source: &Path, to: &Machine, target: &Path) -> Result<()> {
        ensure!(source.is_absolute() && target.is_absolute(), "the data directory of etcd must have an absolute path");
        let read = script(&["cat", &source.to_string_lossy()]);
        let write = script(&["receive_snapshot", &target.to_string_lossy()]);
        during(to.name(), self.remote.ssh.pipe(&read, &to.remote.ssh, &write)).await
    }
}

fn script(words: &[&str]) -> String {
    let quoted: Vec<String> = words.iter().map(|word| quote(word)).collect();
    format!("{FUNCTIONS}\n{}", quoted.join(" "))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    /// Logs its request, and is killed if the file `kill` exists.
    const AGENT: &str = "#!/bin/sh\necho \"$6\" >>log\nif rm kill; then kill -9 $$; fi\necho response";
    const SETTINGS: &str = "lock=./lock pending=state/step units=$PWD/state; has_systemd() { :; }; systemctl() { :; }";
    /// What systemd runs at boot.
    const BOOT: &str = r#"eval "$(sed -n s/^ExecStart=//p state/multi-user.target.wants/*)""#;

    #[test]
    fn a_killed_step_is_repeated_once_and_before_any_other() {
        let folder = tempfile::tempdir().unwrap();
        let run = |commands: &str| {
            let script = format!("{FUNCTIONS}\n{SETTINGS}\n{commands}");
            let output = Command::new("sh").args(["-c", &script]).current_dir(&folder).output().unwrap();
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        };
        let log = || fs::read_to_string(folder.path().join("log")).unwrap();
        run(&format!("mkdir state; echo {} >loader; chmod +x loader", quote(AGENT))).unwrap();

        assert_eq!(run("touch kill; operate_resumably . '\"$a\"'"), None);
        run(BOOT).unwrap();
        assert_eq!(log(), "\"$a\"\n\"$a\"\n");

        assert_eq!(run("rm log; touch kill; operate_resumably . killed"), None);
        assert_eq!(run("operate . next").unwrap(), "response\n");
        assert_eq!(run("systemctl() { false; }; operate_resumably . unprotected"), None);
        assert_eq!(run("operate_resumably . last").unwrap(), "response\n");
        assert_eq!(log(), "killed\nkilled\nnext\nlast\n");
        assert_eq!(run("find state ! -type d").unwrap(), "");
    }
}
