//! House rules that a test can check: file length, folder size, allowed files, forbidden words, comments.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// Most lines of a source file. A longer file should become two modules.
const MAX_LINES: usize = 800;

/// The output of bindgen, which may be longer.
const BINDINGS: &str = "engine/rocksdb-sys/src/bindings.rs";

/// Most Rust files directly in a folder. A larger folder should get modules.
const MAX_FILES: usize = 35;

/// The folder with one file for each built-in kind. A flat list is the easiest to search.
const KINDS: &str = "api/kubernetes/schema/src/kinds";

/// Allowed files and folders at the top level.
const TOP: &[&str] = &[
    ".ci",
    ".config",
    ".github",
    ".gitignore",
    ".python-version",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "Makefile",
    "README.md",
    "SECURITY.md",
    "api",
    "benches",
    "deny.toml",
    "docs",
    "engine",
    "examples",
    "fuzz",
    "nodesim",
    "raft",
    "rust-toolchain.toml",
    "rustfmt.toml",
    "sched",
    "src",
    "tests",
];

/// Allowed file extensions.
const ENDINGS: &[&str] = &[
    "rs", "toml", "md", "proto", "txt", "yaml", "json", "csv", "lock", "go", "mod", "sum", "sh", "svg", "png", "py",
    "js", "css", "java", "xml", "yml",
];

/// Marks of unfinished work. Also the variable with the path of the sources at compile time: that clone may be gone
/// when the tests run. Written in halves, so that this file does not match itself.
const UNWANTED: &[&[&str]] = &[
    &["todo", "!("],
    &["unimplemented", "!("],
    &["FIX", "ME"],
    &["dbg", "!("],
    // An ignored test must state its reason. The long tier runs it.
    &["#[ig", "nore]"],
    &["allow(dead", "_code)"],
    &["env!(\"CARGO_", "MANIFEST_DIR"],
];

/// Longest line with a comment, in characters. rustfmt does not wrap comments.
const MAX_COMMENT: usize = 120;

/// Words for people. A comment names the thread, client or caller instead.
const PEOPLE: &[&str] = &["who", "whom", "told", "tells", "somebody", "nobody"];

/// The only file of each test folder that may sleep. It has the helpers that poll with a deadline.
const MAY_SLEEP: &str = "/poll.rs";

/// Most lookups of the form `value["field"]` in 1,000 lines of the product. Fields are read through `kelson_objects`.
const MAX_LOOKUPS: usize = 2;

/// Crates that handle objects of any kind through their schemas, and so need lookups.
const GENERIC: &[&str] = &["api/kubernetes/apiserver/", "api/kubernetes/schema/"];

/// Parts of the paths that may search the text of an error.
const READS_MESSAGES: &[&str] = &[
    // Messages of etcd, gRPC, kube-apiserver and ssh, and Events.
    "benches/",
    "etcd/src/rpc_errors.rs",
    "follow/src/source.rs",
    "kube/failure_cause.rs",
    "manifest/apply.rs",
    "portal/src/region/autoscaler.rs",
    "protocols/src/remote/",
    "remote/ssh.rs",
    // The log events of openraft and the errors of RocksDB's C interface, which have only text.
    "member/src/log.rs",
    "rocksdb/failure.rs",
    // Conversions from released types that have only text.
    "src/compat.rs",
    // Only the hint in a message depends on the text.
    "devices/allocator.rs",
    "doctor/src/cluster.rs",
    "member/src/migration.rs",
];

/// Code that follows the cluster's clock (`docs/design/time.md`).
struct ClockRule {
    folders: &'static [&'static str],
    /// Pattern of a use of real time.
    pattern: &'static str,
    /// Parts of the paths that may have such uses.
    exceptions: &'static [&'static str],
}

/// The components whose timers an advance has to see.
const WITH_TIMERS: &[&str] = &[
    "api/kubernetes/controllers/src/",
    "api/kubernetes/scheduler/src/",
    "api/shared/protocols/src/kube/",
    "nodesim/src/",
];

const CLOCK_RULES: [ClockRule; 3] = [
    ClockRule {
        folders: &[
            "api/kubernetes/apiserver/",
            "api/kubernetes/controllers/",
            "api/kubernetes/scheduler/",
            "api/kubernetes/schema/",
            "api/shared/protocols/src/kube/",
            "nodesim/",
        ],
        pattern: r"SystemTime::now|now_utc|Utc::now|\.elapsed\(\)\s*\.(ok|unwrap|map|is_ok)",
        exceptions: &[
            // Certificates, and credentials of real machines.
            "aggregator/trust.rs",
            "auth/enrollment/",
            "certificates/mod.rs",
            "kube/https.rs",
            "pki/",
            "pod_certificate_request/",
            "server/client.rs",
            // Leases of processes.
            "controlplane/elections.rs",
            "controlplane/leases.rs",
            "handlers/component_status.rs",
            "kube/election.rs",
            // Records and rates of requests.
            "audit/",
            "kube/recorder/",
            "server/metrics.rs",
            "upgrade_check/",
        ],
    },
    ClockRule {
        folders: WITH_TIMERS,
        pattern: r"time::(\{[^}]*)?(sleep|interval|timeout)\w*(\([^A-Z]|[,;}])|time::(sleep|interval)",
        // Waits for other processes, batches, and streams to clients. A timeout of a constant length is allowed.
        exceptions: &[
            "controllers/src/context.rs",
            "discovery/",
            "driver/node_connections.rs",
            "extenders/",
            "garbage_collector/monitors.rs",
            "kube/election.rs",
            "kube/informer.rs",
            "kube/recorder/",
            "kube/reflector.rs",
            "kubelet/logs.rs",
            "kubelet/play.rs",
            "local_process/",
            "reflectors.rs",
            "shell/session/",
        ],
    },
    ClockRule {
        folders: WITH_TIMERS,
        pattern: r"time::(\{[^}]*)?Instant",
        exceptions: &[
            // The deadlines of such waits.
            "controllers/src/context.rs",
            "discovery/",
            "driver/simulator.rs",
            "extenders/",
            "garbage_collector/monitors.rs",
            "kube/election.rs",
            "kube/recorder/",
            "kube/reflector.rs",
            "kubelet/play.rs",
            "reflectors.rs",
            // Latencies for metrics, the pacer's type of time, and the pause after a panic.
            "kube/client_metrics.rs",
            "scheduler/src/binding.rs",
            "scheduler/src/driver/",
            "status_delay.rs",
            "quarantine.rs",
        ],
    },
];

/// Paths of all tracked files. Empty outside a git checkout, such as in a source archive.
pub fn tracked() -> Vec<String> {
    let output = Command::new("git").args(["ls-files", "-z"]).output();
    let output = output.expect("git is installed");
    assert!(output.status.success(), "git ls-files: {}", String::from_utf8_lossy(&output.stderr));
    let listed = String::from_utf8(output.stdout).expect("paths are UTF-8");
    listed.split('\0').filter(|path| !path.is_empty() && Path::new(path).exists()).map(String::from).collect()
}

/// Comments that are too wide or use words for people. Code blocks in comments may use any word.
fn comment_complaints(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut in_code = false;
    for (number, line) in (1..).zip(text.lines()) {
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            in_code = false;
            continue;
        };
        if line.chars().count() > MAX_COMMENT {
            found.push(format!("{path}:{number}: a comment of more than {MAX_COMMENT} columns"));
        }
        in_code ^= comment.contains("```");
        let mut words = comment.split(|letter: char| !letter.is_alphanumeric());
        let person = words.find(|word| PEOPLE.contains(&word.to_lowercase().as_str()));
        if let Some(word) = person.filter(|_| !in_code) {
            found.push(format!("{path}:{number}: {word:?} in a comment; name the thread, client or caller"));
        }
    }
    found
}

fn complaints(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    if path.ends_with(".rs") {
        if text.lines().count() > MAX_LINES && path != BINDINGS {
            found.push(format!("{path}: {} lines, at most {MAX_LINES}", text.lines().count()));
        }
        for mark in UNWANTED.iter().map(|halves| halves.concat()) {
            if text.contains(&mark) {
                found.push(format!("{path}: {mark}"));
            }
        }
        found.extend(comment_complaints(path, text));
        if text.contains("\"SKIPPED") && !path.starts_with("tests/skip/") {
            found.push(format!("{path}: a skip that CI does not see; call kelson_skip::skip"));
        }
        let in_tests = path.starts_with("tests/") || path.contains("/tests/");
        let sleeps = ["thread::sleep(", "time::sleep("].iter().any(|sleep| text.contains(sleep));
        if in_tests && sleeps && !path.ends_with(MAY_SLEEP) {
            found.push(format!("{path}: a sleep; poll for the state with the helper in poll.rs"));
        }
    }
    found
}

/// Folders with too many Rust files, and the number of these.
fn crowded_folders(paths: &[String]) -> BTreeMap<&str, usize> {
    let mut folders = BTreeMap::new();
    for (folder, _) in paths.iter().filter(|path| path.ends_with(".rs")).filter_map(|path| path.rsplit_once('/')) {
        *folders.entry(folder).or_default() += 1;
    }
    folders.retain(|folder, files| *files > MAX_FILES && *folder != KINDS);
    folders
}

#[test]
fn no_folder_has_more_than_35_source_files() {
    assert_eq!(crowded_folders(&tracked()), BTreeMap::new());
    let planted: Vec<_> = (0..=MAX_FILES).map(|number| format!("raft/src/file{number}.rs")).collect();
    assert_eq!(crowded_folders(&planted).len(), 1);
    assert!(crowded_folders(&planted[1..]).is_empty());
}

#[test]
fn sources_keep_the_house_rules() {
    let mut found = Vec::new();
    for path in tracked() {
        if path != file!() {
            let text = std::fs::read(&path).expect("a tracked file can be read");
            found.extend(complaints(&path, &String::from_utf8_lossy(&text)));
        }
    }
    assert_eq!(found, Vec::<String>::new());
}

/// The lines of a source file before its inline tests, and the lookups by a literal name in them.
fn lines_and_lookups(text: &str) -> (usize, usize) {
    let lines: Vec<&str> = text.lines().collect();
    let tests = lines.windows(2).position(|pair| pair[0] == "#[cfg(test)]" && pair[1].ends_with('{'));
    let code = &lines[..tests.unwrap_or(lines.len())];

    let lookup = regex::Regex::new(r#"[\w\])?]\[""#).expect("a valid pattern");
    (code.len(), code.iter().map(|line| lookup.find_iter(line).count()).sum())
}

pub fn is_test(path: &str) -> bool {
    path.split(['/', '.']).any(|part| part == "tests" || part == "fuzz")
}

#[test]
fn components_follow_the_clock_of_the_cluster() {
    for ClockRule { folders, pattern, exceptions } in CLOCK_RULES {
        let pattern = regex::Regex::new(pattern).expect("a valid pattern");
        let uses_real_time = |path: &str| {
            let text = std::fs::read_to_string(path).expect("a source file");
            pattern.is_match(text.split("mod tests {").next().unwrap_or_default())
        };
        let mut paths = tracked();
        paths.retain(|path| folders.iter().any(|folder| path.starts_with(folder)));
        paths.retain(|path| {
            path.ends_with(".rs") && !is_test(&path.replace("_tests", "/tests")) && uses_real_time(path)
        });

        for exception in exceptions {
            assert!(paths.iter().any(|path| path.contains(exception)), "{exception} needs no exception");
        }
        paths.retain(|path| !exceptions.iter().any(|exception| path.contains(exception)));
        assert_eq!(paths, Vec::<String>::new(), "these use real time; use kelson_wire::clock");
    }
}

#[test]
fn fields_are_read_through_types() {
    let is_generic = |path: &str| GENERIC.iter().any(|folder| path.starts_with(folder));
    let mut paths = tracked();
    paths.retain(|path| path.ends_with(".rs") && path != BINDINGS && !is_test(path) && !is_generic(path));

    let read = |path: &String| lines_and_lookups(&std::fs::read_to_string(path).expect("a source file"));
    let counts: Vec<(usize, usize)> = paths.iter().map(read).collect();
    let lines: usize = counts.iter().map(|(lines, _)| lines).sum();
    let lookups: usize = counts.iter().map(|(_, lookups)| lookups).sum();
    assert!(lookups * 1000 <= lines * MAX_LOOKUPS, "{lookups} lookups in {lines} lines; use kelson_objects");

    let planted = "let a = [\"a\"];\npod[\"spec\"][\"a\"]\n#[cfg(test)]\nmod tests {\npod[\"spec\"]";
    assert_eq!(lines_and_lookups(planted), (2, 2));
}

/// Finds searches for a literal in variables with the usual names of errors.
#[test]
fn errors_are_not_classified_by_their_text() {
    let error = r"\b(message|errors?|refusal|failure|why|\w*reason)(\(\))?(\.to_string\(\))?";
    let search = r#"\s*\.(contains|starts_with|ends_with)\((r#|&format!\()?""#;
    let pattern = regex::Regex::new(&format!("{error}{search}")).expect("a valid pattern");
    assert!(pattern.is_match(r#"if error.to_string().contains("too large")"#));

    let mut paths = tracked();
    paths.retain(|path| path.ends_with(".rs") && !is_test(&path.replace("_tests", "/tests")));
    paths.retain(|path| !READS_MESSAGES.iter().any(|allowed| path.contains(allowed)));
    paths.retain(|path| {
        let text = std::fs::read_to_string(path).expect("a source file");
        pattern.is_match(text.split("mod tests {").next().unwrap_or_default())
    });
    assert_eq!(paths, Vec::<String>::new(), "these search the text of an error; give it a type");
}

#[test]
fn no_stray_files() {
    let mut found = Vec::new();
    for path in tracked() {
        let top = path.split('/').next().unwrap_or_default();
        let ending = path.rsplit_once('.').map_or("", |(_, ending)| ending);
        let plain = ["LICENSE", "Makefile", ".gitignore", ".python-version"].contains(&path.as_str()) || top == ".ci";
        let packaging = path.starts_with("api/machines/install/debian/");
        let corpus = path.starts_with("fuzz/corpus/");
        // Data that released builds wrote, and results of Kubernetes' own code.
        let recorded = path.starts_with("tests/released/") || path.contains("/testdata/");
        let released = recorded && ending == "gz";
        if !TOP.contains(&top) || !(plain || packaging || corpus || released || ENDINGS.contains(&ending)) {
            found.push(path);
        }
    }
    assert_eq!(found, Vec::<String>::new());
}

#[test]
fn a_broken_rule_is_noticed() {
    assert_eq!(complaints("engine/src/long.rs", &"\n".repeat(MAX_LINES + 1)).len(), 1);
    assert_eq!(complaints("engine/src/late.rs", &format!("fn f() {{ {}) }}", UNWANTED[0].concat())).len(), 1);
    for path in ["tests/slow.rs", "raft/src/tests/slow.rs", "api/store/etcd/tests/it/slow.rs"] {
        assert_eq!(complaints(path, "let deadline = now; std::thread::sleep(second)").len(), 1, "{path}");
    }
    assert_eq!(complaints("tests/helm.rs", "eprintln!(\"SKIPPED: no Helm\")").len(), 1);
    assert!(complaints("raft/src/tests/poll.rs", "tokio::time::sleep(step)").is_empty());
    assert_eq!(complaints("engine/src/wide.rs", &format!("    // {}", "x".repeat(MAX_COMMENT))).len(), 1);
    assert_eq!(complaints("engine/src/vague.rs", "/// Wakes the thread; nobody else waits.").len(), 1);
    assert!(complaints("engine/src/code.rs", "//! ```text\n//! nobody\n//! ```").is_empty());
    assert!(complaints("engine/src/fine.rs", "// Wakes the thread whose task is ready.\nfn f() {}").is_empty());
}
