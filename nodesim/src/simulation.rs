//! The settings of the simulation: one ConfigMap, which the section `simulation` of a cluster file fills.

pub(crate) mod answers;

use std::sync::Arc;

use http::{Method, Uri};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::answers::{CalledPod, ExecRule, HttpRule};
use crate::Millis;
use crate::plan::image;

pub(crate) const NAMESPACE: &str = "kube-system";
pub(crate) const NAME: &str = "kelson-simulation";
pub(crate) const KEY: &str = "simulation.yaml";
/// Each start of a container, and each call, searches the rules of its list.
const MAX_RULES: usize = 1_000;
const FIELDS: &str = "strict, calls, images, exec, http and probeDelays";

/// What becomes of webhook, conversion and APIService calls to a pod that is only simulated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum CallPolicy {
    #[default]
    Skip,
    Fail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum ImageBehavior {
    /// The program runs until it is stopped.
    Server,
    /// The program exits.
    Job,
    /// The image cannot be pulled.
    Missing,
}

/// What the user states about some images.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ImageRule {
    image: String,
    /// Pattern of command and arguments, joined by spaces.
    command: Option<String>,
    pub behavior: Option<ImageBehavior>,
    pub exit_code: Option<u8>,
    pub seconds: Option<u32>,
    #[serde(default)]
    pub log: Arc<[String]>,
    /// `USER` of the image.
    pub user: Option<String>,
}

impl ImageRule {
    fn parse(value: &Value) -> Result<ImageRule, String> {
        let rule = ImageRule::deserialize(value).map_err(|error| error.to_string())?;
        let is_job = rule.behavior == Some(ImageBehavior::Job);
        let runs = is_job || rule.behavior == Some(ImageBehavior::Server);

        let mistakes = [
            (rule.image.is_empty(), "image must not be empty"),
            (rule.behavior.is_none() && rule.user.is_none(), "set behavior (server, job or missing), or user"),
            (
                !is_job && (rule.exit_code.is_some() || rule.seconds.is_some()),
                "exitCode and seconds need behavior: job",
            ),
            (!runs && !rule.log.is_empty(), "log needs behavior: server or job"),
            (rule.behavior == Some(ImageBehavior::Missing) && rule.user.is_some(), "a missing image has no user"),
        ];
        match mistakes.into_iter().find(|(applies, _)| *applies) {
            Some((_, mistake)) => Err(mistake.into()),
            None => Ok(rule),
        }
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct SimulationSettings {
    /// Whether a container fails if its result would be guessed.
    pub strict: bool,
    pub calls: CallPolicy,
    images: Vec<ImageRule>,
    exec: Vec<ExecRule>,
    http: Vec<HttpRule>,
    skips_probe_delays: bool,
    /// Why the ConfigMap cannot be used. No container starts then, and no call is skipped.
    pub error: Option<String>,
}

impl SimulationSettings {
    /// The settings in the text of the ConfigMap.
    pub fn read(text: Option<&String>) -> SimulationSettings {
        let parse = || {
            let text = text.ok_or_else(|| format!("the key {KEY} is missing"))?;
            let converted = kelson_common::yaml::to_json(text.as_bytes()).map_err(|error| error.to_string())?;
            match converted.duplicates.into_iter().next() {
                Some(duplicate) => Err(duplicate),
                None => SimulationSettings::parse(&converted.value),
            }
        };
        parse().unwrap_or_else(|why| SimulationSettings {
            calls: CallPolicy::Fail,
            error: Some(format!("correct the ConfigMap {NAMESPACE}/{NAME}: {why}")),
            ..SimulationSettings::default()
        })
    }

    /// The first rule for a container with this image, command and arguments.
    pub fn rule(&self, image: &str, argv: &[Box<str>]) -> Option<&ImageRule> {
        if self.images.is_empty() {
            return None;
        }
        let names = image::spellings(image);
        let command = argv.join(" ");
        self.images.iter().find(|rule| {
            names.iter().any(|name| matches(&rule.image, name))
                && rule.command.as_ref().is_none_or(|pattern| matches(pattern, &command))
        })
    }

    /// The first rule for a command.
    pub fn exec_rule(&self, pod: &CalledPod, container: &str, argv: &[String]) -> Option<&ExecRule> {
        let command = argv.join(" ");
        self.exec.iter().find(|rule| rule.applies(pod, container, &command))
    }

    /// The first rule for a request.
    pub fn http_rule(&self, pod: &CalledPod, port: u16, method: &Method, uri: &Uri) -> Option<&HttpRule> {
        self.http.iter().find(|rule| rule.applies(pod, port, method, uri))
    }

    /// Whether a rule names this port of a pod.
    pub fn opens_port(&self, pod: &CalledPod, port: u16) -> bool {
        self.http.iter().any(|rule| rule.opens(pod, port))
    }

    /// The time from which the initial delays of probes count, for a container that has started at `since`.
    pub fn probe_start(&self, since: Millis) -> Millis {
        if self.skips_probe_delays { 0 } else { since }
    }

    /// Parses the section. The error begins with the path of the field.
    fn parse(section: &Value) -> Result<SimulationSettings, String> {
        let mut settings = SimulationSettings::default();
        if section.is_null() {
            return Ok(settings);
        }

        for (field, value) in section.as_object().ok_or_else(|| format!("simulation: expected the fields {FIELDS}"))? {
            let invalid = |why: &str| format!("simulation.{field}: {why}");
            let flag = || value.as_bool().ok_or_else(|| invalid("expected true or false"));
            match field.as_str() {
                "strict" => settings.strict = flag()?,
                "probeDelays" => settings.skips_probe_delays = !flag()?,
                "calls" => {
                    settings.calls = CallPolicy::deserialize(value).map_err(|_| invalid("expected skip or fail"))?
                }
                "images" => settings.images = parse_rules(field, value, ImageRule::parse)?,
                "exec" => settings.exec = parse_rules(field, value, ExecRule::parse)?,
                "http" => settings.http = parse_rules(field, value, HttpRule::parse)?,
                _ => return Err(invalid(&format!("unknown field; the fields are {FIELDS}"))),
            }
        }
        Ok(settings)
    }
}

fn parse_rules<T>(field: &str, list: &Value, parse: fn(&Value) -> Result<T, String>) -> Result<Vec<T>, String> {
    let rules = list.as_array().filter(|rules| rules.len() <= MAX_RULES);
    let rules = rules.ok_or_else(|| format!("simulation.{field}: expected a list of at most {MAX_RULES} rules"))?;
    let parse_one = |(index, rule)| parse(rule).map_err(|why| format!("simulation.{field}[{index}]: {why}"));
    rules.iter().enumerate().map(parse_one).collect()
}

/// Whether a text matches a pattern in which `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = text.strip_prefix(first).and_then(|text| text.strip_suffix(last)) else { return false };
    middle.split('*').try_fold(inner, |inner, part| Some(inner.split_once(part)?.1)).is_some()
}

/// Returns the ConfigMap that gives a cluster the settings in the section `simulation` of a cluster file.
///
/// # Errors
/// The section has a mistake. The text names the field.
pub fn simulation_config_map(section: &Value) -> Result<Value, String> {
    SimulationSettings::parse(section)?;
    let text = kelson_common::yaml::from_json(section).map_err(|error| format!("simulation: {error}"))?;

    Ok(json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": NAMESPACE, "name": NAME},
        "data": {KEY: String::from_utf8_lossy(&text)},
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_named_and_stops_all_skips() {
        for (text, expected) in [
            ("strikt: true", "simulation.strikt: unknown field"),
            ("strict: 1", "simulation.strict: expected true or false"),
            ("calls: ignore", "simulation.calls: expected skip or fail"),
            ("calls: fail\ncalls: skip", "already set"),
            ("images: [{image: a}]", "simulation.images[0]: set behavior"),
            ("images: [{image: a, behavior: server, exitCode: 1}]", "need behavior: job"),
            ("images: [{image: a, behavior: job, code: 1}]", "unknown field `code`"),
            ("exec: [{stdout: a}]", "simulation.exec[0]: missing field `command`"),
            ("exec: [{command: a, exitCode: 256}]", "simulation.exec[0]: invalid value"),
            ("http: [{path: api}]", "simulation.http[0]: path must begin with /"),
            ("http: [{path: /, status: 101}]", "status must be from 200"),
            ("[]", "expected the fields"),
        ] {
            let settings = SimulationSettings::read(Some(&text.into()));
            assert!(settings.error.as_ref().is_some_and(|error| error.contains(expected)), "{settings:?}");
            assert_eq!(settings.calls, CallPolicy::Fail);
        }
    }

    #[test]
    fn the_first_rule_for_any_spelling_of_an_image_applies() {
        let rules = [
            json!({"image": "app", "command": "*migrate*", "user": "1"}),
            json!({"image": "app:2", "user": "2"}),
            json!({"image": "ghcr.io/*", "user": "3"}),
        ];
        let map = simulation_config_map(&json!({"images": rules})).unwrap();
        let settings = SimulationSettings::read(map["data"][KEY].as_str().map(String::from).as_ref());
        let user = |image: &str, command: &str| settings.rule(image, &[command.into()])?.user.as_deref();

        assert_eq!(user("docker.io/library/app:2", "/app migrate"), Some("1"));
        assert_eq!(
            [user("app:2", ""), user("app:2@sha256:ab", ""), user("ghcr.io/a/b", "")],
            ["2", "2", "3"].map(Some)
        );
        assert_eq!([user("app:3", ""), user("other/app:2", "")], [None, None]);
    }

    #[test]
    fn the_first_rule_that_selects_a_call_answers_it() {
        let text = "exec:
- {command: 'dbctl role', pod: '*-0', stdout: primary}
- {command: '*dbctl *', container: db, image: db, stdout: replica}
http:
- {path: '/state?full=*', method: post, status: 201}
- {path: /state, port: 81, body: {ok: true}}";
        let settings = SimulationSettings::read(Some(&text.into()));
        let pod = |name: &str, image: &str| CalledPod {
            name: name.into(),
            images: [image.into()].into(),
            ..CalledPod::default()
        };

        let output = |pod: CalledPod, container| {
            settings.exec_rule(&pod, container, &["dbctl", "role"].map(String::from)).map(|rule| rule.stdout.as_str())
        };
        assert_eq!(output(pod("db-0", "db:2"), "db"), Some("primary"));
        assert_eq!(output(pod("db-1", "db:2"), "db"), Some("replica"));
        assert_eq!([output(pod("db-1", "web"), "db"), output(pod("db-1", "db"), "web")], [None, None]);

        let pod = pod("db-0", "db");
        let response = |port, method, uri| {
            let (status, _, body) = settings.http_rule(&pod, port, &method, &Uri::from_static(uri))?.response();
            Some((status.as_u16(), body))
        };
        assert_eq!(response(80, Method::POST, "/state?full=1"), Some((201, String::new())));
        assert_eq!(response(81, Method::GET, "/state?full=1"), Some((200, r#"{"ok":true}"#.into())));
        assert_eq!(response(80, Method::GET, "/state"), None);
        assert_eq!([80, 81].map(|port| settings.opens_port(&pod, port)), [false, true]);
    }

    fn backtracks(pattern: &[u8], text: &[u8]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some((b'*', rest)) => (0..=text.len()).any(|at| backtracks(rest, &text[at..])),
            Some((first, rest)) => text.first() == Some(first) && backtracks(rest, &text[1..]),
        }
    }

    proptest::proptest! {
        #[test]
        fn patterns_match_as_with_backtracking(pattern in "[ab*]{0,6}", text in "[ab]{0,6}") {
            assert_eq!(matches(&pattern, &text), backtracks(pattern.as_bytes(), text.as_bytes()));
        }
    }
}
