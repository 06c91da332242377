//! The rule that names reach the URLs of requests only through `kelson_wire::url`.

use regex::{Regex, RegexSet};

use crate::rules::{is_test, tracked};

/// Ways to build a URL by hand. `VARIABLE` is a placeholder that is neither a constant nor a formatted number.
const HAND_MADE: &[&str] = &[
    r#"format!\(\s*"/(apis?|kelson/v1|v1|providers)/[^" ]*VARIABLE"#,
    r#"format!\(\s*"[^" ]*(namespaces|subscriptions|resourceGroups|agentPools|(PATH|API)\})/VARIABLE"#,
    r#"format!\(\s*"[^" ]*([?&]\w+=|Selector=[^" &]*)VARIABLE"#,
    r#"(Request::\w+\(|\.uri\(|get_path(::<\w+>)?\(|Method::\w+,)\s*&?format!\(\s*"[^" ]*/VARIABLE"#,
    r#"format!\(\s*"(metadata|spec|status|involvedObject)\.[\w.]+!?=VARIABLE"#,
    r#"_selector(:| =)\s*format!\(\s*"[^" ]*=VARIABLE"#,
    r"percent_encode\(",
];

/// Parts of the paths that may match.
const EXCEPTIONS: &[&str] = &[
    "protocols/src/url.rs",
    // Resource IDs and the contents of discovery documents, which are no requests.
    "azure/managed/",
    "apiserver/src/openapi/",
    "apiserver/src/server/discovery.rs",
    "apiserver/src/server/openapi.rs",
    // Links and load that consist of generated names.
    "benches/",
    "portal/src/assets.rs",
    "portal/src/pages/attention/pods.rs",
    "portal/src/server.rs",
    // The input is a path by definition: that of a hook, or an extender's verb.
    "lifecycle/pre_stop.rs",
    "extenders/endpoint.rs",
    // Other uses of percent-encoding: CEL's library, redaction, and names of headers.
    "cel/src/value/url.rs",
    "redact",
    "kube/kubeconfig.rs",
];

fn patterns() -> impl Iterator<Item = String> {
    HAND_MADE.iter().map(|pattern| pattern.replace("VARIABLE", r"\{[a-z_0-9]*\}"))
}

#[test]
fn names_reach_urls_only_through_the_type_that_escapes_them() {
    let pattern = Regex::new(&Vec::from_iter(patterns()).join("|")).expect("a valid pattern");
    let mut paths = tracked();
    paths.retain(|path| path.ends_with(".rs") && !is_test(&path.replace("_tests", "/tests")));
    paths.retain(|path| !EXCEPTIONS.iter().any(|exception| path.contains(exception)));

    let mut found = Vec::new();
    for path in paths {
        let text = std::fs::read_to_string(&path).expect("a source file");
        let code = text.split("mod tests {").next().unwrap_or_default();
        found.extend(pattern.find_iter(code).map(|place| format!("{path}: {}", place.as_str())));
    }
    assert!(found.is_empty(), "use format_url!, field_equals or label_equals of kelson_wire::url: {found:#?}");
}

#[test]
fn each_kind_of_hand_made_url_is_noticed() {
    let planted: [&str; HAND_MADE.len()] = [
        r#"format!("/api/v1/nodes/{name}")"#,
        r#"format!("{cluster}/agentPools/{}", pool)"#,
        r#"format!("{path}?limit={PAGE}&continue={token}")"#,
        r#"Request::post(format!("/exec/{pod}"))"#,
        r#"format!("spec.nodeName={node}")"#,
        r#"label_selector: format!("{LABEL}={stack}")"#,
        "utf8_percent_encode(name, CONTROLS)",
    ];
    let patterns = RegexSet::new(patterns()).expect("valid patterns");
    for (at, code) in planted.into_iter().enumerate() {
        assert!(patterns.matches(code).matched(at), "{code}");
    }
    assert!(!patterns.is_match(r#"Request::get(format_url!("/api/v1/nodes/{}", name))"#));
}
