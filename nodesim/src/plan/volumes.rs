//! Compiled volumes of pods: what they contain.

use kelson_wire::kube::ObjectMeta;

use crate::plan::trust_bundle::BundleFile;
use crate::plan::variables::DownwardField;
use crate::sources::SourceKind;
use crate::view;

/// Compiled volume. Pods of one template share it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct VolumePlan {
    pub name: Box<str>,
    pub content: VolumeContent,
    /// Permission bits by path. The empty path stands for all other files.
    modes: Box<[(Box<str>, u32)]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum VolumeContent {
    /// ConfigMaps, Secrets, fields of the pod and tokens.
    Files(Box<[FileSource]>),
    /// Volume of this claim.
    Claim(Box<str>),
    /// Volume of the claim `POD-VOLUME`.
    EphemeralClaim,
    /// Files that the pod's own containers write.
    EmptyDir,
    /// Directory of the node.
    HostPath(Box<str>),
    /// Inline volume of this CSI driver.
    Inline(Box<str>),
    /// Not simulated.
    Other,
}

/// Source of files of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum FileSource {
    Object {
        kind: SourceKind,
        name: Box<str>,
        /// Keys with their paths. Without entries each key is a file.
        items: Box<[(Box<str>, Box<str>)]>,
        optional: bool,
    },
    Field {
        path: Box<str>,
        field: DownwardField,
    },
    TrustBundle(BundleFile),
    Token {
        path: Box<str>,
        audience: Box<str>,
        expiration_seconds: i64,
    },
}

/// Mount of a volume in a container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Mount {
    /// Index of the volume in the plan.
    pub volume: usize,
    pub path: Box<str>,
    pub sub_path: Box<str>,
    /// Whether `sub_path` can refer to variables.
    pub is_expression: bool,
    pub is_read_only: bool,
}

/// Life of tokens without an own one, in seconds.
const TOKEN_LIFE: i64 = 3600;
const DEFAULT_MODE: u32 = 0o644;

fn items(items: &[view::KeyPath]) -> Box<[(Box<str>, Box<str>)]> {
    items.iter().map(|item| (item.key.as_str().into(), item.path.as_str().into())).collect()
}

fn object(kind: SourceKind, source: &view::ObjectSource) -> FileSource {
    let name = if source.secret_name.is_empty() { &source.name } else { &source.secret_name };
    FileSource::Object { kind, name: name.as_str().into(), items: items(&source.items), optional: source.optional }
}

fn fields<'a>(source: &'a view::DownwardApi, meta: &'a ObjectMeta) -> impl Iterator<Item = FileSource> + 'a {
    source.items.iter().filter_map(|item| {
        let field = DownwardField::of(item.field_ref.as_ref(), item.resource_field_ref.as_ref())?.resolved(meta);
        Some(FileSource::Field { path: item.path.as_str().into(), field })
    })
}

/// The permission bits that a volume sets, those of single files first.
fn modes(volume: &view::Volume) -> Box<[(Box<str>, u32)]> {
    let projections = || volume.projected.iter().flat_map(|projected| &projected.sources);
    let objects = || {
        let projected = projections().flat_map(|source| [&source.config_map, &source.secret]);
        projected.chain([&volume.config_map, &volume.secret]).flatten()
    };
    let fields = || projections().map(|source| &source.downward_api).chain([&volume.downward_api]).flatten();

    let defaults = objects().map(|source| source.default_mode).chain(fields().map(|source| source.default_mode));
    let defaults = defaults.chain(volume.projected.iter().map(|source| source.default_mode));
    let default = defaults.flatten().find(|mode| *mode != i64::from(DEFAULT_MODE));

    let of_keys = objects().flat_map(|source| &source.items).map(|item| (item.path.as_str(), item.mode));
    let of_fields = fields().flat_map(|source| &source.items).map(|item| (item.path.as_str(), item.mode));
    let all = of_keys.chain(of_fields).chain([("", default)]);
    all.filter_map(|(path, mode)| u32::try_from(mode?).ok().map(|mode| (path.into(), mode))).collect()
}

impl VolumePlan {
    /// Compiles a volume.
    pub fn of(volume: &view::Volume, meta: &ObjectMeta) -> VolumePlan {
        let mut files = Vec::new();
        files.extend(volume.config_map.as_ref().map(|source| object(SourceKind::ConfigMap, source)));
        files.extend(volume.secret.as_ref().map(|source| object(SourceKind::Secret, source)));
        files.extend(volume.downward_api.iter().flat_map(|source| fields(source, meta)));
        for source in volume.projected.iter().flat_map(|projected| &projected.sources) {
            files.extend(source.config_map.as_ref().map(|source| object(SourceKind::ConfigMap, source)));
            files.extend(source.secret.as_ref().map(|source| object(SourceKind::Secret, source)));
            files.extend(source.downward_api.iter().flat_map(|source| fields(source, meta)));
            files.extend(source.cluster_trust_bundle.as_ref().map(BundleFile::of).map(FileSource::TrustBundle));
            files.extend(source.service_account_token.as_ref().map(|token| FileSource::Token {
                path: token.path.as_str().into(),
                audience: token.audience.as_str().into(),
                expiration_seconds: token.expiration_seconds.unwrap_or(TOKEN_LIFE),
            }));
        }
        let content = match volume {
            view::Volume { persistent_volume_claim: Some(source), .. } => {
                VolumeContent::Claim(source.claim_name.as_str().into())
            }
            view::Volume { ephemeral: Some(_), .. } => VolumeContent::EphemeralClaim,
            _ if !files.is_empty() => VolumeContent::Files(files.into()),
            view::Volume { host_path: Some(source), .. } => VolumeContent::HostPath(source.path.as_str().into()),
            view::Volume { empty_dir: Some(_), .. } => VolumeContent::EmptyDir,
            view::Volume { csi: Some(source), .. } => VolumeContent::Inline(source.driver.as_str().into()),
            _ => VolumeContent::Other,
        };
        VolumePlan { name: volume.name.as_str().into(), content, modes: modes(volume) }
    }

    /// The permission bits of a file.
    pub fn mode(&self, path: &str) -> u32 {
        self.modes
            .iter()
            .find(|(known, _)| known.is_empty() || **known == *path)
            .map_or(DEFAULT_MODE, |(_, mode)| *mode)
    }

    /// Whether the volume contains labels or annotations of the pod.
    pub fn uses_metadata(&self) -> bool {
        let VolumeContent::Files(files) = &self.content else { return false };
        files.iter().any(|file| matches!(file, FileSource::Field { field: DownwardField::Text(_), .. }))
    }

    /// Whether files that containers write are remembered.
    pub fn is_writable(&self) -> bool {
        matches!(self.content, VolumeContent::EmptyDir | VolumeContent::HostPath(_))
    }

    /// Whether a node needs other objects to mount the volume.
    pub fn has_sources(&self) -> bool {
        match &self.content {
            VolumeContent::Files(files) => {
                files.iter().any(|file| matches!(file, FileSource::Object { .. } | FileSource::TrustBundle(_)))
            }
            VolumeContent::Claim(_) | VolumeContent::EphemeralClaim | VolumeContent::Inline(_) => true,
            VolumeContent::EmptyDir | VolumeContent::HostPath(_) | VolumeContent::Other => false,
        }
    }
}
