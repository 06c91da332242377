//! Messages and limits that both sides share. The types have no `Debug`, because they hold Secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The protocol inside of SPDY. A real kubelet refuses it.
pub(crate) const PROTOCOL: &str = "v1.run.kelson.dev";
/// Header of a stream with the port that it is for.
pub(crate) const PORT: &str = "port";
/// Longest line of the first stream, in bytes.
pub(crate) const MAX_EVENT: usize = 64 << 20;
/// A connection whose reader takes nothing for this long is closed, because SPDY holds up all others meanwhile.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A message of the kubelet.
#[derive(PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum SetupEvent {
    /// The container cannot start yet, for this reason.
    Waiting(String),
    /// The first setup, or one with changed files.
    Ready(ContainerSetup),
    /// The process must stop, for this reason.
    Ended(String),
}

/// What a kubelet gives a container.
#[derive(Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ContainerSetup {
    /// Command and arguments without the name of the program.
    pub arguments: Vec<String>,
    pub variables: BTreeMap<String, String>,
    pub volumes: BTreeMap<String, MountedVolume>,
    pub mounts: Vec<VolumeMount>,
}

/// The content of a volume.
#[derive(PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum MountedVolume {
    /// Files by their paths in the volume.
    Files(BTreeMap<String, MountedFile>),
    /// A source is missing at present, so the earlier files stay.
    Unchanged,
    EmptyDir,
    /// The simulation has no content for it, as for a persistent volume.
    NotSimulated,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[non_exhaustive]
pub struct MountedFile {
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    pub content: Vec<u8>,
    /// Permission bits.
    pub mode: u32,
}

#[derive(PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct VolumeMount {
    pub volume: String,
    pub path: String,
    /// Empty for the whole volume.
    pub sub_path: String,
    pub is_read_only: bool,
}

fn encode<S: Serializer>(content: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(content))
}

fn decode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}
