//! The mounts of a service, in their short and long syntax.

use crate::converter::Converter;
use crate::error::Result;
use crate::field::Field;
use crate::schema::{Service, ServiceVolume};
use crate::yaml::{Node, Value};

/// One mount, whatever its spelling.
pub struct Mount {
    pub kind: Kind,
    pub target: String,
    pub is_read_only: bool,
    /// The part of the volume that is mounted; empty for all of it.
    pub sub_path: String,
    /// Whether Docker would create a missing source.
    pub creates_source: bool,
}

pub enum Kind {
    Named(String),
    Bind(String),
    /// In memory, with a limit in bytes.
    Memory(Option<u64>),
    /// A volume without a name: it lives as long as the pod.
    Anonymous,
}

impl Mount {
    fn new(kind: Kind, target: &str) -> Mount {
        Mount { kind, target: target.into(), is_read_only: false, sub_path: String::new(), creates_source: true }
    }
}

impl Converter<'_> {
    pub fn mounts<'s>(&self, service: &Service<'s>) -> Result<Vec<(Field<'s>, Mount)>> {
        let mut mounts = Vec::new();
        for item in service.volumes().items()? {
            let mount = if item.has_entries() {
                self.long_mount(&ServiceVolume(item.clone()))?
            } else {
                self.short_mount(&item)?
            };
            mounts.push((item, mount));
        }
        for item in service.tmpfs().items_or_one()? {
            let (target, options) = item.text()?.split_once(':').unwrap_or((item.text()?, ""));
            let mount = self.with_options(&item, Mount::new(Kind::Memory(None), target), options)?;
            mounts.push((item, mount));
        }
        if let Some(size) = service.shm_size().present() {
            let mount = Mount::new(Kind::Memory(Some(size.bytes()?)), "/dev/shm");
            mounts.push((size, mount));
        }
        Ok(mounts)
    }

    /// `[SOURCE:]TARGET[:OPTIONS]`.
    fn short_mount(&self, item: &Field) -> Result<Mount> {
        let text = item.text()?;
        let parts: Vec<&str> = text.split(':').collect();
        let (source, target, options) = match parts.as_slice() {
            [target] => ("", *target, ""),
            // An unset variable must not turn a data folder into a temporary one.
            ["", ..] => return Err(item.error(format!("the source of {text:?} is empty; is a variable not set?"))),
            [source, target] => (*source, *target, ""),
            [source, target, options] => (*source, *target, *options),
            _ => return Err(item.error(format!("{text:?} is not of the form SOURCE:TARGET:OPTIONS"))),
        };
        if !target.starts_with('/') {
            return Err(item.error(format!("the target {target:?} is not an absolute path")));
        }
        let kind = match source {
            "" => Kind::Anonymous,
            path if path.starts_with(['/', '.', '~']) => Kind::Bind(path.into()),
            name => Kind::Named(name.into()),
        };
        self.with_options(item, Mount::new(kind, target), options)
    }

    fn with_options(&self, item: &Field, mut mount: Mount, options: &str) -> Result<Mount> {
        for option in options.split(',') {
            match (option.split_once('=').unwrap_or((option, "")), &mut mount.kind) {
                (("ro" | "readonly", _), _) => mount.is_read_only = true,
                (("size", size), Kind::Memory(limit)) => {
                    let size = Node::new(item.node.line, Value::text(size.into()));
                    *limit = Some(Field::new(&size, &item.path).bytes()?);
                }
                (("noexec" | "nosuid" | "nodev", _), _) => return Err(item.unenforceable(option)),
                // z and Z label the folder for SELinux, which the node does by itself.
                (("" | "rw" | "exec" | "z" | "Z" | "cached" | "delegated" | "consistent" | "nocopy", _), _) => {}
                _ => self.note_at(item, format!("the option {option} is left out")),
            }
        }
        Ok(mount)
    }

    fn long_mount(&self, item: &ServiceVolume) -> Result<Mount> {
        item.check_keys(ServiceVolume::KEYS)?;
        let target = item.target().present().ok_or_else(|| item.error("needs a target"))?.text()?;
        let source = item.source().present().map(|source| source.text().map(str::to_owned)).transpose()?;
        let kind = match (item.kind().text_or("volume")?, source) {
            ("volume", Some(source)) => Kind::Named(source),
            ("volume", None) => Kind::Anonymous,
            ("bind", Some(source)) if source.starts_with(['/', '.', '~']) => Kind::Bind(source),
            ("bind", Some(source)) if !source.is_empty() => Kind::Bind(format!("./{source}")),
            ("tmpfs", _) => Kind::Memory(item.tmpfs().size().present().map(|size| size.bytes()).transpose()?),
            (kind, _) => return Err(item.error(format!("the type {kind:?} has no equivalent, or needs a source"))),
        };
        self.note_ignored(&item.tmpfs(), &["mode"]);
        self.note_ignored(&item.bind(), &["propagation", "recursive"]);
        Ok(Mount {
            is_read_only: item.read_only().is_on()?,
            sub_path: item.volume().subpath().text_or("")?.to_owned(),
            creates_source: item.bind().create_host_path().present().map_or(Ok(true), |create| create.is_on())?,
            ..Mount::new(kind, target)
        })
    }
}
