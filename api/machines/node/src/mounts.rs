//! File systems that containers and their volumes have left below a folder.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

/// Unmounts everything at and below these entries of `folder`. Must come before they are deleted: a mount can show a
/// folder of the user.
///
/// # Errors
/// Something stays mounted.
pub fn unmount_entries(folder: &Path, names: &[&str]) -> Result<()> {
    let folder = folder.canonicalize()?;
    let mounted = || {
        let mut found = below(&std::fs::read_to_string("/proc/self/mountinfo")?, &folder);
        found.retain(|path| names.iter().any(|name| path.starts_with(folder.join(name))));
        anyhow::Ok(found)
    };
    for mount in mounted()? {
        // What stays is found below.
        let _ = Command::new("umount").arg("--lazy").arg("--").arg(&mount).output();
    }
    let left = mounted()?;
    ensure!(left.is_empty(), "{} is still mounted", left[0].display());
    Ok(())
}

/// Mount points below a folder, the latest first.
fn below(mounts: &str, folder: &Path) -> Vec<PathBuf> {
    let paths = mounts.lines().filter_map(|line| line.split(' ').nth(4)).map(|path| PathBuf::from(unescape(path)));
    let mut found: Vec<PathBuf> = paths.filter(|path| path != folder && path.starts_with(folder)).collect();
    found.reverse();
    found
}

/// Blanks, tabs, line ends and backslashes are written as three octal digits.
fn unescape(path: &str) -> String {
    let pairs = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    pairs.iter().fold(path.to_string(), |path, (code, character)| path.replace(code, character))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_below_the_folder_count() {
        let mounts = "22 1 0:20 / / rw - ext4 /dev/vda rw\n\
                      30 22 0:30 / /data/node rw - tmpfs tmpfs rw\n\
                      31 22 0:31 / /data/node/a\\040b rw - tmpfs tmpfs rw\n\
                      32 31 0:32 / /data/node/a\\040b/c rw - tmpfs tmpfs rw\n\
                      33 22 0:33 / /data/nodes rw - tmpfs tmpfs rw\n";
        let found = below(mounts, Path::new("/data/node"));
        assert_eq!(found, [PathBuf::from("/data/node/a b/c"), PathBuf::from("/data/node/a b")]);
    }
}
