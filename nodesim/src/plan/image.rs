//! Container images: valid names, availability, sizes, and programs of well-known images.

use crate::Millis;
use crate::config::Timings;
use crate::digest::{between, mix};
use crate::vm::size::DiskKind;

/// Reason why an image cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ImageError {
    /// The name is not a valid image reference.
    Invalid,
    /// The image does not exist.
    Missing,
}

/// Default program of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Entry {
    /// Server: prints these lines, runs until it is stopped, and returns the exit code.
    Service(&'static [&'static str], i32),
    /// Shell, which exits at once without input.
    Shell,
    /// Prints these lines and exits.
    Prints(&'static [&'static str]),
    /// Unknown program.
    Unknown,
}

/// Start of the names of Docker's official images.
const OFFICIAL: &str = "docker.io/library/";
/// Official images without `USER`.
const AS_ROOT: &[&str] = &[
    "alpine", "busybox", "debian", "golang", "httpd", "mysql", "nginx", "node", "postgres", "python", "redis", "ubuntu",
];

/// Words in a name that mark a missing image.
const MISSING: &[&str] = &[
    "nonexist",
    "nonexistent",
    "nonexisting",
    "non-exist",
    "non-existent",
    "non-existing",
    "nosuchimage",
    "nosuchtag",
    "does-not-exist",
    "doesnotexist",
    "no-such",
    "nosuch",
    "notfound",
    "not-found",
    "invalid",
    "bogus",
];

/// Splits a reference into registry, path and tag, without validation.
fn split(image: &str) -> (&str, &str, &str) {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let slash = name.rfind('/').map_or(0, |at| at + 1);
    let (path, tag) = match name[slash..].rfind(':') {
        Some(colon) => (&name[..slash + colon], &name[slash + colon + 1..]),
        None => (name, ""),
    };
    match path.split_once('/') {
        Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => (host, rest, tag),
        _ => ("docker.io", path, tag),
    }
}

/// Returns the complete name as a container runtime reports it, with registry, `library/` and tag.
pub(crate) fn normalized(image: &str) -> String {
    let (host, path, tag) = split(image);
    let library = if host == "docker.io" && !path.contains('/') { "library/" } else { "" };
    if let Some((_, digest)) = image.split_once('@') {
        return format!("{host}/{library}{path}@{digest}");
    }
    format!("{host}/{library}{path}:{}", if tag.is_empty() { "latest" } else { tag })
}

/// Returns the name without tag and digest.
pub(crate) fn repository(image: &str) -> String {
    let (host, path, _) = split(image);
    let library = if host == "docker.io" && !path.contains('/') { "library/" } else { "" };
    format!("{host}/{library}{path}")
}

/// Returns the reason why an image cannot be pulled. The grammar is that of the distribution project.
pub(crate) fn error(image: &str) -> Option<ImageError> {
    let (host, path, tag) = split(image);
    let component = |part: &str| {
        !part.is_empty()
            && part.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'_' | b'-'))
            && part.bytes().next().is_some_and(|b| b.is_ascii_alphanumeric())
            && part.bytes().last().is_some_and(|b| b.is_ascii_alphanumeric())
    };
    let tag_is_valid = tag.len() <= 128
        && tag.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
        && !tag.starts_with(['.', '-']);
    let dangling = image.ends_with(':') || image.ends_with('@') || image.contains(char::is_whitespace);
    if image.len() > 512 || dangling || !tag_is_valid || !path.split('/').all(component) {
        return Some(ImageError::Invalid);
    }
    let lower = image.to_ascii_lowercase();
    let is_missing = host.ends_with(".invalid") || tag == "404" || MISSING.iter().any(|word| has_word(&lower, word));
    is_missing.then_some(ImageError::Missing)
}

/// Whether a text has a word without a letter before or after it.
fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(char::is_alphabetic) && !text[at + word.len()..].starts_with(char::is_alphabetic)
    })
}

/// Returns the names of an image: with and without its tag or digest, and with and without the default registry.
pub(crate) fn spellings(image: &str) -> Vec<String> {
    let (_, _, tag) = split(image);
    let mut complete = vec![repository(image), normalized(image)];
    if !tag.is_empty() {
        complete.push(format!("{}:{tag}", repository(image)));
    }

    let mut names = vec![image.to_owned()];
    for prefix in ["", "docker.io/", OFFICIAL] {
        names.extend(complete.iter().filter_map(|name| name.strip_prefix(prefix)).map(String::from));
    }
    names
}

/// Returns `USER` of the official images that are known to have none, and so start as root.
pub(crate) fn user(image: &str) -> Option<&'static str> {
    repository(image).strip_prefix(OFFICIAL).filter(|name| AS_ROOT.contains(name)).map(|_| "0")
}

/// Returns the default program.
pub(crate) fn entry(image: &str) -> Entry {
    let (_, path, _) = split(image);
    let name = path.rsplit('/').next().unwrap_or(path);
    match name {
        "nginx" => Entry::Service(
            &[
                "/docker-entrypoint.sh: Configuration complete; ready for start up",
                "[notice] 1#1: using the \"epoll\" event method",
                "[notice] 1#1: start worker processes",
            ],
            0,
        ),
        "httpd" => Entry::Service(
            &["[mpm_event:notice] [pid 1:tid 1] AH00489: Apache/2.4 configured -- resuming normal operations"],
            0,
        ),
        "redis" => {
            Entry::Service(&["1:M * Running mode=standalone, port=6379.", "1:M * Ready to accept connections tcp"], 0)
        }
        "valkey" => Entry::Service(&["1:M * Ready to accept connections tcp"], 0),
        "redis-follower" => Entry::Service(
            &["1:S * Connecting to MASTER redis-leader:6379", "1:S * MASTER <-> REPLICA sync: Finished with success"],
            0,
        ),
        "postgres" => Entry::Service(
            &[
                "LOG:  listening on IPv4 address \"0.0.0.0\", port 5432",
                "LOG:  database system is ready to accept connections",
            ],
            0,
        ),
        "mysql" => {
            Entry::Service(&["[System] [MY-010931] [Server] /usr/sbin/mysqld: ready for connections. port: 3306"], 0)
        }
        "mongo" => Entry::Service(
            &["{\"s\":\"I\",\"c\":\"NETWORK\",\"msg\":\"Waiting for connections\",\"attr\":{\"port\":27017}}"],
            0,
        ),
        "memcached" | "pause" | "traefik" | "echoserver" => Entry::Service(&[], 0),
        "rabbitmq" => Entry::Service(&["Server startup complete; 4 plugins started."], 0),
        "agnhost" => Entry::Service(&["Paused"], 0),
        "coredns" => Entry::Service(&[".:53"], 0),
        "hello-app" => Entry::Service(&["Server listening on port 8080"], 2),
        "busybox" | "alpine" | "ubuntu" | "debian" | "centos" | "fedora" | "bash" | "perl" | "python" | "node"
        | "golang" | "rust" | "curl" => Entry::Shell,
        "hello-world" => Entry::Prints(&[
            "",
            "Hello from Docker!",
            "This message shows that your installation appears to be working correctly.",
        ]),
        _ => Entry::Unknown,
    }
}

/// Returns the size in bytes, from 5 MB to 500 MB, derived from the name.
pub(crate) fn size_bytes(image: &str) -> i64 {
    let class = mix(0, image) % 100;
    // The square makes small images more frequent.
    5_000_000 + i64::try_from(class * class * 49_500).unwrap_or(0)
}

/// Returns the duration of a pull. It grows with the size, varies by up to 10 %, and is a third longer on a standard
/// HDD.
pub(crate) fn pull_duration(image: &str, timings: &Timings, disk: DiskKind, seed: u64) -> Millis {
    let (shortest, longest) = timings.pull;
    let span = longest.saturating_sub(shortest);
    let by_size = shortest + span * u64::try_from(size_bytes(image)).unwrap_or(0) / 500_000_000;
    let jittered = by_size + between(mix(seed, image), 0, by_size / 10);
    match disk {
        DiskKind::PremiumSsd => jittered,
        DiskKind::StandardHdd => jittered * 4 / 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_filled_in() {
        assert_eq!(normalized("nginx"), "docker.io/library/nginx:latest");
        assert_eq!(normalized("bitnami/redis:7"), "docker.io/bitnami/redis:7");
        assert_eq!(normalized("localhost:5000/a/b"), "localhost:5000/a/b:latest");
        assert_eq!(repository("registry.k8s.io/pause:3.10@sha256:ab"), "registry.k8s.io/pause");
    }

    #[test]
    fn invalid_names_and_missing_images_are_distinguished() {
        for image in ["Nginx", "nginx:", "a b", "", "nginx:ta/g:", "/nginx", "nginx:-x", "a//b"] {
            assert_eq!(error(image), Some(ImageError::Invalid), "{image:?}");
        }
        for image in [
            "nginx:nonexistent",
            "invalid.registry.k8s.io/invalid/alpine:3.1",
            "x.invalid/a",
            "no-such-image",
            "web:404",
        ] {
            assert_eq!(error(image), Some(ImageError::Missing), "{image:?}");
        }
        for image in [
            "nginx",
            "shop/cache-invalidator:1.4",
            "nginx:1.27-alpine",
            "us-docker.pkg.dev/google-samples/containers/gke/gb-frontend:v5",
        ] {
            assert_eq!(error(image), None, "{image:?}");
        }
    }

    #[test]
    fn pulls_take_as_long_as_the_image_is_large() {
        let timings = Timings::instant_ish();
        for image in ["nginx", "redis", "a", "b", "c", "d", "e"] {
            let took = pull_duration(image, &timings, DiskKind::PremiumSsd, 1);
            assert!((50..=330).contains(&took), "{image}: {took}");
            assert!(pull_duration(image, &timings, DiskKind::StandardHdd, 1) > took);
            assert!((5_000_000..=500_000_000).contains(&size_bytes(image)));
        }
    }
}
