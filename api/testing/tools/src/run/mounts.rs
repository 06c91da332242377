//! Shows the volumes at their paths, without root and without a change to the machine.
//!
//! The program gets a root folder in memory, in which the machine's folders are mounted. Only the folders on the way to
//! a volume are rebuilt, entry by entry, so that they can have further mount points.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use tokio::process::Command;

use super::namespaces::{self, checked};

const NO_NAMESPACE: &str = "cannot mount in a user namespace; allow that (on Ubuntu: `sudo sysctl \
                            kernel.apparmor_restrict_unprivileged_userns=0`), or use --no-mounts";

pub(super) struct Mount {
    pub source: PathBuf,
    /// The absolute path in the pod.
    pub target: PathBuf,
    pub is_read_only: bool,
}

/// The temporary folder with the pod's files.
pub(super) struct PodFolder {
    path: PathBuf,
    /// Whether it is a tmpfs that only this process and its children see. Its Secrets then end with them.
    is_private: bool,
}

impl PodFolder {
    pub fn plain(parent: &Path) -> Result<PodFolder> {
        let created = tempfile::Builder::new()
            .prefix("kelson-run-")
            .permissions(PermissionsExt::from_mode(0o700))
            .tempdir_in(parent);
        let path = created.context("cannot create a temporary folder; set TMPDIR")?.keep();
        Ok(PodFolder { path: path.canonicalize()?, is_private: false })
    }

    /// Moves this process into a mount namespace. It must have one thread.
    pub fn private(parent: &Path) -> Result<PodFolder> {
        let mut folder = PodFolder::plain(parent)?;
        folder.is_private = true;
        enter_namespaces().and_then(|()| mount_memory(&folder.path)).context(NO_NAMESPACE)?;
        Ok(folder)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn in_root(&self, path: &Path) -> PathBuf {
        self.path.join("root").iter().chain(path.iter().skip(1)).collect()
    }

    /// Where the program finds an absolute path of the pod.
    pub fn visible(&self, path: &str) -> PathBuf {
        if self.is_private { path.into() } else { self.in_root(Path::new(path)) }
    }

    /// Builds the root folder, and makes a command use it.
    pub fn mount_for(&self, command: &mut Command, mut mounts: Vec<Mount>) -> Result<()> {
        command.env("KELSON_POD_ROOT", self.visible("/"));
        if !self.is_private {
            return self.link(mounts);
        }

        for mount in &mut mounts {
            mount.target = resolved(&mount.target);
        }
        // A volume at /tmp or /home must hide neither the working directory nor the program.
        let directory = std::env::current_dir().context("the working directory")?;
        let program = Path::new(command.as_std().get_program()).canonicalize().ok();
        for path in program.into_iter().chain([directory.clone()]).rev() {
            let is_hidden = mounts.iter().any(|mount| path.starts_with(&mount.target));
            if is_hidden && !mounts.iter().any(|mount| mount.target.starts_with(&path)) {
                mounts.push(Mount { source: path.clone(), target: path, is_read_only: false });
            }
        }
        self.build_root(mounts)?;

        let root = c_path(&self.in_root(Path::new("/")))?;
        let directory = c_path(&directory)?;
        let enter = move || {
            rustix::process::chroot(root.as_c_str())?;
            Ok(rustix::process::chdir(directory.as_c_str())?)
        };
        // SAFETY: the closure makes two system calls, and neither allocates nor locks.
        unsafe { command.pre_exec(enter) };
        Ok(())
    }

    fn build_root(&self, mut mounts: Vec<Mount>) -> Result<()> {
        let root = self.in_root(Path::new("/"));
        fs::create_dir(&root)?;
        mount_memory(&root)?;
        // The root lies in one of the machine's folders, and must not be mounted into itself with that.
        mount(&root, &root, libc::MS_UNBINDABLE)?;
        self.mirror(Path::new("/"), &mounts)?;

        // Outer volumes come first, and stay writable until the inner ones have their mount points.
        kelson_common::sort::by_key(&mut mounts, |mount| mount.target.clone());
        for Mount { source, target, .. } in &mounts {
            bind(source, &self.in_root(target)).with_context(|| format!("cannot mount {}", target.display()))?;
        }
        for Mount { source, target, .. } in mounts.iter().filter(|mount| mount.is_read_only) {
            mount(source, &self.in_root(target), libc::MS_BIND | libc::MS_REMOUNT | libc::MS_RDONLY)
                .with_context(|| format!("cannot make {} read-only", target.display()))?;
        }
        Ok(())
    }

    /// Repeats the entries of one of the machine's folders in the root, except where volumes will be.
    fn mirror(&self, folder: &Path, mounts: &[Mount]) -> Result<()> {
        fs::create_dir_all(self.in_root(folder))?;
        for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if mounts.iter().any(|mount| mount.target == path) {
                continue;
            }
            if mounts.iter().any(|mount| mount.target.starts_with(&path)) {
                self.mirror(&path, mounts)?;
                continue;
            }

            let copy = self.in_root(&path);
            let repeated = fs::read_link(&path).map_or_else(|_| bind(&path, &copy), |link| symlink(link, &copy));
            match repeated {
                // The entry was removed meanwhile, or is out of the user's reach.
                Err(error) if error.kind() == io::ErrorKind::NotFound || !path.exists() => {}
                other => other.with_context(|| format!("cannot mount {}; use --no-mounts", path.display()))?,
            }
        }
        Ok(())
    }

    /// Builds a root of links, which needs no namespace.
    fn link(&self, mut mounts: Vec<Mount>) -> Result<()> {
        kelson_common::sort::by_key(&mut mounts, |mount| mount.target.clone());
        for Mount { source, target, .. } in mounts {
            let link = self.in_root(&target);
            let linked = fs::create_dir_all(link.parent().unwrap_or(&self.path)).and_then(|()| symlink(source, &link));
            linked.with_context(|| format!("cannot create {}", link.display()))?;
        }
        Ok(())
    }
}

impl Drop for PodFolder {
    fn drop(&mut self) {
        if !self.is_private {
            let _ = fs::remove_dir_all(&self.path);
        } else if let Ok(path) = c_path(&self.path) {
            // SAFETY: the string ends with a zero, and outlives the call.
            unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) };
            // Never recursive: if the call has failed, the machine's folders are still mounted below.
            let _ = fs::remove_dir(&self.path);
        }
    }
}

/// Resolves the links in the part of a path that exists, such as /var/run.
fn resolved(path: &Path) -> PathBuf {
    let resolve =
        |start: &Path| Some(start.canonicalize().ok()?.iter().chain(path.strip_prefix(start).ok()?).collect());
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.into())
}

pub(crate) fn enter_namespaces() -> io::Result<()> {
    namespaces::enter(libc::CLONE_NEWNS)?;
    mount(Path::new("/"), Path::new("/"), libc::MS_REC | libc::MS_PRIVATE)
}

/// Shows a file or folder, with the mounts below it, at another path. Creates the mount point.
pub(crate) fn bind(source: &Path, target: &Path) -> io::Result<()> {
    if fs::metadata(source)?.is_dir() {
        fs::create_dir_all(target)?;
    } else if !target.exists() {
        fs::create_dir_all(target.parent().unwrap_or(target))?;
        fs::File::create_new(target)?;
    }
    mount(source, target, libc::MS_BIND | libc::MS_REC)
}

fn mount_memory(target: &Path) -> io::Result<()> {
    mount(Path::new("tmpfs"), target, 0)
}

/// Without flags this creates a tmpfs. With those for binds and propagation, Linux ignores type and options.
fn mount(source: &Path, target: &Path, flags: libc::c_ulong) -> io::Result<()> {
    let source = c_path(source)?;
    let target = c_path(target)?;
    let options = c"mode=755".as_ptr().cast();
    // SAFETY: all four strings end with a zero, and outlive the call.
    checked(unsafe { libc::mount(source.as_ptr(), target.as_ptr(), c"tmpfs".as_ptr(), flags, options) })
}

fn c_path(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}
