//! The mount table of this process, and changes to it.

use std::ffi::{CString, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::ptr::null;

use anyhow::{Context, Result, bail};

const TABLE: &str = "/proc/self/mountinfo";

/// A line of the table.
#[derive(Debug, PartialEq)]
pub struct Mount {
    pub point: PathBuf,
    device: PathBuf,
    /// The folder of the file system that the mount shows.
    root: PathBuf,
    /// Mounts of one peer group get each other's submounts.
    pub peer_group: Option<Vec<u8>>,
}

/// All mounts at one moment. Its methods take paths without links.
pub struct MountTable(Vec<Mount>);

impl MountTable {
    pub fn read() -> Result<MountTable> {
        Ok(MountTable::parse(&std::fs::read(TABLE).context(TABLE)?))
    }

    pub fn parse(text: &[u8]) -> MountTable {
        let mount = |line: &[u8]| {
            let mut fields = line.split(|byte| *byte == b' ').skip(2);
            let device = unescape(fields.next()?);
            let root = unescape(fields.next()?);
            let point = unescape(fields.next()?);
            let peer_group = fields.take_while(|field| field != b"-").find_map(|field| field.strip_prefix(b"shared:"));
            Some(Mount { point, device, root, peer_group: peer_group.map(Vec::from) })
        };
        MountTable(text.split(|byte| *byte == b'\n').filter_map(mount).collect())
    }

    pub fn has(&self, point: &Path) -> bool {
        self.0.iter().any(|mount| mount.point == point)
    }

    /// The mount points below a folder, without the folder itself.
    pub fn below<'a>(&'a self, folder: &'a Path) -> impl Iterator<Item = &'a Path> {
        let points = self.0.iter().map(|mount| mount.point.as_path());
        points.filter(move |point| *point != folder && point.starts_with(folder))
    }

    /// The mount that has a path.
    pub fn containing(&self, path: &Path) -> Option<&Mount> {
        self.0.iter().filter(|mount| path.starts_with(&mount.point)).max_by_key(|mount| mount.point.as_os_str().len())
    }

    /// Whether a folder is mounted onto itself, as the kubelet does with a root that is not shared.
    pub fn is_self_bind(&self, folder: &Path) -> bool {
        let own = self.containing(folder).filter(|mount| mount.point == folder);
        let outer = folder.parent().and_then(|parent| self.containing(parent));
        own.zip(outer).is_some_and(|(own, outer)| {
            own.device == outer.device
                && folder.strip_prefix(&outer.point).is_ok_and(|rest| outer.root.join(rest) == own.root)
        })
    }
}

/// Blanks, tabs, line ends and backslashes are written as three octal digits.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    loop {
        field = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                path.push(((high & 7) << 6) | ((middle & 7) << 3) | (low & 7));
                rest
            }
            [byte, rest @ ..] => {
                path.push(*byte);
                rest
            }
            [] => return OsString::from_vec(path).into(),
        };
    }
}

fn mount(source: &Path, target: &Path, flags: libc::c_ulong) -> Result<()> {
    let from = CString::new(source.as_os_str().as_bytes())?;
    let to = CString::new(target.as_os_str().as_bytes())?;
    // SAFETY: both strings end with a zero and outlive the call. Type and data may be null with these flags.
    match unsafe { libc::mount(from.as_ptr(), to.as_ptr(), null(), flags | libc::MS_REC, null()) } {
        0 => Ok(()),
        _ => Err(std::io::Error::last_os_error()).with_context(|| format!("cannot mount {}", target.display())),
    }
}

/// Shows `source` with its submounts at `target`, too.
pub fn bind(source: &Path, target: &Path) -> Result<()> {
    mount(source, target, libc::MS_BIND)
}

/// Takes a mount and its submounts out of their peer groups.
pub fn make_private(point: &Path) -> Result<()> {
    mount(point, point, libc::MS_PRIVATE)
}

pub fn make_shared(point: &Path) -> Result<()> {
    mount(point, point, libc::MS_SHARED)
}

/// Detaches a mount with its submounts, also if they are in use. The path has no links.
pub fn unmount(point: &Path) -> Result<()> {
    // Without this, a bind mount of a user's folder would take the mounts in that folder along. Other mounts skip it:
    // mount(2) asks the server of an NFS volume, which may be gone, and umount(2) does not.
    if MountTable::read()?.below(point).next().is_some() {
        make_private(point)?;
    }
    let path = CString::new(point.as_os_str().as_bytes())?;
    // SAFETY: the string ends with a zero and outlives the call.
    match unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH | libc::UMOUNT_NOFOLLOW) } {
        0 => Ok(()),
        _ => Err(std::io::Error::last_os_error()).with_context(|| format!("cannot unmount {}", point.display())),
    }
}

/// Unmounts everything below a folder, if that exists.
///
/// # Errors
/// Something stays mounted.
pub fn unmount_below(folder: &Path) -> Result<()> {
    let Ok(folder) = folder.canonicalize() else { return Ok(()) };
    let mut before = usize::MAX;
    loop {
        let table = MountTable::read()?;
        let mut points: Vec<&Path> = table.below(&folder).collect();
        let Some(first) = points.first() else { return Ok(()) };
        if points.len() >= before {
            bail!("{} is still mounted: unmount it, and repeat the command", first.display());
        }
        before = points.len();

        // Only the outermost ones: a path into a volume hangs when its server is gone.
        points.sort();
        points.dedup_by(|inner, outer| inner.starts_with(outer));
        for point in points {
            // The next round finds what stays.
            let _ = unmount(point);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &[u8] = b"22 1 0:20 / / rw shared:1 - ext4 /dev/vda rw\n\
        30 22 0:20 /data/node /data/node rw - ext4 shared:9 rw\n\
        31 30 0:31 / /data/node/a\\040b rw - tmpfs tmpfs rw\n\
        33 22 0:20 /other /data/nodes rw - ext4 /dev/vda rw\n";

    #[test]
    fn mounts_are_found_by_whole_names() {
        let table = MountTable::parse(TEXT);
        assert_eq!(Vec::from_iter(table.below(Path::new("/data/node"))), [Path::new("/data/node/a b")]);
        assert_eq!(table.containing(Path::new("/data/no")).unwrap().peer_group, Some(b"1".into()));
        assert_eq!(table.containing(Path::new("/data/node/a")).unwrap().peer_group, None);
        assert!(table.is_self_bind(Path::new("/data/node")) && !table.is_self_bind(Path::new("/data/nodes")));
    }

    #[test]
    fn any_byte_in_one_line_leaves_the_others_readable() {
        for (at, byte) in (0..TEXT.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut text = TEXT.to_vec();
            text[at] = byte;
            assert!(MountTable::parse(&text).0.len() >= 3);
        }
    }
}
