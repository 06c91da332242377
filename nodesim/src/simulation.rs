//! The settings of the simulation: one ConfigMap, which the section `simulation` of a cluster file fills.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) const NAMESPACE: &str = "kube-system";
pub(crate) const NAME: &str = "kelson-simulation";
pub(crate) const KEY: &str = "simulation.yaml";
/// Each start of a container searches the rules.
const MAX_RULES: usize = 1_000;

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
    pub log: Vec<String>,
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
    /// Why the ConfigMap cannot be used. No container starts then, and no call is skipped.
    pub error: Option<String>,
}

impl SimulationSettings {
    /// Parses the section. The error begins with the path of the field.
    fn parse(section: &Value) -> Result<SimulationSettings, String> {
        let mut settings = SimulationSettings::default();
        if section.is_null() {
            return Ok(settings);
        }

        for (field, value) in section.as_object().ok_or("simulation: expected the fields strict, calls and images")? {
            let invalid = |why: &str| format!("simulation.{field}: {why}");
            match field.as_str() {
                "strict" => settings.strict = value.as_bool().ok_or_else(|| invalid("expected true or false"))?,
                "calls" => {
                    settings.calls = CallPolicy::deserialize(value).map_err(|_| invalid("expected skip or fail"))?
                }
                "images" => {
                    let rules = value.as_array().filter(|rules| rules.len() <= MAX_RULES);
                    let rules =
                        rules.ok_or_else(|| invalid(&format!("expected a list of at most {MAX_RULES} rules")))?;
                    for (index, rule) in rules.iter().enumerate() {
                        let rule =
                            ImageRule::parse(rule).map_err(|why| format!("simulation.images[{index}]: {why}"))?;
                        settings.images.push(rule);
                    }
                }
                _ => return Err(invalid("unknown field, expected strict, calls or images")),
            }
        }
        Ok(settings)
    }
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
