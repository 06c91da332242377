//! Label and field selectors: their text form, and matching against encoded objects.

use bytes::Bytes;
use kelson_kinds::versions;
use kelson_tree::{Value, json};

use super::label_rules::{Label, LabelRules};
use super::query::Query;
use crate::cache::{Entry, RequiredTerms, Scope, Signature};
use crate::json_scan;
use crate::registry::{Field, ObjectType, Resource, Served};
use crate::status::{ApiResult, StatusError};

/// What a field requirement looks at.
#[derive(Clone, Debug, PartialEq)]
enum Target {
    Name,
    Namespace,
    /// A field that can be named, but that no object has.
    Empty,
    /// Position in [`Resource::fields`] of the stored version.
    Field(usize),
    /// Position in [`Resource::fields`] of the requested version, of which a webhook makes the objects.
    Converted(usize),
}

/// A parsed pair of selectors.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Selector {
    labels: LabelRules,
    /// Target, value, whether it must be equal. Those with the same name are adjacent.
    fields: Vec<(Target, String, bool)>,
    terms: RequiredTerms,
}

impl Selector {
    /// Reads `labelSelector` and `fieldSelector` for a resource, whose requested version names the fields.
    ///
    /// # Errors
    /// 400 for bad syntax, a bad label, or a field that this resource cannot be selected by.
    pub fn of(served: &Served, query: &Query) -> ApiResult<Selector> {
        let resource = &*served.resource;
        let labels = Parser { text: query.get("labelSelector"), at: 0 }
            .requirements()
            .map_err(|why| StatusError::bad_request(format!("unable to parse requirement: {why}")))?;
        let mut parsed = Vec::new();
        for requirement in query.fields()? {
            let target = match requirement.field.as_str() {
                "metadata.name" => Target::Name,
                "metadata.namespace" if resource.namespaced => Target::Namespace,
                "metadata.namespace" if has_default_fields(resource) => Target::Empty,
                "status.podIPs" if resource.is("", "pods") => Target::Empty,
                name => field(served, name).ok_or_else(|| unknown_field(resource, name))?,
            };
            parsed.push((target, requirement.value.clone(), requirement.is_equal));
        }
        let terms = required_terms(&labels, &parsed, &served.storage.resource.fields);
        Ok(Selector { labels: LabelRules::new(labels), fields: parsed, terms })
    }

    /// What the signature of each matching object has.
    pub fn terms(&self) -> &RequiredTerms {
        &self.terms
    }

    /// Whether everything matches.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.fields.is_empty()
    }

    /// Whether objects have to be converted by a webhook before they are compared.
    pub fn needs_conversion(&self) -> bool {
        self.fields.iter().any(|(target, ..)| matches!(target, Target::Converted(_)))
    }

    /// The one name asked for, if `metadata.name=x` is among the requirements.
    pub fn name(&self) -> Option<&str> {
        let found = self.fields.iter().find(|(target, _, equal)| *equal && *target == Target::Name);
        found.map(|(_, value, _)| value.as_str())
    }

    /// The one namespace asked for, if `metadata.namespace=x` is among the requirements.
    pub fn namespace(&self) -> Option<&str> {
        let found = self.fields.iter().find(|(target, _, equal)| *equal && *target == Target::Namespace);
        found.map(|(_, value, _)| value.as_str())
    }

    /// An indexed field with the one value asked for, not empty.
    pub fn indexed(&self, resource: &Resource) -> Option<(usize, &str)> {
        self.fields.iter().find_map(|(target, value, equal)| match target {
            Target::Field(number) if *equal && !value.is_empty() && resource.fields[*number].indexed => {
                Some((*number, value.as_str()))
            }
            _ => None,
        })
    }

    /// The narrowest scope that has everything that matches in a namespace (empty: in all).
    pub fn scope(&self, resource: &Resource, namespace: &str) -> Scope {
        if let Some(name) = self.name().filter(|_| !resource.namespaced || !namespace.is_empty()) {
            return Scope::Object(resource.key(namespace, name).into());
        }
        // The index has no value that is stored with an escape.
        match self.indexed(resource).filter(|(_, value)| json_scan::is_never_escaped(value)) {
            Some((_, value)) => Scope::Field(Bytes::copy_from_slice(value.as_bytes())),
            None if resource.namespaced && !namespace.is_empty() => Scope::Namespace(namespace.to_owned().into()),
            None => Scope::All,
        }
    }

    /// Narrows the selector to one object name (a watch of a single object).
    pub fn and_name(mut self, name: &str) -> Selector {
        self.fields.push((Target::Name, name.to_string(), true));
        self
    }

    /// Whether an object satisfies every requirement.
    ///
    /// # Errors
    /// The object has to be converted for the comparison, and the webhook fails.
    pub fn matches(&self, served: &Served, entry: &Entry) -> ApiResult<bool> {
        if !self.terms.admit(entry.signature) {
            return Ok(false);
        }
        let stored = &served.storage.resource;
        let mut converted = None;
        // Each field is read once, which may unpack the object.
        for group in self.fields.chunk_by(|one, other| one.0 == other.0) {
            let accepts = |value: &str| group.iter().all(|(_, wanted, equal)| (wanted == value) == *equal);
            let is_match = match &group[0].0 {
                Target::Name => accepts(entry.name()),
                Target::Namespace => accepts(entry.namespace()),
                Target::Empty => accepts(""),
                Target::Field(number) => accepts(&stored.fields[*number].value(&entry.field(*number))),
                Target::Converted(number) => {
                    if converted.is_none() {
                        converted = Some(served.present(&entry.object_bytes())?.into_owned());
                    }
                    let text = converted.as_deref().unwrap_or_default();
                    let field = &served.resource.fields[*number];
                    let path: Vec<&str> = field.path.iter().map(String::as_str).collect();
                    let raw = json_scan::path(text, &path).map(|range| &text[range]).unwrap_or_default();
                    accepts(&field.value(raw))
                }
            };
            if !is_match {
                return Ok(false);
            }
        }
        Ok(self.labels.is_empty() || self.labels.matches(&entry.labels()))
    }
}

/// The terms of the requirements that ask for certain values. A signature has no field with its default.
fn required_terms(labels: &[Label], fields: &[(Target, String, bool)], stored: &[Field]) -> RequiredTerms {
    let labels = labels.iter().filter_map(|label| match label {
        Label::In(key, values) => Some(values.iter().map(|value| Signature::of_label(key.as_bytes(), value)).collect()),
        _ => None,
    });
    let fields = fields.iter().filter_map(|requirement| match requirement {
        (Target::Field(number), value, true) if *value != stored[*number].default => {
            Some(vec![Signature::of_field(*number, value)])
        }
        _ => None,
    });
    RequiredTerms::new(labels.chain(fields))
}

/// Whether a text is a label selector.
pub fn is_label_selector(text: &str) -> bool {
    Parser { text, at: 0 }.requirements().is_ok()
}

/// The requirements of a label selector in the form of access reviews; none if it is malformed. Comparisons of numbers
/// have no such form. Leaving one out asks for more access.
pub fn label_requirements(text: &str) -> Vec<Value> {
    let sorted = |mut values: Vec<String>| {
        kelson_common::sort::by(&mut values, String::cmp);
        values.dedup();
        values
    };
    let requirement = |label| match label {
        Label::In(key, values) => Some(json!({"key": key, "operator": "In", "values": sorted(values)})),
        Label::NotIn(key, values) => Some(json!({"key": key, "operator": "NotIn", "values": sorted(values)})),
        Label::Exists(key) => Some(json!({"key": key, "operator": "Exists"})),
        Label::Absent(key) => Some(json!({"key": key, "operator": "DoesNotExist"})),
        Label::Greater(..) | Label::Less(..) => None,
    };
    let mut all: Vec<Value> =
        Parser { text, at: 0 }.requirements().into_iter().flatten().filter_map(requirement).collect();
    kelson_common::sort::by(&mut all, |one, other| one["key"].as_str().cmp(&other["key"].as_str()));
    all
}

/// Whether the parts of a `LabelSelectorRequirement` are valid.
pub fn is_label_requirement(key: &str, operator: &str, values: &[&str]) -> bool {
    let fits = match operator {
        "In" | "NotIn" => !values.is_empty(),
        "Exists" | "DoesNotExist" => values.is_empty(),
        _ => false,
    };
    fits && check_key(key).is_ok() && values.iter().all(|value| check_value(value).is_ok())
}

/// Where the value of a field is.
fn field(served: &Served, name: &str) -> Option<Target> {
    // The old names that kube-apiserver still understands.
    let name = if served.resource.plural == "pods" && name == "spec.host" { "spec.nodeName" } else { name };
    if name == "spec.pool.name" && served.resource.is("resource.k8s.io", "resourceslices") && !versions::since(37) {
        return None;
    }
    let number = served.resource.fields.iter().position(|field| !name.is_empty() && field.name == name)?;
    if served.needs_webhook() {
        return Some(Target::Converted(number));
    }
    let path = &served.resource.fields[number].path;
    served.storage.resource.fields.iter().position(|field| field.path == *path).map(Target::Field)
}

/// Whether a resource is selected by name and namespace alone, as Kubernetes' kinds are unless they say otherwise.
fn has_default_fields(resource: &Resource) -> bool {
    resource.fields.is_empty() && matches!(resource.object, ObjectType::BuiltIn(_))
}

fn unknown_field(resource: &Resource, name: &str) -> StatusError {
    if has_default_fields(resource) {
        let known = "only \"metadata.name\", \"metadata.namespace\"";
        return StatusError::bad_request(format!("\"{name}\" is not a known field selector: {known}"));
    }
    StatusError::bad_request(format!("field label not supported: {name}"))
}

/// The grammar of label selectors (`k8s.io/apimachinery/pkg/labels`).
struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    fn requirements(mut self) -> Result<Vec<Label>, String> {
        let mut found = Vec::new();
        if self.peek().is_empty() {
            return Ok(found);
        }
        loop {
            found.push(self.requirement()?);
            match self.token() {
                "" => return Ok(found),
                "," => {
                    if let next @ ("" | ",") = self.peek() {
                        return Err(format!("found '{next}', expected: identifier after ','"));
                    }
                }
                other => return Err(format!("found '{other}', expected: ',' or 'end of string'")),
            }
        }
    }

    fn requirement(&mut self) -> Result<Label, String> {
        let mut key = self.token();
        let absent = key == "!";
        if absent {
            key = self.token();
        }
        check_key(key)?;
        if absent {
            return Ok(Label::Absent(key.to_string()));
        }
        let key = key.to_string();
        if matches!(self.peek(), "" | ",") {
            return Ok(Label::Exists(key));
        }
        match self.token() {
            "in" => Ok(Label::In(key, self.values()?)),
            "notin" => Ok(Label::NotIn(key, self.values()?)),
            "=" | "==" => Ok(Label::In(key, vec![self.value()?])),
            "!=" => Ok(Label::NotIn(key, vec![self.value()?])),
            operator @ (">" | "<") => {
                let text = self.value()?;
                let bound = text.parse().map_err(|_| {
                    format!("values[0][{key}]: Invalid value: \"{text}\": for 'Gt', 'Lt' operators, the value must be an integer")
                })?;
                Ok(if operator == ">" { Label::Greater(key, bound) } else { Label::Less(key, bound) })
            }
            other => Err(format!("found '{other}', expected: in, notin, =, ==, !=, gt, lt")),
        }
    }

    /// One value, which may be empty.
    fn value(&mut self) -> Result<String, String> {
        if matches!(self.peek(), "" | ",") {
            return Ok(String::new());
        }
        let value = self.token();
        check_value(value)?;
        Ok(value.to_string())
    }

    /// `(a, b)`.
    fn values(&mut self) -> Result<Vec<String>, String> {
        let open = self.token();
        if open != "(" {
            return Err(format!("found '{open}' expected: '('"));
        }
        let mut values = Vec::new();
        loop {
            match self.peek() {
                ")" | "," => values.push(String::new()),
                _ => values.push(self.value()?),
            }
            match self.token() {
                ")" => return Ok(values),
                "," => {}
                other => return Err(format!("found '{other}', expected: ',', or ')'")),
            }
        }
    }

    fn peek(&self) -> &'a str {
        Parser { text: self.text, at: self.at }.token()
    }

    fn token(&mut self) -> &'a str {
        let rest = &self.text[self.at..];
        let trimmed = rest.trim_start_matches([' ', '\t', '\r', '\n']);
        let start = self.at + rest.len() - trimmed.len();
        let length = match trimmed.as_bytes() {
            [b'=', b'=', ..] | [b'!', b'=', ..] => 2,
            [b'(' | b')' | b',' | b'=' | b'!' | b'>' | b'<', ..] => 1,
            _ => trimmed.find(['(', ')', ',', '=', '!', '>', '<', ' ', '\t', '\r', '\n']).unwrap_or(trimmed.len()),
        };
        self.at = start + length;
        &self.text[start..self.at]
    }
}

fn is_name(text: &str) -> bool {
    let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    text.len() <= 63
        && edge(text.as_bytes().first())
        && edge(text.as_bytes().last())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'))
}

fn check_key(key: &str) -> Result<(), String> {
    let (prefix, name) = key.rsplit_once('/').map_or((None, key), |(prefix, name)| (Some(prefix), name));
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.');
    let prefix_fine = prefix.is_none_or(|prefix| (1..=253).contains(&prefix.len()) && prefix.bytes().all(is_plain));
    if prefix_fine && is_name(name) {
        return Ok(());
    }
    Err(format!(
        "<nil>: Invalid value: \"{key}\": name part must consist of alphanumeric characters, '-', '_' or '.', and must \
         start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for \
         validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
    ))
}

fn check_value(value: &str) -> Result<(), String> {
    if value.is_empty() || is_name(value) {
        return Ok(());
    }
    Err(format!(
        "values[0]: Invalid value: \"{value}\": a valid label must be an empty string or consist of alphanumeric \
         characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or \
         'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rand::rngs::SmallRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::registry::{self, Storage};

    #[test]
    fn an_access_review_has_each_value_once_and_in_order() {
        assert_eq!(label_requirements("k in (b,a,b)"), [json!({"key": "k", "operator": "In", "values": ["a", "b"]})]);
    }

    fn pods() -> Arc<Served> {
        let resource = registry::find("", "pods");
        Served::new(resource.clone(), Storage::none(&resource))
    }

    fn parse(labels: &str, fields: &str) -> ApiResult<Selector> {
        Selector::of(&pods(), &Query::parse(&format!("labelSelector={labels}&fieldSelector={fields}")))
    }

    fn pod(text: &str) -> Entry {
        let resource = &registry::find("", "pods");
        let object = kelson_wire::store::Object {
            key: "/registry/pods/default/web-0".into(),
            value: text.to_string().into(),
            mod_revision: 3,
            create_revision: 3,
            lease: 0,
        };
        Entry::new(resource, &object).unwrap()
    }

    fn matches(labels: &str, fields: &str, text: &str) -> bool {
        let pods = pods();
        parse(labels, fields).unwrap().matches(&pods, &pod(text)).unwrap()
    }

    #[test]
    fn label_selectors_follow_the_grammar() {
        let web =
            r#"{"kind":"Pod","metadata":{"labels":{"app":"web","example.com/tier":"2","empty":""},"name":"web-0"}}"#;
        for yes in [
            "",
            "app",
            "app=web",
            "app == web",
            "app!=db",
            "app in (db, web)",
            "app notin (db),example.com/tier",
            "!zone",
            "zone!=a",
            "zone notin (a)",
            "example.com/tier>1",
            "empty=",
            "empty in ()",
        ] {
            assert!(matches(yes, "", web), "{yes}");
        }
        for no in [
            "zone",
            "app=db",
            "app!=web",
            "!app",
            "app in (db)",
            "app notin (web)",
            "example.com/tier<2",
            "app=web,zone",
        ] {
            assert!(!matches(no, "", web), "{no}");
        }
        for bad in ["app=", "app"].map(|_| "a=,").into_iter().chain([
            "=web",
            "app in web",
            "app in (a",
            ",",
            "a b",
            "-x=1",
            "app=we b",
            "x>y",
            "!a=b",
            "app=-",
        ]) {
            let refused = parse(bad, "");
            assert_eq!(refused.expect_err(bad).code(), 400, "{bad}");
        }
    }

    #[test]
    fn selectors_may_have_thousands_of_requirements_and_values() {
        let web = r#"{"metadata":{"labels":{"job":"j2999"},"name":"web-0"},"spec":{"nodeName":"n2999"}}"#;
        let many =
            |prefix: &str, count: usize| (0..count).map(|at| format!("{prefix}{at}")).collect::<Vec<_>>().join(",");
        for (count, is_named) in [(2_999, false), (3_000, true)] {
            assert_eq!(matches(&format!("job in ({})", many("j", count)), "", web), is_named);
            assert_eq!(matches(&many("job!=j", count), "", web), !is_named);
            assert_eq!(matches(&many("!key", count), &many("spec.nodeName!=n", count), web), !is_named);
        }
    }

    #[test]
    fn signatures_rule_out_no_object_that_matches() {
        const LABELS: [&str; 8] = ["", "a=x", "a=", "a in (x,y)", "a!=x", "b=x,a=y", "!a", "b in (,y)"];
        const FIELDS: [&str; 7] = [
            "",
            "spec.nodeName=x",
            "spec.nodeName=",
            "spec.nodeName!=x",
            "spec.hostNetwork=false",
            "spec.hostNetwork=true",
            "status.phase=y,spec.nodeName=x",
        ];
        const VALUES: [&str; 7] = [r#""x""#, r#""y""#, r#""\u0078""#, r#""""#, "null", "true", "false"];
        let pods = pods();
        let mut random = SmallRng::seed_from_u64(1);
        let mut matching = 0;
        let mut ruled_out = 0;
        for _ in 0..2_000 {
            let mut members = |names: &[&str]| {
                let member = |name| Some(format!("\"{name}\":{}", VALUES.get(random.random_range(0..9))?));
                names.iter().filter_map(member).collect::<Vec<_>>().join(",")
            };
            let [labels, spec, status] = [&["a", "b"][..], &["hostNetwork", "nodeName"], &["phase"]].map(&mut members);
            let text = format!(r#"{{"metadata":{{"labels":{{{labels}}}}},"spec":{{{spec}}},"status":{{{status}}}}}"#);
            let entry = pod(&text);
            let selector = parse(LABELS.choose(&mut random).unwrap(), FIELDS.choose(&mut random).unwrap()).unwrap();

            let plain = Selector { terms: RequiredTerms::default(), ..selector.clone() };
            let is_match = plain.matches(&pods, &entry).unwrap();
            assert_eq!(selector.matches(&pods, &entry.deleted(9)).unwrap(), is_match, "{selector:?} {text}");
            matching += usize::from(is_match);
            ruled_out += usize::from(!selector.terms().admit(entry.signature));
        }
        assert!(matching > 100 && ruled_out > 1_000, "{matching} {ruled_out}");
    }

    #[test]
    fn field_selectors_know_defaults_and_negation() {
        let text = r#"{"metadata":{"name":"web-0"},"spec":{"nodeName":"n1","hostNetwork":true},"status":{"phase":"Run\u006eing"}}"#;
        assert!(matches("", "spec.nodeName=n1,status.phase==Running,metadata.namespace=default", text));
        assert!(matches("", "spec.nodeName!=,metadata.name=web-0,spec.hostNetwork=true", text));
        assert!(!matches("", "spec.nodeName=", text));
        assert!(!matches("", "status.phase!=Running", text));
        assert!(matches("", "spec.hostNetwork=false,spec.nodeName=", r#"{"metadata":{}}"#));
        let unknown = parse("", "spec.foo=1").unwrap_err();
        assert_eq!(unknown.message(), "field label not supported: spec.foo");
        assert_eq!(parse("", "spec.foo").unwrap_err().code(), 400);
    }
}
