//! Commands that run in a simulated container on request (`kubectl exec`, `kubectl cp`): with real input and output,
//! in real time, on a small file system in memory.

mod dispatch;
mod expansion;
mod file_system;
mod interrupts;
mod streams;
mod terminal;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

pub(crate) use file_system::{FileSystem, Quota};
pub(crate) use interrupts::Interrupts;
pub(crate) use streams::{Input, Output, Streams};
pub(crate) use terminal::Terminal;

pub(super) use expansion::is_match;
pub(super) use file_system::{FileError, absolute};

use super::syntax::{self, Redirect, SimpleCommand, SyntaxNode};

/// Maximum number of commands of a session. It stops endless loops without output.
const MAX_COMMANDS: u32 = 1_000_000;
/// Commands after which other tasks get a turn.
const YIELD_INTERVAL: u32 = 64;
/// Exit code of a command that Control-C ended.
const INTERRUPTED: i32 = 130;

/// The container as its commands see it.
pub(crate) trait SessionContainer: Send + Sync {
    fn hostname(&self) -> String;
    /// Environment variables.
    fn variables(&self) -> Vec<(String, String)>;
    /// Content of a file on a mounted volume.
    fn mounted_file(&self, path: &str) -> Option<Vec<u8>>;
    /// Names in a directory of a mounted volume.
    fn mounted_directory(&self, path: &str) -> Option<Vec<String>>;
    /// Called when a command names a program that the shell lacks.
    fn note_missing_program(&self, _name: &str) {}
}

/// What to do after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Next,
    Break,
    Continue,
    Exit,
}

/// A process in a container: a program, or a shell with its state.
#[derive(Clone)]
pub(crate) struct Session {
    container: Arc<dyn SessionContainer>,
    pub(super) files: Arc<Mutex<FileSystem>>,
    interrupts: Arc<Interrupts>,
    directory: String,
    variables: Vec<(String, String)>,
    /// `$0` and the positional parameters.
    arguments: Vec<String>,
    status: i32,
    flow: Flow,
    commands: u32,
}

impl Session {
    pub fn new(
        container: Arc<dyn SessionContainer>,
        files: Arc<Mutex<FileSystem>>,
        interrupts: Arc<Interrupts>,
    ) -> Session {
        let mut variables = container.variables();
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        for (name, value) in [("PATH", path), ("HOME", "/root"), ("HOSTNAME", container.hostname().as_str())] {
            if !variables.iter().any(|(known, _)| known == name) {
                variables.push((name.into(), value.into()));
            }
        }
        Session {
            container,
            files,
            interrupts,
            directory: "/".into(),
            variables,
            arguments: vec!["sh".into()],
            status: 0,
            flow: Flow::Next,
            commands: 0,
        }
    }

    /// Reads commands from standard input until its end. With a terminal there is a prompt.
    async fn interactive(&mut self, streams: &Streams, prompt: bool) -> i32 {
        let mut pending = String::new();
        let interrupts = self.interrupts.clone();
        let shell = interrupts.enter_shell();
        loop {
            if prompt {
                let prompt = if pending.is_empty() { format!("{} # ", self.directory) } else { "> ".into() };
                streams.output.write(prompt.as_bytes()).await;
            }
            let Some(line) = shell.until_interrupted(streams.input.line()).await else {
                pending.clear();
                self.status = INTERRUPTED;
                continue;
            };
            let Some(line) = line else { break };
            pending.push_str(&String::from_utf8_lossy(&line));
            match syntax::parse(&pending) {
                Ok(script) => {
                    pending.clear();
                    let before = (self.directory.clone(), self.variables.clone());
                    if shell.until_interrupted(self.execute(&script, streams)).await.is_none() {
                        // What the line had set for single commands must not stay.
                        (self.directory, self.variables) = before;
                        self.status = INTERRUPTED;
                        self.flow = Flow::Next;
                    }
                }
                Err(error) if error.is_incomplete => {}
                Err(error) => {
                    pending.clear();
                    self.status = streams.fail(2, format!("sh: {error}")).await;
                }
            }
            if self.flow == Flow::Exit {
                break;
            }
            self.flow = Flow::Next;
        }
        self.status
    }

    /// Runs a script whose variables and directory do not change this one (`sh -c`, `$(…)`).
    async fn nested(&mut self, text: &str, arguments: Vec<String>, streams: &Streams) -> i32 {
        let mut inner = Session { arguments, status: 0, flow: Flow::Next, ..self.clone() };
        let status = match syntax::parse(text) {
            Ok(script) => inner.execute(&script, streams).await,
            Err(error) => streams.fail(2, format!("sh: {error}")).await,
        };
        self.commands = inner.commands;
        status
    }

    fn execute<'a>(&'a mut self, node: &'a SyntaxNode, streams: &'a Streams) -> BoxFuture<'a, i32> {
        Box::pin(async move {
            match node {
                SyntaxNode::Simple(command) => self.simple(command, streams).await,
                SyntaxNode::List(nodes) => {
                    for node in nodes {
                        self.execute(node, streams).await;
                        if self.flow != Flow::Next {
                            break;
                        }
                    }
                }
                SyntaxNode::AndOr(first, rest) => {
                    self.execute(first, streams).await;
                    for (is_and, node) in rest {
                        if self.flow == Flow::Next && (self.status == 0) == *is_and {
                            self.execute(node, streams).await;
                        }
                    }
                }
                SyntaxNode::Not(node) => self.status = i32::from(self.execute(node, streams).await == 0),
                // A session has one process, so a background command ends before the next one starts.
                SyntaxNode::Background(node) => return self.execute(node, streams).await,
                SyntaxNode::Subshell(node) => {
                    let before = (self.directory.clone(), self.variables.clone());
                    self.execute(node, streams).await;
                    (self.directory, self.variables) = before;
                    self.flow = Flow::Next;
                }
                SyntaxNode::Pipeline(stages) => self.pipeline(stages, streams).await,
                SyntaxNode::If(branches, otherwise) => {
                    for (condition, body) in branches {
                        let holds = self.execute(condition, streams).await == 0;
                        if self.flow != Flow::Next {
                            return self.status;
                        }
                        if holds {
                            return self.execute(body, streams).await;
                        }
                    }
                    self.status = 0;
                    if let Some(otherwise) = otherwise {
                        self.execute(otherwise, streams).await;
                    }
                }
                SyntaxNode::While { condition, body, until } => {
                    let mut body_status = 0;
                    while self.flow == Flow::Next && (self.execute(condition, streams).await == 0) != *until {
                        body_status = self.execute(body, streams).await;
                        self.resume_after(Flow::Continue);
                    }
                    if self.flow == Flow::Next {
                        self.status = body_status;
                    }
                    self.resume_after(Flow::Break);
                }
                SyntaxNode::For { variable, words, body } => {
                    for value in self.expand_all(words).await {
                        self.assign(variable, value);
                        self.execute(body, streams).await;
                        self.resume_after(Flow::Continue);
                        if self.flow != Flow::Next {
                            break;
                        }
                    }
                    self.resume_after(Flow::Break);
                }
            }
            self.status
        })
    }

    /// Marks the place that `continue` or `break` leads to.
    fn resume_after(&mut self, jump: Flow) {
        if self.flow == jump {
            self.flow = Flow::Next;
        }
    }

    /// Runs the stages one after the other. Each gets the whole output of the one before.
    async fn pipeline(&mut self, stages: &[SyntaxNode], streams: &Streams) {
        let mut input = streams.input.clone();
        for (at, stage) in stages.iter().enumerate() {
            let is_last = at + 1 == stages.len();
            let (output, buffer) = if is_last { (streams.output.clone(), None) } else { Output::buffer() };
            let stage_streams = Streams { input, output, errors: streams.errors.clone() };
            self.execute(stage, &stage_streams).await;
            let Some(buffer) = buffer else { return };
            input = Input::bytes(std::mem::take(&mut *buffer.lock()));
        }
    }

    async fn simple(&mut self, command: &SimpleCommand, streams: &Streams) {
        self.commands += 1;
        if self.commands > MAX_COMMANDS {
            self.flow = Flow::Exit;
            self.status = 137;
            return;
        }
        if self.commands.is_multiple_of(YIELD_INTERVAL) {
            tokio::task::yield_now().await;
        }
        let mut assigned = Vec::new();
        for (name, word) in &command.assignments {
            assigned.push((name, self.expand(word).await));
        }
        let argv = self.expand_all(&command.words).await;
        let mut own = streams.clone();
        for (redirect, word) in &command.redirects {
            let target = match word {
                Some(word) => self.expand(word).await,
                None => String::new(),
            };
            if let Err(error) = self.redirect(*redirect, &target, &mut own) {
                self.status = streams.fail(1, format!("sh: can't open {target}: {error}")).await;
                return;
            }
        }
        let before = (!argv.is_empty() && !assigned.is_empty()).then(|| self.variables.clone());
        for (name, value) in assigned {
            self.assign(name, value);
        }
        self.status = if argv.is_empty() { 0 } else { self.run(&argv, &own).await };
        // Assignments before a command are for that command only.
        if let Some(before) = before {
            self.variables = before;
        }
    }

    fn redirect(&mut self, redirect: Redirect, target: &str, streams: &mut Streams) -> Result<(), FileError> {
        let open = |append: bool| -> Result<Output, FileError> {
            match target {
                "/dev/null" => return Ok(Output::Null),
                "/dev/stdout" | "/proc/1/fd/1" => return Ok(streams.output.clone()),
                "/dev/stderr" | "/proc/1/fd/2" => return Ok(streams.errors.clone()),
                _ => {}
            }
            let path = self.path(target);
            let mut files = self.files.lock();
            if append {
                files.append(&path, b"")?
            } else {
                files.write(&path, Vec::new())?
            }
            Ok(Output::File(self.files.clone(), path))
        };
        match redirect {
            Redirect::Input => {
                streams.input = if target == "/dev/null" { Input::Empty } else { Input::bytes(self.read(target)?) };
            }
            Redirect::Output { descriptor: 1, append } => streams.output = open(append)?,
            Redirect::Output { append, .. } => streams.errors = open(append)?,
            Redirect::Both => {
                streams.output = open(false)?;
                streams.errors = streams.output.clone();
            }
            Redirect::Copy { descriptor: 1, from: 2 } => streams.output = streams.errors.clone(),
            Redirect::Copy { descriptor: 2, from: 1 } => streams.errors = streams.output.clone(),
            Redirect::Copy { .. } => {}
        }
        Ok(())
    }

    fn assign(&mut self, name: &str, value: String) {
        match self.variables.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => *known = value,
            None => self.variables.push((name.into(), value)),
        }
    }

    /// The absolute path of a file.
    pub(super) fn path(&self, name: &str) -> String {
        absolute(&self.directory, name)
    }

    /// The content of a file, also of mounted ones.
    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>, FileError> {
        let path = self.path(name);
        match self.files.lock().read(&path) {
            Ok(content) => return Ok(content.to_vec()),
            Err(FileError::Missing) => {}
            Err(error) => return Err(error),
        }
        self.container.mounted_file(&path).ok_or(FileError::Missing)
    }

    /// Whether a directory exists, also on a mounted volume.
    fn is_directory(&self, path: &str) -> bool {
        self.files.lock().is_directory(path) || self.container.mounted_directory(path).is_some()
    }

    /// Names in a directory in order.
    pub(super) fn list(&self, path: &str) -> Result<Vec<String>, FileError> {
        let own = self.files.lock().list(path);
        let Some(mounted) = self.container.mounted_directory(path) else { return own };
        let mut names = own.unwrap_or_default();
        names.extend(mounted);
        names.sort();
        names.dedup();
        Ok(names)
    }
}

#[cfg(test)]
mod tests;
