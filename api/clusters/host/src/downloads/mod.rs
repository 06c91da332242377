//! Downloads of the programs of real nodes from their makers, and their cache.
//!
//! A file is compared with the checksum that its maker publishes beside it. That detects damage. The source itself is
//! trusted through TLS, or because the user has named it.

mod cache;
mod catalog;
mod checksums;
mod in_use;
mod source;

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;

pub use self::cache::folder as cache_folder;
pub use self::catalog::Component;
use self::catalog::{Artifact, Content};
pub(crate) use self::in_use::{copy_to_region, is_cached};
use self::source::Source;

/// Largest download and largest unpacked program, in bytes. The largest real one has about 100 MiB.
const MAX_FILE: u64 = 1 << 30;
/// Largest file of checksums, in bytes.
const MAX_CHECKSUMS: u64 = 1 << 20;

/// Returns the folder with the programs of a component, after a download if the cache lacks them.
pub fn provide(component: Component) -> Result<PathBuf> {
    let artifacts = component.artifacts();
    let origins: Vec<&str> = artifacts.iter().map(|artifact| artifact.path.as_str()).collect();
    let entry = cache::Entry::new(&cache_folder()?, &component.folder_name(), &origins);

    entry.get_or_fill(|folder| {
        let source = Source::from_environment()?;
        artifacts.iter().try_for_each(|artifact| download(&source, artifact, folder))
    })
}

/// The URLs of all files that a component needs, at their makers.
pub fn urls(component: Component) -> Vec<String> {
    let paths = component.artifacts().into_iter().flat_map(|artifact| [artifact.path, artifact.checksums]);
    paths.map(|path| Source::Makers.address(&path)).collect()
}

/// Copies the programs of a component into a folder. A program that runs from there keeps its old file.
pub fn install(component: Component, target: &Path) -> Result<()> {
    let folder = provide(component)?;
    fs::create_dir_all(target).with_context(|| format!("cannot create {}", target.display()))?;

    for name in component.programs() {
        let copied = fs::read(folder.join(name))
            .and_then(|content| kelson_common::file::replace(&target.join(name), content, 0o755));
        copied.with_context(|| format!("cannot copy {name} to {}", target.display()))?;
    }
    Ok(())
}

/// Puts the programs of one artifact into `folder`.
fn download(source: &Source, artifact: &Artifact, folder: &Path) -> Result<()> {
    let address = source.address(&artifact.path);
    let name = artifact.file_name();
    let file = folder.join(".download");
    let begun = Instant::now();
    eprintln!("downloading {address}");

    source.fetch_quietly(&artifact.checksums, &file, MAX_CHECKSUMS)?;
    let published = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
    let expected = checksums::find(&published, name)
        .with_context(|| format!("{} has no SHA-256 for {name}", source.address(&artifact.checksums)))?;

    source.fetch(&artifact.path, &file, MAX_FILE)?;
    let found = checksums::of_file(&file)?;
    ensure!(
        found == expected,
        "{address} is damaged: its SHA-256 is {found}, and the published one is {expected}. Try again, or repair the \
         mirror"
    );
    let mebibytes = file.metadata()?.len().div_ceil(1 << 20);
    eprintln!("  {mebibytes} MiB in {:.1} s; the checksum is right", begun.elapsed().as_secs_f32());

    match artifact.content {
        Content::Program(program) => fs::rename(&file, folder.join(program))?,
        Content::Archive(programs) => {
            unpack(&file, programs, folder).with_context(|| format!("cannot unpack {address}"))?;
            fs::remove_file(&file)?;
        }
    }
    for program in artifact.programs() {
        let made_executable = fs::set_permissions(folder.join(program), PermissionsExt::from_mode(0o755));
        made_executable.with_context(|| format!("{address} has no program {program}"))?;
    }
    Ok(())
}

/// Writes the regular files with these names. The paths, links and permissions in the archive are not used.
fn unpack(archive: &Path, programs: &[&str], folder: &Path) -> Result<()> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(archive)?));
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let wanted = programs.iter().find(|program| path.ends_with(program));
        if let Some(program) = wanted.filter(|_| entry.header().entry_type().is_file()) {
            ensure!(entry.size() <= MAX_FILE, "{program} has more than {MAX_FILE} bytes");
            std::io::copy(&mut entry, &mut File::create(folder.join(program))?)?;
        }
    }
    Ok(())
}
