//! `tar`, by which `kubectl cp` copies files in both directions.

use std::io::Read;

use tar::{Archive, Builder, EntryType, Header};

use crate::shell::session::{FileSystem, Session, Streams, absolute};

/// What `tar` is to do.
#[derive(Debug, Default, PartialEq, Eq)]
struct TarOptions {
    creates: bool,
    extracts: bool,
    lists: bool,
    verbose: bool,
    /// `-` for standard input or output.
    file: String,
    directory: Option<String>,
    names: Vec<String>,
}

impl TarOptions {
    /// Parses arguments such as `cf - a b`, `-xmf - -C /tmp` and `--no-same-owner`.
    fn parse(args: &[String]) -> Option<TarOptions> {
        let mut options = TarOptions { file: "-".into(), ..TarOptions::default() };
        let mut args = args.iter().enumerate();
        while let Some((at, arg)) = args.next() {
            let letters = match arg.strip_prefix("--") {
                Some(_) => continue,
                None => arg.strip_prefix('-').filter(|letters| !letters.is_empty()).or((at == 0).then_some(arg)),
            };
            let Some(letters) = letters else {
                options.names.push(arg.clone());
                continue;
            };
            for letter in letters.chars() {
                match letter {
                    'c' => options.creates = true,
                    'x' => options.extracts = true,
                    't' => options.lists = true,
                    'v' => options.verbose = true,
                    'f' => options.file = args.next()?.1.clone(),
                    'C' => options.directory = Some(args.next()?.1.clone()),
                    'm' | 'p' | 'o' | 'h' => {}
                    _ => return None,
                }
            }
        }
        (options.creates || options.extracts || options.lists).then_some(options)
    }
}

impl Session {
    pub(in crate::shell) async fn tar(&mut self, args: &[String], streams: &Streams) -> i32 {
        let Some(options) = TarOptions::parse(args) else {
            return streams.fail(2, "tar: invalid options".into()).await;
        };
        let directory = self.path(options.directory.as_deref().unwrap_or("."));
        let done = if options.creates {
            let mut errors = String::new();
            let built = build(&self.files.lock(), &directory, &options.names, &mut errors);
            streams.errors.write(errors.as_bytes()).await;
            match built {
                Ok(archive) if options.file == "-" => {
                    streams.output.write(&archive).await;
                    Ok(errors.is_empty())
                }
                Ok(archive) => {
                    let path = self.path(&options.file);
                    self.files.lock().write(&path, archive).map(|()| errors.is_empty()).map_err(|e| e.to_string())
                }
                Err(error) => Err(error),
            }
        } else {
            let archive = if options.file == "-" { Ok(streams.input.all().await) } else { self.read(&options.file) };
            let mut names = String::new();
            let done = archive.map_err(|error| format!("{}: {error}", options.file)).and_then(|archive| {
                let mut target = options.extracts.then(|| self.files.lock());
                unpack(&archive, &directory, target.as_deref_mut(), &mut names)
            });
            if options.lists || options.verbose {
                streams.output.write(names.as_bytes()).await;
            }
            done.map(|()| true)
        };
        match done {
            Ok(true) => 0,
            Ok(false) => 1,
            Err(error) => streams.fail(1, format!("tar: {error}")).await,
        }
    }
}

/// Writes files and directories into an archive. Names that do not exist are added to `errors`.
fn build(files: &FileSystem, directory: &str, names: &[String], errors: &mut String) -> Result<Vec<u8>, String> {
    let mut archive = Builder::new(Vec::new());
    for name in names {
        let root = absolute(directory, name);
        let tree = files.tree(&root);
        if tree.is_empty() {
            errors.push_str(&format!("tar: {name}: No such file or directory\n"));
        }
        for path in tree {
            let Some(entry) = files.get(&path) else { continue };
            let mut header = Header::new_gnu();
            header.set_size(entry.content.len() as u64);
            header.set_mode(entry.mode);
            header.set_mtime(entry.modified);
            header.set_entry_type(if entry.is_directory { EntryType::Directory } else { EntryType::Regular });
            let below = format!("{}{}", name.trim_end_matches('/'), &path[root.trim_end_matches('/').len()..]);
            let below = match below.trim_start_matches('/') {
                "" => ".",
                below => below,
            };
            archive.append_data(&mut header, below, &entry.content[..]).map_err(|error| error.to_string())?;
        }
    }
    archive.into_inner().map_err(|error| error.to_string())
}

/// Reads an archive, writes its files if there is a `target`, and adds their names to `names`.
fn unpack(archive: &[u8], base: &str, mut target: Option<&mut FileSystem>, names: &mut String) -> Result<(), String> {
    let failed = |error: std::io::Error| error.to_string();
    for entry in Archive::new(archive).entries().map_err(failed)? {
        let mut entry = entry.map_err(failed)?;
        let name = entry.path().map_err(failed)?.to_string_lossy().into_owned();
        names.push_str(&format!("{name}\n"));
        let Some(files) = &mut target else { continue };
        // `..` cannot leave the root of the container.
        let path = absolute(base, name.trim_start_matches('/'));
        let context = |error| format!("{name}: {error}");
        match entry.header().entry_type() {
            EntryType::Directory => files.make_directory(&path, true).map_err(context)?,
            EntryType::Regular | EntryType::Continuous => {
                let mut content = Vec::new();
                entry.read_to_end(&mut content).map_err(failed)?;
                if let Some((parent, _)) = path.rsplit_once('/').filter(|(parent, _)| !parent.is_empty()) {
                    files.make_directory(parent, true).map_err(context)?;
                }
                files.write(&path, content).map_err(context)?;
                if let Ok(mode) = entry.header().mode() {
                    files.set_mode(&path, mode).map_err(context)?;
                }
            }
            // Links are not simulated.
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::TarOptions;

    #[test]
    fn options_of_kubectl_are_known() {
        let parse = |text: &str| TarOptions::parse(&text.split(' ').map(String::from).collect::<Vec<_>>());
        let extract = parse("--no-same-permissions --no-same-owner -xmf - -C /tmp").unwrap();
        assert_eq!((extract.extracts, extract.directory.as_deref(), extract.file.as_str()), (true, Some("/tmp"), "-"));
        let create = parse("cf - /tmp/a b").unwrap();
        assert_eq!((create.creates, create.names), (true, vec!["/tmp/a".into(), "b".into()]));
        assert_eq!(parse("cfz"), None);
        assert_eq!(parse("a b"), None);
    }
}
