//! Commands that work on the file system of `kubectl exec`.

use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::kube::timestamp;

use super::print::program_name;
use crate::shell::session::{FileError, Session, Streams, absolute, is_match};

/// Options of a command and its other arguments.
struct FileArguments<'a> {
    flags: String,
    names: Vec<&'a str>,
}

impl<'a> FileArguments<'a> {
    fn parse(args: &'a [String]) -> FileArguments<'a> {
        let is_flag = |arg: &&str| arg.len() > 1 && arg.starts_with('-');
        let all: Vec<&str> = args.iter().map(String::as_str).collect();
        let flags = all.iter().copied().filter(is_flag).map(|flag| flag.trim_start_matches('-')).collect();
        FileArguments { flags, names: all.into_iter().filter(|arg| !is_flag(arg)).collect() }
    }

    /// Whether one of these letters is set.
    fn has(&self, letters: &[char]) -> bool {
        self.flags.contains(letters)
    }
}

impl Session {
    pub(in crate::shell) async fn file_command(&mut self, name: &str, args: &[String], streams: &Streams) -> i32 {
        let arguments = FileArguments::parse(args);
        match name {
            "cat" => return self.cat(&arguments, streams).await,
            "ls" => return self.ls(&arguments, streams).await,
            "tee" => return self.tee(&arguments, streams).await,
            "find" => return self.find(args, streams).await,
            _ => {}
        }
        let mut status = 0;
        for (file, error) in self.change_files(name, &arguments) {
            status = streams.fail(1, format!("{name}: {file}: {error}")).await;
        }
        status
    }

    /// Runs a command that only changes files, and returns what failed.
    fn change_files(&mut self, name: &str, arguments: &FileArguments<'_>) -> Vec<(String, FileError)> {
        let names = arguments.names.as_slice();
        let mut failed = Vec::new();
        let mut check = |name: &str, result: Result<(), FileError>| {
            if let Err(error) = result {
                failed.push((name.to_string(), error));
            }
        };
        match (name, names.split_last()) {
            ("cp" | "mv", Some((target, sources))) => {
                for source in sources {
                    let copied = self.copy(source, target, arguments.has(&['r', 'R', 'a']) || name == "mv");
                    check(source, copied);
                    if name == "mv" && copied.is_ok() {
                        let path = self.path(source);
                        check(source, self.files.lock().remove(&path, true));
                    }
                }
            }
            ("chmod", _) => {
                let Some((mode, names)) = names.split_first() else { return failed };
                for name in names {
                    let path = self.path(name);
                    // Symbolic modes are accepted without effect.
                    let mode = u32::from_str_radix(mode, 8);
                    check(name, mode.map_or(Ok(()), |mode| self.files.lock().set_mode(&path, mode)));
                }
            }
            _ => {
                for file in names {
                    let path = self.path(file);
                    let mut files = self.files.lock();
                    let result = match name {
                        "mkdir" => files.make_directory(&path, arguments.has(&['p'])),
                        "rmdir" => files.remove_directory(&path),
                        "touch" if files.is_directory(&path) => Ok(()),
                        "touch" => files.append(&path, b""),
                        _ if arguments.has(&['f']) && files.get(&path).is_none() => Ok(()),
                        _ => files.remove(&path, arguments.has(&['r', 'R'])),
                    };
                    check(file, result);
                }
            }
        }
        failed
    }

    fn copy(&mut self, source: &str, target: &str, recursive: bool) -> Result<(), FileError> {
        let from = self.path(source);
        let mut to = self.path(target);
        if self.files.lock().is_directory(&to) {
            to = absolute(&to, program_name(&from));
        }
        if !self.files.lock().is_directory(&from) {
            let content = self.read(source)?;
            if to == from {
                return Err(FileError::Invalid);
            }
            return self.files.lock().write(&to, content);
        }
        if !recursive {
            return Err(FileError::IsDirectory);
        }
        if std::path::Path::new(&to).starts_with(&from) {
            return Err(FileError::Invalid);
        }
        let mut files = self.files.lock();
        for path in files.tree(&from) {
            let copy = format!("{to}{}", &path[from.len()..]);
            if files.is_directory(&path) {
                files.make_directory(&copy, true)?;
            } else {
                let content = files.read(&path)?.to_vec();
                files.write(&copy, content)?;
            }
        }
        Ok(())
    }

    async fn cat(&mut self, arguments: &FileArguments<'_>, streams: &Streams) -> i32 {
        let mut status = 0;
        let names: &[&str] = if arguments.names.is_empty() { &["-"] } else { &arguments.names };
        for name in names {
            if *name == "-" {
                while let Some(chunk) = streams.input.chunk().await {
                    streams.output.write(&chunk).await;
                }
                continue;
            }
            match self.read(name) {
                Ok(content) => streams.output.write(&content).await,
                Err(error) => status = streams.fail(1, format!("cat: {name}: {error}")).await,
            }
        }
        status
    }

    async fn tee(&mut self, arguments: &FileArguments<'_>, streams: &Streams) -> i32 {
        let paths: Vec<String> = arguments.names.iter().map(|name| self.path(name)).collect();
        let mut status = 0;
        for path in paths.iter().filter(|_| !arguments.has(&['a'])) {
            if let Err(error) = self.files.lock().write(path, Vec::new()) {
                tracing::debug!(%error, path, "tee");
                status = 1;
            }
        }
        while let Some(chunk) = streams.input.chunk().await {
            for path in &paths {
                status |= i32::from(self.files.lock().append(path, &chunk).is_err());
            }
            streams.output.write(&chunk).await;
        }
        status
    }

    async fn ls(&mut self, arguments: &FileArguments<'_>, streams: &Streams) -> i32 {
        let mut status = 0;
        let names: &[&str] = if arguments.names.is_empty() { &["."] } else { &arguments.names };
        let mut out = String::new();
        for name in names {
            let path = self.path(name);
            let (start, listed) = match self.list(&path) {
                Ok(_) if arguments.has(&['d']) => (String::new(), vec![(*name).to_string()]),
                Ok(listed) => (format!("{path}/"), listed),
                Err(FileError::NotDirectory) => (String::new(), vec![(*name).to_string()]),
                Err(_) if self.read(name).is_ok() => (String::new(), vec![(*name).to_string()]),
                Err(error) => {
                    status = streams.fail(1, format!("ls: {name}: {error}")).await;
                    continue;
                }
            };
            if names.len() > 1 && !start.is_empty() {
                let _ = writeln!(out, "{name}:");
            }
            for file in listed.iter().filter(|file| arguments.has(&['a', 'A']) || !file.starts_with('.')) {
                if arguments.has(&['l']) {
                    out.push_str(&self.details(&self.path(&format!("{start}{file}"))));
                }
                let _ = writeln!(out, "{file}");
            }
        }
        streams.output.write(out.as_bytes()).await;
        status
    }

    /// Columns of `ls -l` before the name.
    fn details(&self, path: &str) -> String {
        let files = self.files.lock();
        let Some(entry) = files.get(path) else { return "-r--r--r--    1 root     root             0 ".into() };
        let letters = "rwxrwxrwx".char_indices();
        let mode: String =
            letters.map(|(at, letter)| if entry.mode >> (8 - at) & 1 == 1 { letter } else { '-' }).collect();
        let kind = if entry.is_directory { 'd' } else { '-' };
        let modified = timestamp::format(UNIX_EPOCH + Duration::from_secs(entry.modified));
        format!("{kind}{mode}    1 root     root     {:>9} {modified} ", entry.content.len())
    }

    /// `find [path…] [-name pattern] [-type f|d]`.
    async fn find(&mut self, args: &[String], streams: &Streams) -> i32 {
        let names = args.iter().take_while(|arg| !arg.starts_with('-')).count();
        let option =
            |name: &str| args.iter().position(|arg| arg == name).and_then(|at| args.get(at + 1)).map(String::as_str);
        let pattern = option("-name");
        let kind = option("-type");
        let starts: Vec<&str> = if names == 0 { vec!["."] } else { args[..names].iter().map(String::as_str).collect() };
        let mut out = String::new();
        for start in starts {
            let root = self.path(start);
            let files = self.files.lock();
            for path in files.tree(&root) {
                let name = program_name(&path);
                let fits = pattern.is_none_or(|pattern| is_match(pattern.as_bytes(), name.as_bytes()))
                    && kind.is_none_or(|kind| (kind == "d") == files.is_directory(&path));
                if fits {
                    let _ =
                        writeln!(out, "{}{}", start.trim_end_matches('/'), &path[root.trim_end_matches('/').len()..]);
                }
            }
        }
        streams.output.write(out.as_bytes()).await;
        0
    }
}
