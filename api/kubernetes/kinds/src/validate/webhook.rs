//! The webhooks of both kinds of webhook configurations, and the address of any webhook.

use kelson_tree::Value;

use super::admission_match::{
    FAILURE_POLICIES, MATCH_POLICIES, REINVOCATION_POLICIES, Variables, conditions, elements, rule,
};
use super::check::{each, problems, required, supported};
use super::error::{Errors, quote};
use super::format;
use super::path::Path;
use super::read::{child, int, list, text};
use super::selector::label_selector;
use super::warnings::Warnings;
use crate::features::{Gate, enabled};

const SIDE_EFFECTS: [&str; 2] = ["None", "NoneOnDryRun"];

/// Versions of `AdmissionReview` that this server writes.
const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// A MutatingWebhookConfiguration or ValidatingWebhookConfiguration.
pub(crate) fn webhooks(object: &Value, errors: &mut Errors) {
    let hooks_path = Path::ROOT.field("webhooks");
    let hooks = list(object, "webhooks");
    for (at, hook) in hooks.iter().enumerate() {
        let path = hooks_path.index(at);
        webhook(hook, &path, errors);
        let name = text(hook, "name");
        if !name.is_empty() && hooks[..at].iter().any(|other| text(other, "name") == name) {
            errors.duplicate(&path.field("name"), name);
        }
    }
}

fn webhook(hook: &Value, path: &Path<'_>, errors: &mut Errors) {
    let name = text(hook, "name");
    let name_path = path.field("name");
    let wrong = format::dns_subdomain(name);
    if name.is_empty() {
        errors.required(&name_path, "");
    } else if !wrong.is_empty() {
        errors.invalid(&name_path, name, wrong.join(","));
    } else if name.split('.').count() < 3 {
        errors.invalid(&name_path, name, "should be a domain with at least three segments separated by dots");
    }
    each(hook, "rules", rule, path, errors);
    supported(hook, "failurePolicy", &FAILURE_POLICIES, path, errors);
    supported(hook, "matchPolicy", &MATCH_POLICIES, path, errors);
    supported(hook, "reinvocationPolicy", &REINVOCATION_POLICIES, path, errors);
    required(hook, "sideEffects", "must specify one of None, NoneOnDryRun", path, errors);
    supported(hook, "sideEffects", &SIDE_EFFECTS, path, errors);
    if let Some(seconds) = int(hook, "timeoutSeconds").filter(|seconds| !(1..=30).contains(seconds)) {
        let detail = "the timeout value must be between 1 and 30 seconds";
        errors.invalid(&path.field("timeoutSeconds"), seconds, detail);
    }
    for name in ["namespaceSelector", "objectSelector"] {
        label_selector(child(hook, name), &path.field(name), errors);
    }
    client_config(child(hook, "clientConfig"), &path.field("clientConfig"), errors);
    let variables = Variables { has_params: false, has_authorizer: true, own: Default::default() };
    conditions(hook, &variables, path, errors);
    review_versions(hook, "admissionReviewVersions", "must specify one of v1, v1beta1", path, errors);
}

/// The versions of reviews that a webhook accepts. `missing` is the message if there is none.
pub(crate) fn review_versions(hook: &Value, name: &str, missing: &str, path: &Path<'_>, errors: &mut Errors) {
    let versions: Vec<&str> = elements(hook, name).collect();
    let path = &path.field(name);
    if versions.is_empty() {
        return errors.required(path, missing);
    }
    let mut seen = std::collections::HashSet::new();
    for (at, version) in versions.iter().enumerate() {
        if !seen.insert(*version) {
            errors.invalid(&path.index(at), *version, "duplicate version");
        } else {
            problems(format::dns_1035_label(version), version, &path.index(at), errors);
        }
    }
    if !versions.iter().any(|version| REVIEW_VERSIONS.contains(version)) {
        errors.invalid(path, versions, "must include at least one of v1, v1beta1");
    }
}

/// Where a webhook is.
pub(crate) fn client_config(config: &Value, path: &Path<'_>, errors: &mut Errors) {
    match (config.get("url").and_then(Value::as_str), config.get("service")) {
        (Some(url), None) => webhook_url(url, &path.field("url"), errors),
        (None, Some(service)) => webhook_service(service, &path.field("service"), errors),
        _ => errors.required(path, "exactly one of url or service is required"),
    }
}

fn webhook_url(url: &str, path: &Path<'_>, errors: &mut Errors) {
    const FORM: &str = "; desired format: https://host[/path]";

    let (rest, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, authority) = match split_url(address) {
        Ok(parts) => parts,
        Err(why) => {
            return errors.required(path, format!("url must be a valid URL: parse {}: {why}{FORM}", quote(rest)));
        }
    };
    if !scheme.eq_ignore_ascii_case("https") {
        errors.invalid(path, scheme.to_ascii_lowercase(), format!("'https' is the only allowed URL scheme{FORM}"));
    }
    if authority.is_empty() || authority.ends_with('@') {
        errors.invalid(path, "", format!("host must be specified{FORM}"));
    }
    if let Some((user, _)) = authority.rsplit_once('@') {
        errors.invalid(path, user, "user information is not permitted in the URL");
    }
    if !fragment.is_empty() {
        errors.invalid(path, fragment, "fragments are not permitted in the URL");
    }
    if !query.is_empty() {
        errors.invalid(path, query, "query parameters are not permitted in the URL");
    }
}

/// The scheme and the authority of a URL without query and fragment. Either is empty if the URL has none.
fn split_url(url: &str) -> Result<(&str, &str), String> {
    if url.contains(|letter: char| letter.is_ascii_control()) {
        return Err("net/url: invalid control character in URL".to_owned());
    }
    let is_scheme = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
    };
    let (scheme, rest) = match url.split_once(':').filter(|(start, _)| !start.contains('/')) {
        None => ("", url),
        Some(("", _)) => return Err("missing protocol scheme".to_owned()),
        Some((scheme, rest)) if is_scheme(scheme) => (scheme, rest),
        Some(_) => return Err("first path segment in URL cannot contain colon".to_owned()),
    };
    let authority = rest.strip_prefix("//").and_then(|rest| rest.split('/').next()).unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    if host.starts_with('[') && !host.contains(']') {
        return Err("missing ']' in host".to_owned());
    }
    let port = host.rsplit(']').next().and_then(|end| end.rsplit_once(':')).map_or("", |(_, port)| port);
    if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("invalid port {} after host", quote(&format!(":{port}"))));
    }
    if let Some(letter) = host.chars().find(|letter| " \\^`{|}".contains(*letter)) {
        return Err(format!("invalid character {} in host name", quote(&letter.to_string())));
    }
    for escaped in rest.split('%').skip(1).map(|escaped| escaped.chars().take(2).collect::<String>()) {
        if escaped.len() != 2 || !escaped.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(format!("invalid URL escape {}", quote(&format!("%{escaped}"))));
        }
    }
    Ok((scheme, authority))
}

fn webhook_service(service: &Value, path: &Path<'_>, errors: &mut Errors) {
    // kube-apiserver names the other one of the two.
    for (name, shown) in [("namespace", "name"), ("name", "namespace")] {
        if text(service, name).is_empty() {
            errors.required(&path.field(shown), "");
        }
    }
    if let Some(port) = int(service, "port").filter(|port| !(1..=65_535).contains(port)) {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        errors.invalid(&path.field("port"), port, detail);
    }
    let url_path = text(service, "path");
    if matches!(url_path, "" | "/") {
        return;
    }
    let path = path.field("path");
    if url_path == "//" {
        return errors.invalid(&path, url_path, "segment[0] may not be empty");
    }
    if !url_path.starts_with('/') {
        errors.invalid(&path, url_path, "must start with a '/'");
    }
    // The first character is left out, whatever it is.
    let steps = url_path.char_indices().nth(1).map_or("", |(at, _)| &url_path[at..]);
    for (at, step) in steps.strip_suffix('/').unwrap_or(steps).split('/').enumerate() {
        if step.is_empty() {
            errors.invalid(&path, url_path, format!("segment[{at}] may not be empty"));
            continue;
        }
        for problem in format::dns_subdomain(step) {
            errors.invalid(&path, url_path, format!("segment[{at}]: {problem}"));
        }
    }
}

/// The reviews for which no webhook is called, by group.
const EXCLUDED: [(&str, &[&str]); 2] = [
    ("authentication.k8s.io", &["selfsubjectreviews", "tokenreviews"]),
    (
        "authorization.k8s.io",
        &["localsubjectaccessreviews", "selfsubjectaccessreviews", "selfsubjectrulesreviews", "subjectaccessreviews"],
    ),
];

/// Warns of a reserved name, and of rules that name a review.
pub(crate) fn warn(object: &Value, warnings: &mut Warnings) {
    super::static_name::warn(object, warnings);
    if !enabled(Gate::ExcludeAdmissionWebhookVirtualResources) {
        return;
    }
    for (webhook, path) in Path::ROOT.field("webhooks").items(list(object, "webhooks")) {
        for (rule, path) in path.field("rules").items(list(webhook, "rules")) {
            let names = |field: &str, name: &str| list(rule, field).iter().any(|one| one == name);
            for (group, plurals) in EXCLUDED.iter().filter(|(group, _)| names("apiGroups", group)) {
                for plural in plurals.iter().filter(|plural| names("resources", plural)) {
                    let detail = "is excluded from admission webhooks; this rule will have no effect";
                    warnings.add(&path, format!("{plural}.{group} {detail}"));
                }
            }
        }
    }
}
