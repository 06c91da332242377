//! Finds the network clients in the command of a container.

use crate::plan::image;
use crate::shell::program_name;
use crate::view;

/// `connect` is that of `agnhost`.
const CLIENTS: [&str; 10] =
    ["curl", "wget", "nc", "ncat", "netcat", "telnet", "ping", "nslookup", "connect", "grpc_health_probe"];
/// Words that another command follows.
const PREFIXES: &str = "! { agnhost ash bash busybox command dash do elif else env exec if nohup sh then time timeout \
    until watch while zsh";

/// Whether a container passes its arguments to `curl` as the entry point of its image.
pub(super) fn has_curl_entry_point(container: &view::Container) -> bool {
    let is_request = |first: &String| first.starts_with('-') || first.contains("://");
    let has_entry_point = container.command.is_empty() && container.args.first().is_some_and(is_request);
    has_entry_point && image::repository(&container.image).ends_with("/curl")
}

/// Whether only the cluster's DNS decides what a short host name means in a pod.
pub(super) fn has_only_cluster_dns(spec: &view::PodSpec) -> bool {
    !spec.host_network && spec.host_aliases.is_empty() && spec.dns_config == view::DnsConfig::default()
}

/// The first network client that a container runs.
pub(crate) fn find(container: &view::Container) -> Option<&'static str> {
    if has_curl_entry_point(container) {
        return Some("curl");
    }
    let line = container.command.iter().chain(&container.args).fold(String::new(), |line, word| line + " " + word);
    line.split([';', '&', '|', '(', ')', '`', '\n']).find_map(|command| {
        let words = command.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
        let is_operand = |word: &&str| word.contains('=') || word.starts_with(|first| matches!(first, '-' | '0'..='9'));
        let mut names = words.filter(|word| !is_operand(word)).map(program_name);
        let program = names.find(|name| PREFIXES.split_whitespace().all(|prefix| prefix != *name))?;
        CLIENTS.into_iter().find(|client| *client == program)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_counts_only_in_the_place_of_a_command() {
        for (image, args, expected) in [
            ("busybox", &["/bin/wget", "-T2", "web"][..], Some("wget")),
            ("busybox", &["sh", "-ec", "until timeout 2s nc -z db 5432; do sleep 1; done"], Some("nc")),
            ("busybox", &["sh", "-c", "echo \"code $(A=1 curl web)\""], Some("curl")),
            ("agnhost", &["/agnhost", "connect", "web:80"], Some("connect")),
            ("curlimages/curl:8", &["http://web"], Some("curl")),
            ("curlimages/curl:8", &["sleep", "3600"], None),
            ("alpine", &["sh", "-c", "apk add curl && redis-cli ping"], None),
            ("nginx", &[], None),
        ] {
            let args: Vec<String> = args.iter().map(ToString::to_string).collect();
            let container = view::Container { image: image.into(), args, ..view::Container::default() };
            assert_eq!(find(&container), expected, "{:?}", container.args);
        }
    }
}
