//! Runs one command of a script, and has the built-in commands.

use std::cell::Cell;
use std::path::Path;

use super::environment::ScriptEnvironment;
use super::interpreter::{Interpreter, MAX_WORDS};
use crate::Millis;
use crate::shell::commands::{
    Builtin, CommandKind, FilterArguments, ProcessInfo, conditions, exit_code, program_name, sleep_duration,
};

/// Number of failed calls after which a script counts as waiting for their destination.
const MAX_FAILED_CALLS: u32 = 2_000;

/// The process of a script at an offset from its start.
struct ScriptProcess<'a> {
    environment: &'a dyn ScriptEnvironment,
    offset: Millis,
}

impl ProcessInfo for ScriptProcess<'_> {
    fn hostname(&self) -> String {
        self.environment.hostname()
    }

    fn now(&self) -> Millis {
        self.environment.started() + self.offset.min(1 << 50)
    }

    fn directory(&self) -> String {
        "/".into()
    }

    fn variables(&self) -> Vec<(String, String)> {
        self.environment.variables()
    }

    fn max_sequence(&self) -> i64 {
        MAX_WORDS as i64
    }
}

/// Returns the arguments that are no options.
fn operands(args: &[String]) -> impl Iterator<Item = &String> {
    args.iter().filter(|arg| !arg.starts_with('-'))
}

/// Whether an option of a shell or of `set` ends the script at the first failure.
pub(crate) fn sets_errexit(option: &str) -> bool {
    option == "errexit" || option.starts_with('-') && !option.starts_with("--") && option.contains('e')
}

/// Returns the output of `cat` or `ls` if all operands are on mounted volumes.
fn mounted_output(name: &str, args: &[String], environment: &dyn ScriptEnvironment) -> Option<String> {
    operands(args).next()?;
    let list =
        |path: &str| Some(environment.directory(path)?.iter().map(|name| format!("{name}\n")).collect::<String>());
    match name {
        "cat" => operands(args).map(|path| environment.read_file(path)).collect(),
        "ls" => operands(args).map(|path| list(path)).collect(),
        _ => None,
    }
}

/// Returns output and exit code of a filter that reads `input`.
fn filtered(name: &str, args: &[String], input: &str) -> Option<(String, i32)> {
    let CommandKind::Filter(filter) = CommandKind::find(name)? else { return None };
    let arguments = FilterArguments::parse(name, args);
    let output = filter(&arguments, input.as_bytes()).filter(|_| arguments.files.is_empty())?;
    Some((String::from_utf8_lossy(&output.content).into_owned(), output.status))
}

impl Interpreter {
    /// Runs a command. Its output is logged if `shown` is set. An unknown program can be a server if `last` is set.
    /// `input` is the output of a failed call before it.
    pub(super) fn run(
        &mut self,
        mut argv: &[String],
        input: Option<String>,
        shown: bool,
        mut last: bool,
        environment: &dyn ScriptEnvironment,
    ) {
        let status = std::mem::take(&mut self.status);
        self.failed_output = None;
        let (name, args, kind) = loop {
            let Some((name, args)) = argv.split_first() else { return };
            let name = program_name(name);
            match CommandKind::find(name) {
                Some(CommandKind::Builtin(Builtin::Wrapper)) => {}
                Some(CommandKind::Builtin(Builtin::Exec)) => last = true,
                kind => break (name, args, kind),
            }
            argv = args;
        };
        let known = input.and_then(|input| filtered(name, args, &input));
        if let Some((output, status)) = known.or_else(|| self.failed_call(name, args, environment)) {
            self.print(if shown { &output } else { "" });
            self.failed_output = Some(output);
            self.status = status;
            return;
        }
        match kind {
            Some(CommandKind::Print(print)) if let Some(text) = print(args, &self.process(environment)) => {
                if shown {
                    self.print(&text);
                }
            }
            Some(CommandKind::File) if let Some(text) = mounted_output(name, args, environment) => {
                if shown {
                    self.print(text.trim_end_matches('\n'));
                    self.print("\n");
                }
            }
            Some(CommandKind::File) if !matches!(name, "find" | "tee") => self.file_command(name, args, environment),
            Some(CommandKind::Filter(_)) if FilterArguments::parse(name, args).follows => self.end(None),
            Some(CommandKind::Status(_)) if name == "set" => {
                self.errexit |= args.iter().any(|option| sets_errexit(option));
                self.errexit &= args.iter().all(|option| option != "+e");
            }
            Some(CommandKind::Status(_)) if name == "kill" => self.note_guess(name),
            Some(CommandKind::Status(code)) => self.status = code,
            Some(CommandKind::Link) => {}
            Some(CommandKind::Builtin(Builtin::Exit)) => self.end(Some(exit_code(args, status))),
            Some(CommandKind::Builtin(builtin)) if !matches!(builtin, Builtin::Shell | Builtin::Which) => {
                self.builtin(builtin, name, args, environment);
            }
            _ => {
                self.note_guess(name);
                if last && environment.is_service() {
                    self.end(None);
                } else {
                    self.time = self.time.saturating_add(environment.work());
                }
            }
        }
    }

    /// Runs a network client that is known to fail. Returns its output and exit code.
    fn failed_call(
        &mut self,
        name: &str,
        args: &[String],
        environment: &dyn ScriptEnvironment,
    ) -> Option<(String, i32)> {
        let call = environment.failed_call(name, args, self.time)?;
        self.time = self.time.saturating_add(call.duration);
        self.print(&call.message);
        self.failed_calls = self.failed_calls.saturating_add(1);
        if call.is_lasting && self.failed_calls > MAX_FAILED_CALLS {
            self.end(None);
        }
        Some((call.output, call.exit_code))
    }

    fn process<'a>(&self, environment: &'a dyn ScriptEnvironment) -> ScriptProcess<'a> {
        ScriptProcess { environment, offset: self.time }
    }

    /// Runs a built-in command. Those for directories, standard input and positional parameters have no effect.
    fn builtin(&mut self, builtin: Builtin, name: &str, args: &[String], environment: &dyn ScriptEnvironment) {
        match builtin {
            Builtin::Sleep => match sleep_duration(args) {
                Some(length) => self.time = self.time.saturating_add(length),
                None => self.end(None),
            },
            Builtin::Export => {
                for (name, value) in args.iter().filter_map(|arg| arg.split_once('=')) {
                    self.assign(name, value.into());
                }
            }
            Builtin::Test => {
                let is_known = Cell::new(true);
                let exists = |file: &str| {
                    is_known.set(is_known.get() && self.knows_file(file, environment));
                    self.file_exists(file, environment)
                };
                self.status = i32::from(!conditions::holds(name, args, |_, file| exists(file)));
                if !is_known.get() {
                    self.note_guess(name);
                }
            }
            Builtin::Wait => match self.background {
                Millis::MAX => self.end(None),
                until => self.time = self.time.max(until),
            },
            Builtin::Trap => {
                let term = args.iter().skip(1).any(|signal| matches!(signal.as_str(), "TERM" | "SIGTERM" | "15"));
                if term {
                    self.ignores_term = args.first().is_some_and(|action| action.is_empty());
                }
            }
            _ => {}
        }
    }

    /// Runs a command on files. A script knows only whether a file exists, not its content.
    fn file_command(&mut self, name: &str, args: &[String], environment: &dyn ScriptEnvironment) {
        let reads_unknown = name == "cat" && operands(args).any(|file| !self.knows_file(file, environment));
        if reads_unknown || matches!(name, "cp" | "ls" | "mv") {
            self.note_guess(name);
        }
        match name {
            "mkdir" => {
                // Parents exist already, or are created with `-p`.
                let paths = operands(args).flat_map(|path| Path::new(path.trim_end_matches('/')).ancestors());
                for directory in paths.filter(|path| path.file_name().is_some()) {
                    self.record_file(directory.display().to_string(), true);
                }
            }
            "touch" | "rm" | "rmdir" => operands(args).for_each(|file| self.record_file(file.clone(), name == "touch")),
            "cat" => self.status = i32::from(operands(args).any(|file| !self.file_exists(file, environment))),
            _ => {}
        }
    }

    /// Whether it is known if a file exists. The files of the image are not.
    fn knows_file(&self, file: &str, environment: &dyn ScriptEnvironment) -> bool {
        file.starts_with("/tmp/")
            || self.exists(file, self.time).or_else(|| environment.was_written(file)).is_some()
            || environment.read_file(file).is_some()
    }

    fn file_exists(&self, file: &str, environment: &dyn ScriptEnvironment) -> bool {
        let written = self.exists(file, self.time).or_else(|| environment.was_written(file));
        written.unwrap_or(!file.starts_with("/tmp/"))
    }

    /// Returns the output of a pipeline in a command substitution. `None` if a stage is not simulated.
    pub(super) fn pipeline_output(
        &mut self,
        stages: &[Vec<String>],
        environment: &dyn ScriptEnvironment,
    ) -> Option<String> {
        let (first, filters) = stages.split_first()?;
        let (name, args) = first.split_first()?;
        let name = program_name(name);
        let failure = self.failed_call(name, args, environment);
        let has_failed = failure.is_some();
        let first = match CommandKind::find(name) {
            _ if has_failed => failure?,
            Some(CommandKind::Print(print)) => (print(args, &self.process(environment))?, 0),
            Some(CommandKind::File) => (mounted_output(name, args, environment)?, 0),
            Some(CommandKind::HttpClient(request)) => {
                self.note_guess(name);
                (request(args, true), 0)
            }
            _ => return None,
        };
        let (output, status) = filters.iter().try_fold(first, |(input, _), argv| {
            let (name, args) = argv.split_first()?;
            let name = program_name(name);
            if matches!(name, "cat" | "tee" | "xargs") { Some((input, 0)) } else { filtered(name, args, &input) }
        })?;
        if has_failed {
            self.failed_output = Some(String::new());
            self.status = status;
        }
        Some(output)
    }
}
