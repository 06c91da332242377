//! Reads a scenario strictly. Errors have the line of the setting or step.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kelson_common::duration::GoDuration;
use kelson_common::yaml::{self, EventData, YamlNode, YamlValue};
use kelson_kube::KubernetesVersion;
use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::PatchKind;
use serde::Deserialize;
use serde_json::{Map, Value, from_value, json};

use super::step::{Action, Manifests, ObjectName, Patch, Step, Wait};
use super::{Case, OperatorSettings, Scenario};

const KEYS: [&str; 12] = [
    "nodes",
    "kubernetesVersion",
    "namespace",
    "controllers",
    "operator",
    "simulation",
    "drift",
    "secondObject",
    "setup",
    "steps",
    "cases",
    "ignore",
];
const DEFAULT_NODES: u32 = 3;
/// Each run registers its nodes again.
const MAX_NODES: u32 = 1_000;
/// Each case has a copy of the common steps.
const MAX_CASES: usize = 100;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const UNSETTLED_END: &str = "the final state is always compared; remove `settle: false`";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a map with apply, patch, delete, wait or run")]
struct StepFields {
    apply: Option<Value>,
    patch: Option<PatchFields>,
    delete: Option<Value>,
    wait: Option<Value>,
    run: Option<String>,
    name: Option<String>,
    namespace: Option<String>,
    settle: Option<bool>,
    timeout: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a map with object, and merge, json or strategic")]
struct PatchFields {
    object: ObjectName,
    version: Option<String>,
    #[serde(default)]
    subresource: String,
    merge: Option<Value>,
    json: Option<Value>,
    strategic: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a map with name and steps")]
struct CaseFields {
    name: String,
    steps: Vec<Value>,
}

/// The keys of a file, and the tree that has their lines.
struct Document {
    fields: Map<String, Value>,
    tree: YamlNode,
}

impl Scenario {
    /// Reads the text of a scenario file that is in `folder`.
    ///
    /// # Errors
    /// The first mistake, with its line.
    pub fn parse(text: &str, folder: &Path) -> Result<Scenario> {
        let mut document = Document::parse(text)?;
        let mut common = document.fields.clone();
        common.remove("cases");
        let namespace = document.take("namespace", |value| Ok(from_value::<String>(value)?))?;
        let namespace = namespace.unwrap_or("default".into());
        let setup = document.take_list("setup", |value| step(value, folder, &namespace))?;
        let steps = document.take_list("steps", |value| step(value, folder, &namespace))?;
        let cases = document.take_list("cases", |value| case(value, folder, &namespace))?;

        if cases.is_empty() {
            let last = steps.last().context("`steps` needs at least one step, such as `- apply: sample.yaml`")?;
            let place = document.place("steps", Some(steps.len() - 1));
            ensure!(last.settles, "{place}: {UNSETTLED_END}");
        }
        ensure!(cases.len() <= MAX_CASES, "{}: at most {MAX_CASES} are allowed", document.place("cases", None));
        for (index, (fields, _)) in cases.iter().enumerate() {
            let is_repeated = cases[..index].iter().any(|(earlier, _)| earlier.name == fields.name);
            ensure!(!is_repeated, "{}: an earlier case has this name", document.place("cases", Some(index)));
        }

        let mut scenario = Scenario {
            folder: folder.into(),
            nodes: document.take("nodes", nodes)?.unwrap_or(DEFAULT_NODES),
            kubernetes_version: document.take("kubernetesVersion", version)?,
            controllers: document.take("controllers", |value| Ok(from_value(value)?))?,
            operator: document.take("operator", operator)?.unwrap_or_default(),
            ignore: document.take_list("ignore", |value| Ok(from_value(value)?))?,
            simulation: document.take("simulation", Ok)?.unwrap_or_default(),
            drift: document.take("drift", |value| Ok(from_value(value)?))?,
            second_object: document.take("secondObject", |value| Ok(from_value(value)?))?,
            cases: Vec::new(),
            first_step_with_faults: 0,
            namespace,
            setup,
            steps,
        };
        let continued = |(index, (fields, steps))| scenario.continued(index, &common, fields, steps);
        scenario.cases = cases.into_iter().enumerate().map(continued).collect::<Result<_>>()?;
        Ok(scenario)
    }

    /// The case with this index. `common` has the keys of the file without its cases.
    fn continued(
        &self,
        index: usize,
        common: &Map<String, Value>,
        fields: CaseFields,
        steps: Vec<Step>,
    ) -> Result<Case> {
        let mut scenario = self.clone();
        scenario.first_step_with_faults = if index == 0 { 0 } else { self.steps.len() + 1 };
        scenario.steps.extend(steps);

        let mut all = common.get("steps").and_then(Value::as_array).cloned().unwrap_or_default();
        all.extend(fields.steps);
        let mut document = common.clone();
        document.insert("steps".into(), all.into());
        let text = String::from_utf8(yaml::from_json(&document.into())?)?;
        Ok(Case { name: fields.name, scenario, text })
    }
}

impl Document {
    fn parse(text: &str) -> Result<Document> {
        let converted = yaml::to_json(text.as_bytes())?;
        ensure!(converted.duplicates.is_empty(), "{}", converted.duplicates.join("; "));
        let Value::Object(fields) = converted.value else { bail!("a scenario is a map with the key `steps`") };
        ensure!(!has_further_document(text), "a scenario is one YAML document; put manifests below `apply`");

        let document = Document { fields, tree: yaml::parse(text, yaml::MAX_DEPTH)? };
        if let Some(key) = document.fields.keys().find(|key| !KEYS.contains(&key.as_str())) {
            bail!("{}: unknown key; use {}", document.place(key, None), KEYS.join(", "));
        }
        Ok(document)
    }

    /// Names a key, or an item of its list.
    fn place(&self, key: &str, index: Option<usize>) -> String {
        let pairs = if let YamlValue::Map(pairs) = &self.tree.value { &pairs[..] } else { &[] };
        let is_key = |node: &YamlNode| matches!(&node.value, YamlValue::Scalar(scalar) if scalar.text == key);
        let Some((name, content)) = pairs.iter().find(|(name, _)| is_key(name)) else { return key.into() };

        let items = if let YamlValue::List(items) = &content.value { &items[..] } else { &[] };
        let line = index.and_then(|index| items.get(index)).unwrap_or(name).line;
        format!("line {line}: {key}")
    }

    fn take<T>(&mut self, key: &str, read: impl Fn(Value) -> Result<T>) -> Result<Option<T>> {
        let value = self.fields.remove(key).filter(|value| !value.is_null());
        value.map(read).transpose().with_context(|| self.place(key, None))
    }

    fn take_list<T>(&mut self, key: &str, read: impl Fn(Value) -> Result<T>) -> Result<Vec<T>> {
        let items: Vec<Value> = self.take(key, |value| Ok(from_value(value)?))?.unwrap_or_default();
        (0..).zip(items).map(|(index, item)| read(item).with_context(|| self.place(key, Some(index)))).collect()
    }
}

/// An empty document after a last `---` does not count.
fn has_further_document(text: &str) -> bool {
    let events = yaml::events(text.as_bytes()).map_while(Result::ok).map(|event| event.data);
    let mut rest = events.skip_while(|data| !matches!(data, EventData::DocumentEnd { .. }));
    rest.any(|data| matches!(data, EventData::Scalar { value, .. } if !value.is_empty()))
}

/// Takes `false` and `30` as texts.
fn quote_scalar(value: &mut Value) {
    if value.is_boolean() || value.is_number() {
        *value = value.to_string().into();
    }
}

/// A key without a value would have no effect.
fn refuse_empty(value: &Value) -> Result<()> {
    let empty = value.as_object().into_iter().flatten().find(|(_, value)| value.is_null() || *value == "");
    empty.map_or(Ok(()), |(key, _)| bail!("`{key}` is empty; give it a value, or remove it"))
}

fn nodes(value: Value) -> Result<u32> {
    let nodes = from_value(value).ok().filter(|nodes| *nodes <= MAX_NODES);
    nodes.with_context(|| format!("must be a number from 0 to {MAX_NODES}"))
}

fn version(value: Value) -> Result<String> {
    let text = value.as_str().context("must be in quotes, such as \"1.35\"")?;
    text.parse::<KubernetesVersion>()?;
    Ok(text.into())
}

fn operator(mut value: Value) -> Result<OperatorSettings> {
    value.get_mut("env").and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut).for_each(quote_scalar);
    let settings: OperatorSettings = from_value(value)?;
    ensure!(settings.pod.is_some() || settings.container.is_none(), "`container` needs `pod`");
    Ok(settings)
}

fn case(value: Value, folder: &Path, namespace: &str) -> Result<(CaseFields, Vec<Step>)> {
    refuse_empty(&value)?;
    let fields: CaseFields = from_value(value)?;
    let read = |(number, value): (usize, &Value)| {
        step(value.clone(), folder, namespace).with_context(|| format!("step {number} of the case"))
    };
    let steps: Vec<Step> = (1..).zip(&fields.steps).map(read).collect::<Result<_>>()?;
    ensure!(steps.last().context("a case needs at least one step")?.settles, UNSETTLED_END);
    Ok((fields, steps))
}

fn step(mut value: Value, folder: &Path, namespace: &str) -> Result<Step> {
    refuse_empty(&value)?;
    value.get_mut("timeout").into_iter().for_each(quote_scalar);
    let fields: StepFields = from_value(value)?;
    let action = match (fields.apply, fields.patch, fields.delete, fields.wait, fields.run) {
        (Some(value), None, None, None, None) => Action::Apply(manifests(value, folder).context("apply")?),
        (None, Some(fields), None, None, None) => Action::Patch(patch(fields)?),
        (None, None, Some(value), None, None) => Action::Delete(from_value(long_form(value)).context("delete")?),
        (None, None, None, Some(value), None) => Action::Wait(wait(value).context("wait")?),
        (None, None, None, None, Some(command)) => Action::Run(command),
        _ => bail!("a step needs exactly one of apply, patch, delete, wait and run"),
    };

    let timeout = fields.timeout.as_deref().map(GoDuration::parse).transpose().context("timeout")?;
    let timeout = timeout.map_or(DEFAULT_TIMEOUT, GoDuration::std);
    ensure!(!timeout.is_zero(), "timeout must be greater than zero");
    let namespace = fields.namespace.unwrap_or(namespace.into());
    Ok(Step { name: fields.name, namespace, settles: fields.settle.unwrap_or(true), timeout, action })
}

fn long_form(value: Value) -> Value {
    if value.is_string() { json!({"object": value}) } else { value }
}

fn manifests(value: Value, folder: &Path) -> Result<Vec<Manifests>> {
    let items = if let Value::Array(items) = value { items } else { vec![value] };
    ensure!(!items.is_empty(), "name a file, a folder or an object");
    let read = |item: Value| {
        if let Some(path) = item.as_str().map(|path| folder.join(path)) {
            ensure!(path.exists(), "{} does not exist; paths are relative to the scenario", path.display());
            return Ok(Manifests::Path(path));
        }
        let object = PartialObjectMetadata::of(&item);
        let is_complete = ![object.api_version(), object.kind(), object.metadata().name()].contains(&"");
        ensure!(is_complete, "an object needs apiVersion, kind and metadata.name");
        Ok(Manifests::Inline(item))
    };
    items.into_iter().map(read).collect()
}

fn patch(fields: PatchFields) -> Result<Patch> {
    let (kind, body) = match (fields.merge, fields.json, fields.strategic) {
        (Some(body), None, None) => (PatchKind::Merge, body),
        (None, Some(body), None) => (PatchKind::Json, body),
        (None, None, Some(body)) => (PatchKind::Strategic, body),
        _ => bail!("a patch needs exactly one of merge, json and strategic"),
    };
    let is_version = |text: &String| !text.is_empty() && text.chars().all(|letter| letter.is_ascii_alphanumeric());
    ensure!(fields.version.iter().all(is_version), "version must be one such as v1beta1, without the group");
    Ok(Patch { object: fields.object, version: fields.version, subresource: fields.subresource, kind, body })
}

fn wait(value: Value) -> Result<Wait> {
    refuse_empty(&value)?;
    let wait: Wait = from_value(long_form(value))?;
    let expects_content = wait.condition.is_some() || wait.fields.is_some();
    ensure!(!(wait.absent && expects_content), "`absent` excludes `condition` and `fields`");
    Ok(wait)
}
