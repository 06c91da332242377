//! The steps of a scenario.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::PatchKind;
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub name: Option<String>,
    pub namespace: String,
    /// Whether the next step waits until the cluster is quiet.
    pub settles: bool,
    pub timeout: Duration,
    pub action: Action,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Apply(Vec<Manifests>),
    Patch(Patch),
    Delete(Delete),
    Wait(Wait),
    Run(String),
}

/// Objects to apply.
#[derive(Clone, Debug)]
pub enum Manifests {
    /// A file or a folder.
    Path(PathBuf),
    Inline(Value),
}

#[derive(Clone, Debug)]
pub(crate) struct Patch {
    pub object: ObjectName,
    /// That of the API group; the preferred one by default.
    pub version: Option<String>,
    pub subresource: String,
    pub kind: PatchKind,
    pub body: Value,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "KIND/NAME, or a map with object and cascade")]
pub(crate) struct Delete {
    pub object: ObjectName,
    #[serde(default)]
    pub cascade: Cascade,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, serde::Serialize)]
#[serde(rename_all(deserialize = "lowercase"))]
pub(crate) enum Cascade {
    #[default]
    Background,
    Foreground,
    Orphan,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "KIND/NAME, or a map with object and condition, fields or absent")]
pub(crate) struct Wait {
    pub object: ObjectName,
    /// `TYPE` or `TYPE=STATUS`.
    pub condition: Option<String>,
    /// A part of the object.
    pub fields: Option<serde_json::Map<String, Value>>,
    #[serde(default)]
    pub absent: bool,
}

/// `KIND/NAME`, with the kind as kubectl takes it.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct ObjectName {
    pub kind: String,
    pub name: String,
}

impl TryFrom<String> for ObjectName {
    type Error = String;

    fn try_from(text: String) -> Result<ObjectName, String> {
        let is_valid = |part: &str| !part.is_empty() && !part.contains(['/', '?', '#', '%', '*', ' ']);
        let parts = text.split_once('/').filter(|(kind, name)| is_valid(kind) && is_valid(name));
        let (kind, name) = parts.ok_or_else(|| format!("{text:?} must be KIND/NAME, such as deployment/web"))?;
        Ok(ObjectName { kind: kind.into(), name: name.into() })
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

impl fmt::Display for Manifests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Manifests::Path(path) => write!(f, "{}", path.file_name().unwrap_or(path.as_os_str()).display()),
            Manifests::Inline(object) => {
                let object = PartialObjectMetadata::of(object);
                write!(f, "{}/{}", object.kind().to_lowercase(), object.metadata().name())
            }
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.name, &self.action) {
            (Some(name), _) => f.write_str(name),
            (_, Action::Apply(all)) => {
                write!(f, "apply {}", Vec::from_iter(all.iter().map(Manifests::to_string)).join(", "))
            }
            (_, Action::Patch(patch)) => write!(f, "patch {}", patch.object),
            (_, Action::Delete(delete)) => write!(f, "delete {}", delete.object),
            (_, Action::Wait(wait)) if wait.absent => write!(f, "wait until {} is gone", wait.object),
            (_, Action::Wait(wait)) => write!(f, "wait for {}", wait.object),
            (_, Action::Run(command)) => write!(f, "run {:.60}", command.lines().next().unwrap_or_default()),
        }
    }
}
