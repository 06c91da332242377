//! Files of a simulated container, in memory.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use kelson_wire::clock;

/// Maximum size of all files of a container in bytes.
const MAX_SIZE: usize = 64 << 20;
/// Maximum number of files and directories of a container.
const MAX_ENTRIES: usize = 10_000;
/// Bytes that each entry counts in addition to its content.
const ENTRY_SIZE: usize = 256;

/// Directories that every container has.
const DIRECTORIES: &[&str] = &[
    "/", "/bin", "/dev", "/etc", "/home", "/lib", "/mnt", "/opt", "/proc", "/root", "/run", "/sys", "/tmp", "/usr",
    "/usr/bin", "/var", "/var/log", "/var/run", "/var/tmp",
];

/// Why a file cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FileError {
    #[error("No such file or directory")]
    Missing,
    #[error("Is a directory")]
    IsDirectory,
    #[error("Not a directory")]
    NotDirectory,
    #[error("Directory not empty")]
    NotEmpty,
    #[error("File exists")]
    Exists,
    #[error("No space left on device")]
    Full,
    #[error("Invalid argument")]
    Invalid,
}

/// Bytes that all containers of a process may use together.
pub(crate) struct Quota {
    used: AtomicUsize,
    limit: usize,
}

impl Quota {
    pub fn new(limit: usize) -> Quota {
        Quota { used: AtomicUsize::new(0), limit }
    }
}

/// A file, or a directory without content.
#[derive(Clone, Debug)]
pub(in crate::shell) struct Entry {
    pub is_directory: bool,
    pub content: Vec<u8>,
    pub mode: u32,
    /// Seconds since 1970.
    pub modified: u64,
}

/// The files of one container by absolute path.
pub(crate) struct FileSystem {
    entries: BTreeMap<String, Entry>,
    size: usize,
    quota: Arc<Quota>,
}

impl Drop for FileSystem {
    fn drop(&mut self) {
        self.quota.used.fetch_sub(self.size, Ordering::Relaxed);
    }
}

/// The absolute path of `name`, seen from `directory`, without `.`, `..` and repeated slashes.
pub(in crate::shell) fn absolute(directory: &str, name: &str) -> String {
    let start = if name.starts_with('/') { "" } else { directory };
    let mut kept: Vec<&str> = Vec::new();
    for segment in start.split('/').chain(name.split('/')) {
        match segment {
            "" | "." => {}
            ".." => {
                kept.pop();
            }
            segment => kept.push(segment),
        }
    }
    format!("/{}", kept.join("/"))
}

fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(at) => &path[..at],
    }
}

fn now() -> u64 {
    clock::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs())
}

impl FileSystem {
    /// The files of a new container.
    pub fn new(hostname: &str, quota: Arc<Quota>) -> FileSystem {
        let mut files = FileSystem { entries: BTreeMap::new(), size: 0, quota };
        let directory = || Entry { is_directory: true, content: Vec::new(), mode: 0o755, modified: now() };
        files.entries.extend(DIRECTORIES.iter().map(|path| ((*path).to_string(), directory())));
        for (path, content) in [
            ("/etc/hostname", format!("{hostname}\n")),
            ("/etc/hosts", format!("127.0.0.1\tlocalhost\n::1\tlocalhost\n127.0.1.1\t{hostname}\n")),
            ("/etc/os-release", "NAME=\"Simulated container\"\nID=simulated\n".to_string()),
            ("/etc/passwd", "root:x:0:0:root:/root:/bin/sh\n".to_string()),
        ] {
            // Fails only if the quota is used up: then these files are missing.
            let _ = files.write(path, content.into_bytes());
        }
        files
    }

    /// The entry of a path.
    pub(in crate::shell) fn get(&self, path: &str) -> Option<&Entry> {
        self.entries.get(path)
    }

    pub fn is_directory(&self, path: &str) -> bool {
        self.get(path).is_some_and(|entry| entry.is_directory)
    }

    pub fn read(&self, path: &str) -> Result<&[u8], FileError> {
        match self.get(path) {
            Some(entry) if entry.is_directory => Err(FileError::IsDirectory),
            Some(entry) => Ok(&entry.content),
            None => Err(FileError::Missing),
        }
    }

    /// Accounts for a change of size.
    fn charge(&mut self, added: usize, removed: usize) -> Result<(), FileError> {
        let size = self.size + added - removed.min(self.size + added);
        let used = self.quota.used.load(Ordering::Relaxed);
        if added > removed && (size > MAX_SIZE || used + (added - removed) > self.quota.limit) {
            return Err(FileError::Full);
        }
        self.quota.used.fetch_add(size, Ordering::Relaxed);
        self.quota.used.fetch_sub(self.size, Ordering::Relaxed);
        self.size = size;
        Ok(())
    }

    /// Checks that a file can be created or changed, and returns its present size.
    fn check_file(&self, path: &str) -> Result<usize, FileError> {
        match self.get(path) {
            Some(entry) if entry.is_directory => Err(FileError::IsDirectory),
            Some(entry) => Ok(entry.content.len() + ENTRY_SIZE),
            None if !self.is_directory(parent(path)) => {
                Err(if self.get(parent(path)).is_some() { FileError::NotDirectory } else { FileError::Missing })
            }
            None if self.entries.len() >= MAX_ENTRIES => Err(FileError::Full),
            None => Ok(0),
        }
    }

    /// Replaces the content of a file, or creates it.
    pub fn write(&mut self, path: &str, content: Vec<u8>) -> Result<(), FileError> {
        let before = self.check_file(path)?;
        self.charge(content.len() + ENTRY_SIZE, before)?;
        let mode = self.get(path).map_or(0o644, |entry| entry.mode);
        self.entries.insert(path.into(), Entry { is_directory: false, content, mode, modified: now() });
        Ok(())
    }

    /// Appends to a file, or creates it.
    pub fn append(&mut self, path: &str, data: &[u8]) -> Result<(), FileError> {
        if self.check_file(path)? == 0 {
            return self.write(path, data.to_vec());
        }
        self.charge(data.len(), 0)?;
        if let Some(entry) = self.entries.get_mut(path) {
            entry.content.extend_from_slice(data);
            entry.modified = now();
        }
        Ok(())
    }

    /// Creates a directory, with `parents` also those above it.
    pub fn make_directory(&mut self, path: &str, parents: bool) -> Result<(), FileError> {
        match self.get(path) {
            Some(entry) if parents && entry.is_directory => return Ok(()),
            Some(_) => return Err(FileError::Exists),
            None => {}
        }
        if parents {
            self.make_directory(parent(path), true)?;
        }
        self.check_file(path)?;
        self.charge(ENTRY_SIZE, 0)?;
        self.entries
            .insert(path.into(), Entry { is_directory: true, content: Vec::new(), mode: 0o755, modified: now() });
        Ok(())
    }

    /// Paths below a directory.
    fn below(&self, path: &str) -> Vec<String> {
        let prefix = if path == "/" { "/".to_string() } else { format!("{path}/") };
        let from = (Bound::Excluded(prefix.as_str()), Bound::Unbounded);
        let range = self.entries.range::<str, _>(from).map(|(path, _)| path);
        range.take_while(|path| path.starts_with(&prefix)).cloned().collect()
    }

    /// Names in a directory in order.
    pub fn list(&self, path: &str) -> Result<Vec<String>, FileError> {
        if !self.get(path).ok_or(FileError::Missing)?.is_directory {
            return Err(FileError::NotDirectory);
        }
        let start = if path == "/" { 1 } else { path.len() + 1 };
        let names = self.below(path).into_iter().map(|path| path[start..].to_string());
        Ok(names.filter(|name| !name.contains('/')).collect())
    }

    /// A path and everything below it, in order.
    pub fn tree(&self, path: &str) -> Vec<String> {
        let own = self.get(path).map(|_| path.to_string());
        own.into_iter().chain(self.below(path)).collect()
    }

    /// Removes a file, or a directory with everything below it.
    pub fn remove(&mut self, path: &str, recursive: bool) -> Result<(), FileError> {
        let is_directory = self.get(path).ok_or(FileError::Missing)?.is_directory;
        if is_directory && !recursive {
            return Err(FileError::IsDirectory);
        }
        for path in self.tree(path) {
            if let Some(entry) = self.entries.remove(&path) {
                self.charge(0, entry.content.len() + ENTRY_SIZE)?;
            }
        }
        Ok(())
    }

    /// Removes an empty directory.
    pub fn remove_directory(&mut self, path: &str) -> Result<(), FileError> {
        if !self.list(path)?.is_empty() {
            return Err(FileError::NotEmpty);
        }
        self.remove(path, true)
    }

    /// Changes the permissions of a file or directory.
    pub fn set_mode(&mut self, path: &str, mode: u32) -> Result<(), FileError> {
        self.entries.get_mut(path).ok_or(FileError::Missing)?.mode = mode & 0o7777;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(limit: usize) -> FileSystem {
        FileSystem::new("web-0", Arc::new(Quota::new(limit)))
    }

    #[test]
    fn paths_are_absolute() {
        for (name, path) in [("a", "/x/a"), ("/a/../b", "/b"), ("../../..", "/"), ("./a//b/", "/x/a/b"), ("", "/x")] {
            assert_eq!(absolute("/x", name), path, "{name}");
        }
    }

    #[test]
    fn files_and_directories() {
        let mut files = files(1 << 20);
        assert_eq!(files.write("/a/b", vec![1]), Err(FileError::Missing));
        assert_eq!(files.write("/etc/hostname/b", vec![1]), Err(FileError::NotDirectory));
        files.make_directory("/a/b", true).unwrap();
        files.append("/a/b/c", b"1").unwrap();
        files.append("/a/b/c", b"2").unwrap();
        files.write("/a/b-c", Vec::new()).unwrap();
        assert_eq!(files.read("/a/b/c"), Ok(&b"12"[..]));
        assert_eq!(files.list("/a"), Ok(vec!["b".into(), "b-c".into()]));
        assert_eq!(files.remove_directory("/a"), Err(FileError::NotEmpty));
        assert_eq!(files.remove("/a", false), Err(FileError::IsDirectory));
        files.remove("/a", true).unwrap();
        assert_eq!(files.read("/a/b/c"), Err(FileError::Missing));
        assert!(files.list("/").unwrap().contains(&"etc".into()));
    }

    #[test]
    fn space_is_limited_and_given_back() {
        let quota = Arc::new(Quota::new(100_000));
        let mut files = FileSystem::new("web-0", quota.clone());
        assert_eq!(files.write("/tmp/a", vec![0; 200_000]), Err(FileError::Full));
        files.write("/tmp/a", vec![0; 60_000]).unwrap();
        let mut other = FileSystem::new("web-1", quota.clone());
        assert_eq!(other.write("/tmp/a", vec![0; 60_000]), Err(FileError::Full));
        files.remove("/tmp/a", false).unwrap();
        other.write("/tmp/a", vec![0; 60_000]).unwrap();
        drop((files, other));
        assert_eq!(quota.used.load(Ordering::Relaxed), 0);
    }
}
