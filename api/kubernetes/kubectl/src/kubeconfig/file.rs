//! Reads and replaces a kubeconfig as kubectl does: it is YAML 1.1, `<file>.lock` guards it, and unknown fields are
//! kept. A new file replaces the old one atomically.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use kelson_common::yaml;
use kelson_objects::Object;
use kelson_objects::kubeconfig::Config;
use serde_json::json;

/// How long another program may hold the lock. Each holder syncs the file, and many test clusters may share it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
/// Symbolic links that lead to the file at most, as in Linux.
const MAX_LINKS: usize = 40;

/// Reads a kubeconfig; an absent or empty file is an empty one. The result is a map, and so are its entries.
pub fn read(file: &Path) -> Result<Config> {
    let content = match if is_special(file) { Ok(Vec::new()) } else { std::fs::read(file) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read.with_context(|| format!("cannot read {} (change it with --kubeconfig)", file.display()))?,
    };
    let named = || format!("{} is not a kubeconfig: mend it, or name another file with --kubeconfig", file.display());
    parse(&content).with_context(named)
}

/// Like [`read`], for the content of a file.
pub fn parse(content: &[u8]) -> Result<Config> {
    let converted = yaml::to_json(content)?;
    let mut config = if converted.value.is_null() { json!({}) } else { converted.value };
    let fields = config.as_object_mut().context("it is not a map")?;
    for (field, wanted) in [("apiVersion", "v1"), ("kind", "Config")] {
        ensure!(*fields.entry(field).or_insert_with(|| wanted.into()) == wanted, "{field} is not {wanted:?}");
    }

    let config = Config::from(config);
    for (name, list) in [("clusters", config.clusters()), ("contexts", config.contexts()), ("users", config.users())] {
        let is_list = !list.is_present() || list.json().is_array();
        ensure!(is_list && list.iter().all(|entry| entry.name().is_some()), "{name} is not a list of named entries");
    }
    // kubectl takes the last value. Writing the file would lose the others, such as the clusters of two joined files.
    ensure!(converted.duplicates.is_empty(), "{}", converted.duplicates.join(", "));
    Ok(config)
}

/// Replaces the file that `file` leads to, readable by its owner alone. The owner stays the same.
pub fn write(file: &Path, config: &Config) -> Result<()> {
    let text = yaml::from_json(config.json()).map_err(|error| anyhow!("{error}"))?;
    let replace = || {
        let target = target(file)?;
        // A device or a pipe, such as /dev/null, must not be replaced by a file.
        if is_special(&target) {
            return std::fs::write(&target, &text);
        }
        let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        std::fs::create_dir_all(folder)?;
        let mut unfinished = tempfile::Builder::new().prefix(".kubeconfig-").tempfile_in(folder)?;
        unfinished.write_all(&text)?;
        if let Ok(before) = std::fs::metadata(&target) {
            let now = unfinished.as_file().metadata()?;
            if (before.uid(), before.gid()) != (now.uid(), now.gid()) {
                std::os::unix::fs::fchown(unfinished.as_file(), Some(before.uid()), Some(before.gid()))?;
            }
        }
        unfinished.as_file().sync_all()?;
        unfinished.persist(&target).map_err(|failed| failed.error)?;
        Ok::<_, std::io::Error>(())
    };
    replace().with_context(|| format!("cannot write {} (change it with --kubeconfig)", file.display()))
}

/// Whether a path leads to a device, a pipe or a socket.
fn is_special(file: &Path) -> bool {
    std::fs::metadata(file).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Where the symbolic links end.
fn target(file: &Path) -> std::io::Result<PathBuf> {
    let mut target = file.to_path_buf();
    for _ in 0..MAX_LINKS {
        match std::fs::read_link(&target) {
            Ok(next) => target = target.parent().unwrap_or(Path::new("")).join(next),
            // It is no link, or does not exist yet.
            Err(_) => return Ok(target),
        }
    }
    Err(std::io::Error::other("too many levels of symbolic links"))
}

/// The lock that kubectl, kind and others respect: a file that only one of them can create.
pub struct Lock(PathBuf);

impl Lock {
    pub fn take(file: &Path) -> Result<Lock> {
        let mut path = file.to_path_buf();
        path.as_mut_os_string().push(".lock");
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder)
                .with_context(|| format!("cannot use {} (change it with --kubeconfig)", file.display()))?;
        }
        let begun = Instant::now();
        loop {
            match OpenOptions::new().write(true).create_new(true).open(&path) {
                Ok(_) => return Ok(Lock(path)),
                Err(error) if error.kind() == ErrorKind::AlreadyExists && begun.elapsed() < LOCK_TIMEOUT => {
                    std::thread::sleep(Duration::from_millis(20));
                }
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    bail!("another program changes {}; if none does, remove {}", file.display(), path.display());
                }
                Err(error) => {
                    let what = format!("cannot write {} (change it with --kubeconfig)", path.display());
                    return Err(anyhow!(error).context(what));
                }
            }
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Nothing is left to be done about it here; the next program names the file.
        let _ = std::fs::remove_file(&self.0);
    }
}
