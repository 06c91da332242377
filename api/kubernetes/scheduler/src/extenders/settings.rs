//! `extenders` of the configuration file.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_cel::names::qualified_name;
use kelson_common::duration::GoDuration;
use kelson_common::sort;
use kelson_sched::PodTemplate;
use kelson_wire::kube::Kubeconfig;

use crate::configuration::fields::Fields;
use crate::extenders::endpoint::Endpoint;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// One extender. A verb is the last part of a path.
#[derive(Clone, Debug, PartialEq)]
pub struct Extender {
    pub(super) endpoint: Endpoint,
    pub filter: Option<String>,
    pub prioritize: Option<String>,
    pub preempt: Option<String>,
    pub bind: Option<String>,
    pub weight: i64,
    pub timeout: Duration,
    /// `nodeCacheCapable`: requests name nodes and victims, and do not contain them.
    pub has_node_cache: bool,
    /// Pods are scheduled without the extender if it fails.
    pub is_ignorable: bool,
    /// Empty if it manages all pods.
    managed_resources: Vec<Arc<str>>,
    /// Those that `NodeResourcesFit` does not check.
    pub ignored_resources: Vec<Arc<str>>,
}

impl Extender {
    /// Whether the extender is called for pods with this template.
    pub fn manages(&self, template: &PodTemplate) -> bool {
        self.managed_resources.is_empty()
            || template.requests.resources.extended.iter().any(|(name, _)| self.managed_resources.contains(name))
    }

    /// Whether it filters or scores nodes.
    pub fn examines_nodes(&self) -> bool {
        self.filter.is_some() || self.prioritize.is_some()
    }
}

/// Reads the extenders and the files that they name. Returns them in the order of their calls: ignorable ones last.
pub fn read(file: &mut Fields<'_>) -> Vec<Extender> {
    let mut extenders = Vec::new();
    let mut resources = HashSet::new();
    file.each("extenders", |fields| extenders.extend(read_extender(fields, &mut resources)));
    let binders = extenders.iter().filter(|extender| extender.bind.is_some()).count();
    if binders > 1 {
        let found = format!("\"found {binders} extenders implementing bind\"");
        file.invalid("extenders", found, "only one extender can implement bind");
    }
    sort::by_key(&mut extenders, |extender| extender.is_ignorable);
    extenders
}

fn read_extender(mut fields: Fields<'_>, resources: &mut HashSet<String>) -> Option<Extender> {
    let verbs = ["filterVerb", "prioritizeVerb", "preemptVerb", "bindVerb"];
    let [filter, prioritize, preempt, bind] = verbs.map(|name| fields.text(name).filter(|verb| !verb.is_empty()));
    let weight = fields.number("weight").unwrap_or(0);
    if prioritize.is_some() && weight <= 0 {
        fields.invalid("weight", weight, "must have a positive weight applied to it");
    }
    let timeout = read_timeout(&mut fields).unwrap_or(DEFAULT_TIMEOUT);
    let has_node_cache = fields.flag("nodeCacheCapable").unwrap_or(false);
    let is_ignorable = fields.flag("ignorable").unwrap_or(false);

    let mut managed_resources = Vec::new();
    let mut ignored_resources = Vec::new();
    fields.each("managedResources", |mut resource| {
        let name = read_resource_name(&mut resource, resources);
        if resource.flag("ignoredByScheduler") == Some(true) {
            ignored_resources.push(name.clone());
        }
        managed_resources.push(name);
    });

    let mut target = read_tls(fields.object("tlsConfig"));
    target.server = fields.text("urlPrefix").unwrap_or_default();
    // As in kube-scheduler.
    target.options.insecure_skip_tls_verify |=
        fields.flag("enableHTTPS") == Some(true) && target.certificate_authority.is_empty();
    let path = fields.at("");
    let endpoint = Endpoint::new(&target, timeout.max(DEFAULT_TIMEOUT));
    let endpoint = endpoint.map_err(|error| fields.say(format!("{}: {error}", path.trim_end_matches('.')))).ok()?;
    Some(Extender {
        endpoint,
        filter,
        prioritize,
        preempt,
        bind,
        weight,
        timeout,
        has_node_cache,
        is_ignorable,
        managed_resources,
        ignored_resources,
    })
}

fn read_timeout(fields: &mut Fields<'_>) -> Option<Duration> {
    let text = fields.text("httpTimeout")?;
    let timeout = GoDuration::parse(&text).ok().and_then(GoDuration::non_negative);
    if timeout.is_none() {
        fields.invalid("httpTimeout", format!("{text:?}"), "must be a duration such as 5s");
    }
    timeout.filter(|timeout| !timeout.is_zero())
}

fn read_resource_name(fields: &mut Fields<'_>, seen: &mut HashSet<String>) -> Arc<str> {
    let name = fields.text("name").unwrap_or_default();
    let mut problems = qualified_name(&name);
    let is_extended = name.contains('/') && !name.contains("kubernetes.io/") && !name.starts_with("requests.");
    if problems.is_empty() && !is_extended {
        problems.push("is an invalid extended resource name".into());
    }
    if !seen.insert(name.clone()) {
        problems.push("duplicate extender managed resource name".into());
    }
    problems.iter().for_each(|problem| fields.invalid("name", format!("{name:?}"), problem));
    name.into()
}

fn read_tls(mut fields: Fields<'_>) -> Kubeconfig {
    let mut target = Kubeconfig {
        certificate_authority: read_pem(&mut fields, "caData", "caFile"),
        client_certificate: read_pem(&mut fields, "certData", "certFile"),
        client_key: read_pem(&mut fields, "keyData", "keyFile"),
        ..Kubeconfig::default()
    };
    target.options.tls_server_name = fields.text("serverName").unwrap_or_default();
    target.options.insecure_skip_tls_verify = fields.flag("insecure").unwrap_or(false);
    if target.options.insecure_skip_tls_verify && !target.certificate_authority.is_empty() {
        fields.invalid("insecure", true, "specifying a root certificates file with the insecure flag is not allowed");
    }
    target
}

/// Data has priority over a file. Errors do not show the content.
fn read_pem(fields: &mut Fields<'_>, data: &str, file: &str) -> Vec<u8> {
    let [encoded, path] = [data, file].map(|name| fields.text(name).filter(|text| !text.is_empty()));
    let (name, content) = match (encoded, path) {
        (Some(encoded), _) => {
            (data, STANDARD.decode(encoded.replace(['\r', '\n'], "")).map_err(|_| "must be base64".into()))
        }
        (None, Some(path)) => (file, std::fs::read(&path).map_err(|error| format!("cannot read {path}: {error}"))),
        (None, None) => return Vec::new(),
    };
    // An empty authority must not turn the verification off.
    let content = content.and_then(|content| if content.is_empty() { Err("is empty".into()) } else { Ok(content) });
    content.unwrap_or_else(|why| {
        fields.refuse(name, &why);
        Vec::new()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::configuration::fields::Complaints;

    fn parse(mut extenders: Value) -> Result<Vec<Extender>, String> {
        for extender in extenders.as_array_mut().unwrap() {
            extender.as_object_mut().unwrap().entry("urlPrefix").or_insert("https://extender.invalid".into());
            extender["enableHTTPS"] = true.into();
        }
        let mut complaints = Complaints::default();
        let extenders = read(&mut Fields::of("", json!({"extenders": extenders}), &mut complaints));
        complaints.into_result().map(|()| extenders)
    }

    #[test]
    fn ignorable_extenders_come_last() {
        let read =
            parse(json!([{"ignorable": true, "httpTimeout": "1s"}, {"httpTimeout": "0s"}, {"httpTimeout": "2s"}]));
        assert_eq!(read.unwrap().iter().map(|one| one.timeout.as_secs()).collect::<Vec<_>>(), [5, 2, 1]);
    }

    #[test]
    fn invalid_extenders_are_refused_without_showing_secrets() {
        let managing = |name: &str| json!({"managedResources": [{"name": name}]});
        for (extenders, expected) in [
            (json!([{"prioritizeVerb": "p"}]), "extenders[0].weight: Invalid value: 0: must have a positive weight"),
            (json!([{"bindVerb": "b"}, {"bindVerb": "b"}]), "only one extender can implement bind"),
            (json!([managing("cpu")]), "is an invalid extended resource name"),
            (json!([managing("a.b/-")]), "name part must consist of"),
            (json!([managing("a.b/c"), managing("a.b/c")]), "extenders[1].managedResources[0].name"),
            (json!([{"urlPrefix": "extender.invalid"}]), "extenders[0]: urlPrefix must be"),
            (json!([{"urlPrefix": "http://a:secret@extender.invalid"}]), "without a user"),
            (json!([{"httpTimeout": "-1s"}]), "must be a duration"),
            (json!([{"tlsConfig": {"keyData": "secret!"}}]), "keyData: must be base64"),
            (json!([{"tlsConfig": {"caFile": "absent.pem"}}]), "caFile: cannot read"),
            (json!([{"tlsConfig": {"caData": "\n"}}]), "caData: is empty"),
            (json!([{"tlsConfig": {"caData": "YQ==", "insecure": true}}]), "with the insecure flag"),
            (json!([{"filter": "f"}]), "unknown field \"extenders[0].filter\""),
        ] {
            let error = parse(extenders).unwrap_err();
            assert!(error.contains(expected) && !error.contains("secret"), "{error}");
        }
    }
}
