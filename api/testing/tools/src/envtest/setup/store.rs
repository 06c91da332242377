//! The directory of `setup-envtest`. Its layout is upstream's, so each program uses what the other has installed.
//!
//! An entry is filled under another name and then renamed, so an interrupted command leaves no partial one.

use std::cmp::Reverse;
use std::fs::{self, Permissions};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kelson_programs::envtest::version::{VERSION_FILE, Version};

use crate::envtest::links::link_assets;
use crate::old_version;

/// Operating system and architecture in Go's words. `*` stands for any.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Platform {
    pub os: String,
    pub architecture: String,
}

impl Platform {
    pub fn includes(&self, other: &Platform) -> bool {
        (self.os == "*" || self.os == other.os) && (self.architecture == "*" || self.architecture == other.architecture)
    }

    pub fn is_concrete(&self) -> bool {
        let is_letter = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        [&self.os, &self.architecture].iter().all(|word| !word.is_empty() && word.chars().all(is_letter))
    }
}

impl std::fmt::Display for Platform {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)
    }
}

/// The programs of one version for one platform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreEntry {
    pub version: Version,
    pub platform: Platform,
}

impl StoreEntry {
    /// Reads the name of a directory, such as `1.36.3-linux-amd64`.
    pub fn of_directory(path: &Path) -> Option<StoreEntry> {
        let (version, platform) = path.file_name()?.to_str()?.split_once('-')?;
        let (os, architecture) = platform.split_once('-')?;
        let platform = Platform { os: os.into(), architecture: architecture.into() };
        platform.is_concrete().then_some(StoreEntry { version: Version::parse(version)?, platform })
    }
}

/// The directory, locked against other commands.
pub struct AssetStore {
    folder: PathBuf,
    _lock: fs::File,
}

impl AssetStore {
    pub fn open(root: &Path) -> Result<AssetStore> {
        let folder = cleaned(&root.join("k8s"));
        let opened = fs::create_dir_all(&folder).and_then(|()| fs::File::open(&folder));
        let locked = opened.and_then(|file| file.lock().map(|()| file));
        let lock = locked.with_context(|| format!("cannot use {} (change it with --bin-dir)", folder.display()))?;
        Ok(AssetStore { folder, _lock: lock })
    }

    pub fn path(&self, entry: &StoreEntry) -> PathBuf {
        self.folder.join(format!("{}-{}-{}", entry.version, entry.platform.os, entry.platform.architecture))
    }

    /// All entries, the newest first.
    pub fn entries(&self) -> Result<Vec<StoreEntry>> {
        let mut entries = Vec::new();
        for found in fs::read_dir(&self.folder)? {
            let found = found?;
            if found.file_type()?.is_dir() {
                entries.extend(StoreEntry::of_directory(&found.path()));
            }
        }
        entries.sort_unstable_by_key(|entry| (Reverse(entry.version), entry.platform.clone()));
        Ok(entries)
    }

    /// Makes an entry of links to this program. An old version keeps its name, because suites hard-code that path.
    pub fn install(&self, entry: &StoreEntry) -> Result<()> {
        self.replace(entry, |folder| {
            let served = old_version::substitute(entry.version).unwrap_or(entry.version);
            fs::write(folder.join(VERSION_FILE), format!("{served}\n"))?;
            link_assets(folder, None)
        })
    }

    /// Makes an entry of the regular files of a `.tar.gz`, without their directories.
    pub fn unpack(&self, entry: &StoreEntry, archive: impl Read) -> Result<()> {
        self.replace(entry, |folder| {
            for file in tar::Archive::new(flate2::read::MultiGzDecoder::new(archive)).entries()? {
                let mut file = file?;
                let path = file.path()?.into_owned();
                let Some(name) = path.file_name().filter(|_| file.header().entry_type().is_file()) else { continue };
                let mut copy = fs::File::create(folder.join(name))?;
                std::io::copy(&mut file, &mut copy)?;
                copy.set_permissions(Permissions::from_mode(file.header().mode()? & 0o555))?;
            }
            ensure!(fs::read_dir(folder)?.next().is_some(), "the archive contains no files");
            Ok(())
        })
    }

    pub fn remove(&self, entry: &StoreEntry) -> Result<()> {
        let path = self.path(entry);
        // Earlier versions of setup-envtest made the directory read-only.
        match fs::set_permissions(&path, Permissions::from_mode(0o755)).and_then(|()| fs::remove_dir_all(&path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.with_context(|| format!("cannot remove {}", path.display())),
        }
    }

    fn replace(&self, entry: &StoreEntry, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let unfinished = tempfile::tempdir_in(&self.folder)?;
        fill(unfinished.path())?;
        fs::set_permissions(unfinished.path(), Permissions::from_mode(0o755))?;
        self.remove(entry)?;
        Ok(fs::rename(unfinished.path(), self.path(entry))?)
    }
}

/// A path without `.` and inner `..`, as Go's `filepath.Clean` returns it.
fn cleaned(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for part in path.components().filter(|part| *part != Component::CurDir) {
        if part == Component::ParentDir && cleaned.file_name().is_some() {
            cleaned.pop();
        } else {
            cleaned.push(part);
        }
    }
    cleaned
}
