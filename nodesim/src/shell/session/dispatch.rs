//! Runs one command of a session, and has the built-in commands.

use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::clock;

use super::{Flow, Output, Session, Streams};
use crate::Millis;
use crate::shell::commands::{
    Builtin, CommandKind, FilterArguments, FilterFunction, ProcessInfo, conditions, exit_code, program_name,
    sleep_duration,
};

/// Exit code of a command with invalid arguments.
const USAGE_ERROR: i32 = 2;
/// Exit code of a command that does not exist.
const NOT_FOUND: i32 = 127;
/// Maximum number of lines of `seq`.
const MAX_SEQUENCE: i64 = 1_000_000;

/// Whether a session has a command.
fn is_program(name: &str) -> bool {
    !matches!(CommandKind::find(name), None | Some(CommandKind::HttpClient(_) | CommandKind::Link))
}

async fn refuse_arguments(name: &str, streams: &Streams) -> i32 {
    streams.fail(USAGE_ERROR, format!("{name}: the arguments are invalid or not simulated")).await
}

impl ProcessInfo for Session {
    fn hostname(&self) -> String {
        self.container.hostname()
    }

    fn now(&self) -> Millis {
        clock::now().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(0))
    }

    fn directory(&self) -> String {
        self.directory.clone()
    }

    fn variables(&self) -> Vec<(String, String)> {
        self.variables.clone()
    }

    fn max_sequence(&self) -> i64 {
        MAX_SEQUENCE
    }
}

impl Session {
    /// Whether a program exists in the container.
    pub fn has_program(&self, name: &str) -> bool {
        is_program(program_name(name)) || self.read(name).is_ok()
    }

    /// Runs a program and returns its exit code.
    pub async fn run(&mut self, argv: &[String], streams: &Streams) -> i32 {
        let Some((name, args)) = argv.split_first() else { return 0 };
        let name = program_name(name);
        match CommandKind::find(name) {
            Some(CommandKind::Print(print)) => match print(args, &*self) {
                Some(text) => {
                    streams.output.write(text.as_bytes()).await;
                    0
                }
                None if name == "env" => self.wrapped(args, streams).await,
                None => refuse_arguments(name, streams).await,
            },
            Some(CommandKind::Filter(filter)) => self.filter(filter, name, args, streams).await,
            Some(CommandKind::Status(code)) => code,
            Some(CommandKind::Builtin(builtin)) => self.builtin(builtin, name, args, streams).await,
            Some(CommandKind::File) => self.file_command(name, args, streams).await,
            Some(CommandKind::Tar) => self.tar(args, streams).await,
            Some(CommandKind::HttpClient(_) | CommandKind::Link) | None => {
                // A script in the container's file system.
                if let Ok(content) = self.read(&argv[0]) {
                    let text = String::from_utf8_lossy(&content).into_owned();
                    return Box::pin(self.nested(&text, argv.to_vec(), streams)).await;
                }
                self.container.note_missing_program(name);
                streams.fail(NOT_FOUND, format!("sh: {}: not found", argv[0])).await
            }
        }
    }

    /// Runs a filter on its files, or on standard input.
    async fn filter(&mut self, filter: FilterFunction, name: &str, args: &[String], streams: &Streams) -> i32 {
        let arguments = FilterArguments::parse(name, args);
        let mut input = if arguments.files.is_empty() { streams.input.all().await } else { Vec::new() };
        for file in &arguments.files {
            match self.read(file) {
                Ok(content) => input.extend(content),
                Err(error) => return streams.fail(1, format!("{name}: {file}: {error}")).await,
            }
        }
        let Some(output) = filter(&arguments, &input) else { return refuse_arguments(name, streams).await };
        streams.output.write(&output.content).await;
        if arguments.follows {
            std::future::pending::<()>().await;
        }
        output.status
    }

    async fn builtin(&mut self, builtin: Builtin, name: &str, args: &[String], streams: &Streams) -> i32 {
        match builtin {
            Builtin::Trap | Builtin::Wait => {}
            Builtin::Break => self.flow = Flow::Break,
            Builtin::Continue => self.flow = Flow::Continue,
            Builtin::Exit => {
                self.flow = Flow::Exit;
                return exit_code(args, self.status);
            }
            Builtin::ChangeDirectory => {
                let path = self.path(args.first().map_or("/root", String::as_str));
                if !self.is_directory(&path) {
                    return 1;
                }
                self.directory = path;
            }
            Builtin::Export => self.assign_all(args),
            Builtin::Unset => self.variables.retain(|(name, _)| !args.contains(name)),
            Builtin::Shift => {
                if self.arguments.len() > 1 {
                    self.arguments.remove(1);
                }
            }
            Builtin::Test => {
                return i32::from(!conditions::holds(name, args, |operator, file| self.test_file(operator, file)));
            }
            Builtin::Sleep => match sleep_duration(args) {
                Some(length) => tokio::time::sleep(Duration::from_millis(length)).await,
                None => std::future::pending().await,
            },
            Builtin::Read => {
                let Some(line) = streams.input.line().await else { return 1 };
                if let Some(variable) = args.iter().find(|arg| !arg.starts_with('-')) {
                    self.assign(variable, String::from_utf8_lossy(&line).trim_end_matches(['\n', '\r']).to_string());
                }
            }
            Builtin::Shell => return self.shell(args, streams).await,
            Builtin::Which => return self.which(args, streams).await,
            Builtin::Exec | Builtin::Wrapper if args.first().is_some_and(|arg| arg == "-v") => {
                return self.which(&args[1..], streams).await;
            }
            Builtin::Exec | Builtin::Wrapper => {
                let code = self.wrapped(args, streams).await;
                if builtin == Builtin::Exec && args.iter().any(|arg| !arg.contains('=')) {
                    self.flow = Flow::Exit;
                }
                return code;
            }
        }
        0
    }

    /// Sets the variables of the arguments with the form `name=value`.
    fn assign_all(&mut self, args: &[String]) {
        for (name, value) in args.iter().filter_map(|arg| arg.split_once('=')) {
            self.assign(name, value.into());
        }
    }

    /// Runs the command in the arguments of `env`, `exec` or `command`, after the assignments before it.
    async fn wrapped(&mut self, args: &[String], streams: &Streams) -> i32 {
        let start = args.iter().position(|arg| !arg.contains('=')).unwrap_or(args.len());
        self.assign_all(&args[..start]);
        Box::pin(self.run(&args[start..], streams)).await
    }

    async fn which(&mut self, args: &[String], streams: &Streams) -> i32 {
        let mut status = 0;
        for name in args {
            if is_program(name) {
                streams.output.write(format!("/bin/{name}\n").as_bytes()).await;
            } else {
                status = 1;
            }
        }
        status
    }

    /// `sh -c script`, `sh file`, or a shell on standard input.
    async fn shell(&mut self, args: &[String], streams: &Streams) -> i32 {
        let flags = args.iter().take_while(|arg| arg.starts_with('-')).count();
        let (options, rest) = args.split_at(flags);
        let is_script = options.iter().any(|option| !option.starts_with("--") && option.ends_with('c'));
        match rest.split_first() {
            Some((script, arguments)) if is_script => {
                let arguments = if arguments.is_empty() { vec!["sh".into()] } else { arguments.to_vec() };
                Box::pin(self.nested(script, arguments, streams)).await
            }
            Some((file, _)) => match self.read(file) {
                Ok(content) => Box::pin(self.nested(&String::from_utf8_lossy(&content), rest.to_vec(), streams)).await,
                Err(error) => streams.fail(NOT_FOUND, format!("sh: can't open '{file}': {error}")).await,
            },
            None => {
                let has_terminal = matches!(streams.output, Output::Client(_, true));
                let code = Box::pin(self.interactive(streams, has_terminal)).await;
                self.flow = Flow::Next;
                code
            }
        }
    }

    fn test_file(&self, operator: &str, file: &str) -> bool {
        match operator {
            "-d" => self.is_directory(&self.path(file)),
            "-f" => self.read(file).is_ok(),
            "-s" => self.read(file).is_ok_and(|content| !content.is_empty()),
            _ => self.read(file).is_ok() || self.is_directory(&self.path(file)),
        }
    }
}
