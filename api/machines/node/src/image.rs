//! Image archives without a build tool: static programs packed as `docker save` does, and the image of pod sandboxes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use object::Endianness;
use object::elf::FileHeader64;
use object::read::elf::{FileHeader, ProgramHeader};
use serde_json::json;
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use crate::pause;

/// Name of the image in which the first process of each pod runs. Every node makes it itself.
pub(crate) const PAUSE: &str = "kelson.dev/pause:1";

const SHELL: &str = "/bin/sh";

/// Name and contents of an image.
pub struct ImageSpec {
    /// Name and tag, as in a pod's `image`.
    pub name: String,
    /// Each is `FILE`, which goes to `/bin`, or `FILE=PATH`. The image starts the first one.
    pub files: Vec<String>,
    /// A static busybox that gives the image a shell and the usual commands.
    pub busybox: Option<PathBuf>,
    /// Arguments of the first program.
    pub arguments: Vec<String>,
}

/// A file of an image.
struct ImageEntry {
    /// Absolute path in the image.
    path: String,
    data: EntryData,
}

/// What is at a path.
enum EntryData {
    /// A program or another file, with execute permission. The number has the further bits of its mode, as set-user-ID.
    File(Vec<u8>, u32),
    /// A symbolic link.
    Link(String),
}

/// What an image starts.
#[derive(Default)]
struct ImageCommand {
    /// Program that the `command` of a pod replaces.
    entrypoint: Vec<String>,
    /// Arguments, or a whole command, that the `args` of a pod replace.
    command: Vec<String>,
    /// User and group of its processes; empty for root.
    user: &'static str,
}

/// Packs the archive of an image. It only warns of a program without its dynamic loader, which a pod may mount.
///
/// # Errors
/// A file cannot be read.
pub fn archive(image: &ImageSpec) -> Result<Vec<u8>> {
    let mut contents = files(&image.files)?;
    let mut start = ImageCommand { command: image.arguments.clone(), ..ImageCommand::default() };
    match contents.first() {
        Some(program) if program.path != SHELL => start.entrypoint.push(program.path.clone()),
        // As in the official images of busybox and distributions: `args` can be a whole command.
        _ => start.command.insert(0, SHELL.into()),
    }
    if let Some(busybox) = &image.busybox {
        let given: BTreeSet<String> = contents.iter().map(|content| content.path.clone()).collect();
        contents.extend(shell(busybox)?.into_iter().filter(|content| !given.contains(&content.path)));
    }
    for (program, loader) in missing_loaders(&contents) {
        tracing::warn!(
            "{program} is linked dynamically and cannot start, because the image lacks {loader}: link it statically \
             (in Go, with CGO_ENABLED=0), or add the files that `ldd` lists as FILE=PATH"
        );
    }
    pack(&image.name, &contents, &start)
}

/// The paths of the programs whose dynamic loader is not in the image, each with that of its loader.
fn missing_loaders(contents: &[ImageEntry]) -> impl Iterator<Item = (&str, &str)> {
    contents.iter().filter_map(|content| {
        let EntryData::File(program, _) = &content.data else { return None };
        // Some libraries, such as libc.so.6, can run as programs.
        let is_library = content.path.ends_with(".so") || content.path.contains(".so.");
        let loader = loader(program).filter(|_| !is_library)?;
        contents.iter().all(|other| other.path != loader).then_some((content.path.as_str(), loader))
    })
}

/// `None` for a static program, and for a file that is no 64-bit ELF program.
fn loader(program: &[u8]) -> Option<&str> {
    let header = FileHeader64::<Endianness>::parse(program).ok()?;
    let endian = header.endian().ok()?;
    let segments = header.program_headers(endian, program).ok()?;
    str::from_utf8(segments.iter().find_map(|segment| segment.interpreter(endian, program).ok()?)?).ok()
}

/// Reads the files (`FILE[=PATH]`). One that is given again becomes a link to its first path.
fn files(given: &[String]) -> Result<Vec<ImageEntry>> {
    let mut first_paths = BTreeMap::new();
    let mut contents = Vec::new();
    for file in given {
        let (source, target) = file.split_once('=').unwrap_or((file.as_str(), ""));
        let name = Path::new(source).file_name().with_context(|| format!("{source:?} is not a file"))?;
        let path = if target.is_empty() { format!("/bin/{}", name.to_string_lossy()) } else { target.into() };
        ensure!(path.starts_with('/'), "{path:?} is not an absolute path");
        let data = match first_paths.get(source) {
            Some(first) => EntryData::Link(String::clone(first)),
            None => read(Path::new(source)).with_context(|| format!("cannot read {source}"))?,
        };
        first_paths.entry(source).or_insert_with(|| path.clone());
        contents.push(ImageEntry { path, data });
    }
    Ok(contents)
}

fn read(source: &Path) -> std::io::Result<EntryData> {
    let mode = std::fs::metadata(source)?.permissions().mode();
    Ok(EntryData::File(std::fs::read(source)?, mode & 0o7000))
}

/// busybox under the names of all its commands, `sh` first.
fn shell(busybox: &Path) -> Result<Vec<ImageEntry>> {
    let cannot = || format!("cannot use {}", busybox.display());
    let program = std::fs::read(busybox).with_context(cannot)?;
    let list = std::process::Command::new(busybox).arg("--list").output().with_context(cannot)?;
    ensure!(list.status.success(), "{} is not BusyBox: it does not know --list", busybox.display());
    let names = String::from_utf8_lossy(&list.stdout).into_owned();
    let names = names.lines().filter(|name| !matches!(*name, "sh" | "busybox" | ""));
    let link = |name: &str| ImageEntry { path: format!("/bin/{name}"), data: EntryData::Link("/bin/busybox".into()) };
    let program = ImageEntry { path: "/bin/busybox".into(), data: EntryData::File(program, 0) };
    Ok([link("sh"), program].into_iter().chain(names.map(link)).collect())
}

/// The archive of the sandbox image.
///
/// # Errors
/// The processor is not supported.
pub(crate) fn pause() -> Result<Vec<u8>> {
    let Some(program) = pause::program(std::env::consts::ARCH) else {
        bail!("nodes run on x86_64 and aarch64, not on {}", std::env::consts::ARCH);
    };
    let start = ImageCommand { entrypoint: vec!["/pause".into()], user: "65535:65535", ..ImageCommand::default() };
    pack(PAUSE, &[ImageEntry { path: "/pause".into(), data: EntryData::File(program, 0) }], &start)
}

/// Packs an image with one layer. Equal contents give equal archives.
fn pack(name: &str, contents: &[ImageEntry], start: &ImageCommand) -> Result<Vec<u8>> {
    let layer = layer(contents)?;
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let layer_digest = digest(&layer);
    let config = json!({
        "architecture": architecture,
        "os": "linux",
        "config": {
            "Entrypoint": start.entrypoint,
            "Cmd": start.command,
            "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
            "User": start.user,
        },
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer_digest}")]},
        "history": [{"created_by": "kelson node image"}],
    });
    let config = config.to_string().into_bytes();
    let config_name = format!("{}.json", digest(&config));
    // containerd resumes an interrupted import of any file with the same name.
    let layer_name = format!("{layer_digest}.tar");
    let manifest = json!([{"Config": config_name, "RepoTags": [name], "Layers": [layer_name]}]);
    let mut archive = Builder::new(Vec::new());
    let manifest = manifest.to_string().into_bytes();
    for (path, data) in [("manifest.json", &manifest), (&config_name, &config), (&layer_name, &layer)] {
        append(&mut archive, path, EntryType::Regular, 0o644, data)?;
    }
    Ok(archive.into_inner()?)
}

fn layer(contents: &[ImageEntry]) -> Result<Vec<u8>> {
    let mut layer = Builder::new(Vec::new());
    let mut folders = BTreeSet::from(["tmp".to_string()]);
    for content in contents {
        let path = Path::new(content.path.trim_start_matches('/'));
        let parents = path.ancestors().skip(1).filter(|parent| !parent.as_os_str().is_empty());
        folders.extend(parents.map(|parent| parent.display().to_string()));
    }
    for folder in folders {
        let mode = if folder == "tmp" { 0o1777 } else { 0o755 };
        append(&mut layer, &format!("{folder}/"), EntryType::Directory, mode, &[])?;
    }
    for content in contents {
        let path = content.path.trim_start_matches('/');
        match &content.data {
            EntryData::File(data, mode) => append(&mut layer, path, EntryType::Regular, 0o755 | mode, data)?,
            EntryData::Link(target) => {
                let mut header = Header::new_gnu();
                header.set_entry_type(EntryType::Symlink);
                header.set_mode(0o777);
                header.set_size(0);
                layer.append_link(&mut header, path, target)?;
            }
        }
    }
    Ok(layer.into_inner()?)
}

fn append(archive: &mut Builder<impl Write>, path: &str, kind: EntryType, mode: u32, data: &[u8]) -> Result<()> {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(data.len() as u64);
    Ok(archive.append_data(&mut header, path, data)?)
}

fn digest(data: &[u8]) -> String {
    Sha256::digest(data).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn unpack(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
        let mut archive = tar::Archive::new(archive);
        let entries = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().display().to_string();
            let mut data = Vec::new();
            entry.read_to_end(&mut data).unwrap();
            (path, data)
        });
        entries.collect()
    }

    #[test]
    fn an_archive_has_manifest_config_and_layer() {
        let contents = [
            ImageEntry { path: "/usr/bin/busybox".into(), data: EntryData::File(b"program".to_vec(), 0) },
            ImageEntry { path: "/bin/sh".into(), data: EntryData::Link("/usr/bin/busybox".into()) },
        ];
        let start = ImageCommand { command: vec!["sh".into()], ..ImageCommand::default() };
        let files = unpack(&pack("busybox:1", &contents, &start).unwrap());
        let manifest: serde_json::Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        assert_eq!(manifest[0]["RepoTags"][0], "busybox:1");
        let config: serde_json::Value =
            serde_json::from_slice(&files[manifest[0]["Config"].as_str().unwrap()]).unwrap();
        assert_eq!((&config["config"]["Entrypoint"], &config["config"]["Cmd"]), (&json!([]), &json!(["sh"])));
        let layer = &files[manifest[0]["Layers"][0].as_str().unwrap()];
        assert_eq!(manifest[0]["Layers"][0], format!("{}.tar", digest(layer)));
        assert_eq!(config["rootfs"]["diff_ids"][0], format!("sha256:{}", digest(layer)));
        let layer = unpack(layer);
        assert_eq!(layer["usr/bin/busybox"], b"program");
        assert!(["bin/sh", "tmp/", "usr/", "usr/bin/"].iter().all(|path| layer.contains_key(*path)), "{layer:?}");
    }

    #[test]
    fn a_dynamic_program_lacks_its_loader_until_that_is_added() {
        let file = |path: &str, data: Vec<u8>| ImageEntry { path: path.into(), data: EntryData::File(data, 0) };
        let mut contents = vec![
            file("/pause", pause::program(std::env::consts::ARCH).unwrap()),
            file("/etc/settings", b"\x7fELF is no program".to_vec()),
            file("/lib/libc.so.6", std::fs::read("/usr/bin/env").unwrap()),
            file("/bin/env", std::fs::read("/usr/bin/env").unwrap()),
        ];
        let [("/bin/env", loader)] = missing_loaders(&contents).collect::<Vec<_>>()[..] else { panic!("not one") };
        assert!(Path::new(loader).is_file(), "{loader}");

        let added = file(loader, Vec::new());
        contents.push(added);
        assert_eq!(missing_loaders(&contents).count(), 0);
    }

    #[test]
    fn a_file_that_is_given_twice_is_stored_once() {
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path().join("server").display().to_string();
        std::fs::write(&source, "program").unwrap();
        std::fs::set_permissions(&source, std::fs::Permissions::from_mode(0o4711)).unwrap();
        let contents = files(&[source.clone(), format!("{source}=/server-2")]).unwrap();
        let data = contents.iter().map(|content| match &content.data {
            EntryData::File(data, mode) => {
                (content.path.as_str(), format!("{} {mode:o}", String::from_utf8_lossy(data)))
            }
            EntryData::Link(target) => (content.path.as_str(), format!("-> {target}")),
        });
        let expected = [("/bin/server", "program 4000".to_string()), ("/server-2", "-> /bin/server".to_string())];
        assert_eq!(data.collect::<Vec<_>>(), expected);
        assert!(files(&[format!("{source}=relative")]).is_err() && files(&["/".into()]).is_err());
    }
}
