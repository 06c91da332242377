//! What an operator can do about a failure of the storage. The cause is taken from the text of the error, because
//! RocksDB and openraft pass errors of the operating system on as text only.

/// Separates the text of a failure from its remedy.
pub const SEPARATOR: &str = "; to recover, ";

/// Remedy for data that is damaged or lost.
pub const REPLACE: &str = "replace this member (etcdctl member remove, etcdctl member add, and a start with an empty \
                           data directory and --initial-cluster-state=existing; if the others have no majority, \
                           start one of them with --force-new-cluster in place of the removal) or, if it has no \
                           others, move its data aside and restore a backup (kelson snapshot restore). kelson \
                           snapshot salvage writes a snapshot with all that can still be read. kelson server has \
                           its own commands (remove and --join, reset, restore), and its salvage is in the manual";

const FREE_SPACE: &str = "free disk space or enlarge the disk, then repeat the operation or start again";
const ALLOW_WRITES: &str = "let this user write to the directory and its file system, then start again";

/// Parts of error texts in lower case, each with its remedy. The first match counts.
const KNOWN: &[(&str, &str)] = &[
    ("no space left", FREE_SPACE),
    ("quota exceeded", FREE_SPACE),
    ("file too large", "raise the limit for the size of files (ulimit -f), then start again"),
    ("too many open files", "raise the limit for open files (ulimit -n), then start again"),
    ("read-only file system", ALLOW_WRITES),
    ("permission denied", ALLOW_WRITES),
    ("another process", "stop that process, or use another data directory"),
    ("corrupt", REPLACE),
    ("damaged", REPLACE),
    ("is missing", REPLACE),
];

/// Remedy for the failure that `text` describes; `None` if the cause is unknown.
pub fn find(text: &str) -> Option<&'static str> {
    let text = text.to_lowercase();
    KNOWN.iter().find(|(part, _)| text.contains(part)).map(|(_, remedy)| *remedy)
}

/// Whether `text` describes data that is damaged or lost.
pub fn is_damage(text: &str) -> bool {
    find(text) == Some(REPLACE)
}

/// The text of a failure without its remedy.
pub fn cause(text: &str) -> &str {
    text.split_once(SEPARATOR).map_or(text, |(cause, _)| cause)
}

/// Appends the remedy to the text of a failure, unless the text has one.
pub fn append(text: impl Into<String>) -> String {
    let text = text.into();
    if text.contains(SEPARATOR) {
        return text;
    }
    match find(&text) {
        Some(remedy) => format!("{text}{SEPARATOR}{remedy}"),
        None => format!("{text}{SEPARATOR}check the disk and start again. If the error remains, {REPLACE}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failure_gets_one_remedy() {
        for (text, remedy) in [
            ("IO error: No space left on device: While appending to file: 000009.sst", "free disk space"),
            ("Corruption: block checksum mismatch: stored = 1, computed = 2", "kelson snapshot restore"),
            ("log a/1.log: File too large (os error 27)", "ulimit -f"),
            ("log a/1.log: Input/output error (os error 5)", "check the disk"),
        ] {
            let whole = append(text);
            assert!(whole.starts_with(text) && whole.contains(remedy), "{whole}");
            assert_eq!(append(whole.clone()), whole);
        }
    }
}
