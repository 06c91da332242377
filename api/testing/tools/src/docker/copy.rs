//! `docker cp` between the machine and a node.
//!
//! `tar` reads and writes inside the node, so a link there never leads to the machine. This process reads and writes
//! on the machine, with the rights of the user.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use kelson_common::file::unless_absent;
use kelson_programs::flags::tool::ToolFlag;
use kelson_vm::{NodeCommand, RootStep};

use super::engine::Outcome;
use super::exec::root_of;
use super::nodes::Nodes;

const FLAGS: [ToolFlag; 3] = [
    ToolFlag::switch("archive", "Keep the owners").short('a'),
    ToolFlag::switch("follow-link", "Copy the target of a source that is a link").short('L'),
    ToolFlag::switch("quiet", "There is no progress to hide").short('q'),
];
/// Prints what `$1` is. A link counts as a file unless `$2` is `true`.
const PROBE: &str = r#"if [ -L "$1" ] && [ "$2" != true ]; then echo file
elif [ -d "$1" ]; then echo folder; elif [ -e "$1" ]; then echo file; fi"#;
/// Packs the entry `$2` of the folder `$1`, with the flags `$3`. The status 1 is for a file that grew, such as a log.
const PACK: &str = r#"tar -c $3 -f - -C "$1" -- "$2"; [ $? -le 1 ]"#;
/// Unpacks into the folder `$1`, with the flags `$2`.
const UNPACK: &str = r#"[ -d "$1" ] || mkdir "$1" && exec tar -x $2 -f - -C "$1""#;

#[derive(Clone, Copy, Debug, PartialEq)]
enum EntryKind {
    File,
    Folder,
}

/// A copy into or out of one node.
struct Transfer {
    root: PathBuf,
    follows_link: bool,
    keeps_owners: bool,
}

pub fn run(nodes: &Nodes, arguments: &[String]) -> Result<Outcome> {
    let Some(flags) = nodes.parse(&FLAGS, arguments)? else { return Ok(Outcome::ForEngine) };
    let [source, target] = &flags.operands[..] else { return Ok(Outcome::ForEngine) };
    let transfer =
        |root| Transfer { root, follows_link: flags.is_on("follow-link"), keeps_owners: flags.is_on("archive") };

    match (in_node(nodes, source)?, in_node(nodes, target)?) {
        (None, None) => return Ok(Outcome::ForEngine),
        (Some((root, path)), None) if split(target).is_none() => transfer(root).download(&path, target)?,
        (None, Some((root, path))) if split(source).is_none() => transfer(root).upload(source, &path)?,
        _ => bail!("copying between two nodes or containers is not supported: copy to the machine first"),
    }
    Ok(Outcome::Done(0))
}

/// The two parts of `CONTAINER:PATH`.
fn split(operand: &str) -> Option<(&str, &str)> {
    operand.split_once(':').filter(|_| !operand.starts_with(['/', '.']))
}

/// The root of the node that an operand names, and the absolute path in it.
fn in_node(nodes: &Nodes, operand: &str) -> Result<Option<(PathBuf, String)>> {
    let Some((name, path)) = split(operand) else { return Ok(None) };
    let Some(node) = nodes.find(name)? else { return Ok(None) };
    Ok(Some((root_of(node)?, format!("/{}", path.trim_start_matches('/')))))
}

/// The path that the source gets, by the rules of `docker cp`.
fn destination(source: &str, kind: EntryKind, target: &str, present: Option<EntryKind>) -> Result<PathBuf> {
    let name = Path::new(source).file_name().filter(|_| !source.ends_with("/."));
    match (kind, present) {
        (EntryKind::Folder, Some(EntryKind::File)) => bail!("cannot copy a directory to the file {target}"),
        (EntryKind::File, None) if target.ends_with('/') => bail!("no such directory: {target}"),
        (_, Some(EntryKind::Folder)) => Ok(Path::new(target).join(name.unwrap_or_default())),
        _ => Ok(target.into()),
    }
}

/// The folder of a path, and the name in it.
fn folder_and_name(path: &Path) -> (String, String) {
    let folder = path.parent().unwrap_or(path).display().to_string();
    (folder, path.file_name().map_or(".".into(), |name| name.display().to_string()))
}

fn local_kind(path: &str, follows_link: bool) -> Result<Option<EntryKind>> {
    let found = unless_absent(if follows_link { std::fs::metadata(path) } else { std::fs::symlink_metadata(path) });
    let Some(found) = found.with_context(|| path.to_owned())? else { return Ok(None) };
    ensure!(found.is_dir() || found.is_file() || found.is_symlink(), "{path} must be a directory or a regular file");
    Ok(Some(if found.is_dir() { EntryKind::Folder } else { EntryKind::File }))
}

fn start(command: &mut Command) -> Result<Child> {
    command.spawn().context("entering a node needs root or sudo")
}

/// The program has printed the reason for a failure.
fn finish(mut child: Child) -> Result<()> {
    ensure!(child.wait()?.success(), "the copy has failed in the node");
    Ok(())
}

impl Transfer {
    fn script(&self, script: &str, operands: &[&str]) -> Result<Command> {
        let arguments = ["sh", "-c", script, "sh"].iter().chain(operands).map(ToString::to_string).collect();
        let has_input = script == UNPACK;
        RootStep::Run(NodeCommand { root: self.root.clone(), arguments, has_input, ..NodeCommand::default() }).command()
    }

    fn kind(&self, path: &str, follows_link: bool) -> Result<Option<EntryKind>> {
        let mut child = start(self.script(PROBE, &[path, &follows_link.to_string()])?.stdout(Stdio::piped()))?;
        let printed = io::read_to_string(child.stdout.take().context("no pipe")?)?;
        finish(child)?;
        Ok(match printed.trim() {
            "" => None,
            "folder" => Some(EntryKind::Folder),
            _ => Some(EntryKind::File),
        })
    }

    fn upload(&self, source: &str, target: &str) -> Result<()> {
        let present = self.kind(target, true)?;
        let owners = if self.keeps_owners { "--numeric-owner" } else { "-o" };
        if source == "-" {
            ensure!(present == Some(EntryKind::Folder), "the destination {target} must be a directory");
            return finish(start(&mut self.script(UNPACK, &[target, owners])?)?);
        }

        let kind = local_kind(source, self.follows_link)?.with_context(|| format!("no such file: {source}"))?;
        let path = destination(source, kind, target, present)?;
        let (parent, name) = folder_and_name(&path);
        ensure!(present.is_some() || self.kind(&parent, true)?.is_some(), "the node has no directory {parent}");
        let folder = if kind == EntryKind::Folder { path.display().to_string() } else { parent };
        if kind == EntryKind::File && std::fs::metadata(source).is_ok_and(|found| found.is_file()) {
            // The node's file is replaced as soon as the archive begins.
            std::fs::File::open(source).with_context(|| format!("cannot read {source}"))?;
        }

        let mut child = start(self.script(UNPACK, &[&folder, owners])?.stdin(Stdio::piped()))?;
        let mut archive = tar::Builder::new(child.stdin.take().context("no pipe")?);
        archive.follow_symlinks(self.follows_link && kind == EntryKind::File);
        let packed = match kind {
            EntryKind::Folder => archive.append_dir_all("", source),
            EntryKind::File => archive.append_path_with_name(source, name),
        };
        let packed = packed.and(archive.into_inner().map(drop));
        let finished = finish(child);
        packed.with_context(|| format!("cannot copy {source}")).and(finished)
    }

    fn download(&self, source: &str, target: &str) -> Result<()> {
        let kind = self.kind(source, self.follows_link)?;
        let kind = kind.with_context(|| format!("Could not find the file {source} in the node"))?;
        let (parent, name) = folder_and_name(Path::new(source));
        let links = if self.follows_link && kind == EntryKind::File { "-h" } else { "" };
        let is_content = kind == EntryKind::Folder && (target != "-" || source.ends_with("/."));
        let operands = if is_content { [source, ".", links] } else { [parent.as_str(), name.as_str(), links] };
        let mut pack = self.script(PACK, &operands)?;
        if target == "-" {
            return finish(start(&mut pack)?);
        }

        let present = local_kind(target, true)?;
        let resolved =
            if present.is_some() { std::fs::canonicalize(target)?.display().to_string() } else { target.into() };
        let path = destination(source, kind, &resolved, present)?;
        let mut child = start(pack.stdout(Stdio::piped()))?;
        let unpacked = self.unpack(child.stdout.take().context("no pipe")?, kind, &path);
        let finished = finish(child);
        unpacked.with_context(|| format!("cannot write {}", path.display())).and(finished)
    }

    fn unpack(&self, stream: impl io::Read, kind: EntryKind, path: &Path) -> Result<()> {
        let mut archive = tar::Archive::new(stream);
        archive.set_preserve_ownerships(self.keeps_owners);
        if kind == EntryKind::File {
            archive.entries()?.next().context("the node has sent nothing")??.unpack(path)?;
        } else {
            // An earlier copy may have left a link that the node has chosen.
            if !path.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                std::fs::create_dir(path)?;
            }
            // It writes nothing outside of the folder, whatever names and links the archive has.
            archive.unpack(path)?;
        }
        // tar fills its last block.
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::EntryKind::{File, Folder};
    use super::*;

    #[test]
    fn the_destination_follows_the_rules_of_docker() {
        for (source, kind, target, present, expected) in [
            ("a/file", File, "/new", None, Some("/new")),
            ("a/file", File, "/new/", None, None),
            ("a/file", File, "/old", Some(File), Some("/old")),
            ("a/file", File, "/old", Some(Folder), Some("/old/file")),
            ("a/dir", Folder, "/new", None, Some("/new")),
            ("a/dir", Folder, "/old", Some(File), None),
            ("a/dir/", Folder, "/old", Some(Folder), Some("/old/dir")),
            ("a/dir/.", Folder, "/old", Some(Folder), Some("/old")),
            (".", Folder, "/old", Some(Folder), Some("/old")),
        ] {
            assert_eq!(
                destination(source, kind, target, present).ok(),
                expected.map(PathBuf::from),
                "{source} {target}"
            );
        }
    }
}
