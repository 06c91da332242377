//! Interpreter for compiled shell scripts in virtual time. It computes the output with its times, the created files,
//! and the time and code of the exit.

use std::collections::VecDeque;

use super::compiler::{Op, Script};
use super::environment::ScriptEnvironment;
use crate::Millis;
use crate::shell::commands::{program_name, sleep_duration};

/// Number of steps after which a run counts as endless.
const MAX_STEPS: u32 = 200_000;
/// Number of iterations of an endless loop whose output is kept. Older output counts as rotated away.
pub(crate) const KEPT_ITERATIONS: u64 = 2_000;
/// Maximum length of a line in bytes.
pub(super) const MAX_LINE: usize = 16 << 10;
/// Maximum number of variables, files, and words of a list.
const MAX_NAMES: usize = 256;
pub(super) const MAX_WORDS: usize = 10_000;

/// Variables of a run.
type Vars = Vec<(String, String)>;

/// Creation or removal of a file by a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileChange {
    /// Time since the start of the run.
    pub offset: Millis,
    pub path: String,
    /// Whether the file exists afterwards.
    pub exists: bool,
}

impl FileChange {
    /// Whether a file exists at an offset. `None` if `changes` has no change of it until then.
    pub fn exists_at(changes: &[FileChange], path: &str, offset: Millis) -> Option<bool> {
        changes.iter().rfind(|change| change.offset <= offset && change.path == path).map(|change| change.exists)
    }
}

/// Next result of a run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RunEvent {
    /// Line of output with its offset from the start.
    Line(Millis, String),
    /// End of the run, with the exit code.
    Ended(Millis, i32),
    /// There is no result before this offset, which is after the horizon.
    Later(Millis),
    /// The run has no further results until it is stopped.
    Forever,
}

/// Run of a script that can be continued.
#[derive(Clone, Default)]
pub(crate) struct Interpreter {
    pc: usize,
    pub(super) status: i32,
    /// Exit code of the latest iteration of a `while` loop.
    body_status: i32,
    pub(super) time: Millis,
    pub(super) vars: Vars,
    /// Files that the script created or removed, in order.
    pub files: Vec<FileChange>,
    lists: Vec<VecDeque<String>>,
    steps: u32,
    idle_iterations: u32,
    lines: VecDeque<(Millis, String)>,
    partial: String,
    /// Offset at which the last background command ends.
    pub(super) background: Millis,
    ended: Option<Option<i32>>,
    /// Time and variables at the last iteration of an endless loop, to skip iterations whose output is not read.
    last_iteration: Option<(usize, Millis, Vars)>,
    /// Whether SIGTERM is ignored because of `trap '' TERM`.
    pub ignores_term: bool,
    /// Nesting depth of command substitutions.
    pub(super) depth: u32,
    /// Whether `set -e` is in effect.
    pub(super) errexit: bool,
    /// The first step whose result was guessed.
    pub guess: Option<String>,
    /// The output of the latest step, if that was a failed call or has filtered its output.
    pub(super) failed_output: Option<String>,
    pub(super) failed_calls: u32,
}

impl Interpreter {
    /// Continues until a line is printed, the run ends, or the next result is after `horizon`. With `skip`, iterations
    /// of an endless loop long before the horizon are skipped. Without it, an endless loop is reported as such.
    pub fn next(
        &mut self,
        script: &Script,
        environment: &dyn ScriptEnvironment,
        horizon: Millis,
        skip: bool,
    ) -> RunEvent {
        loop {
            if let Some((at, _)) = self.lines.front().filter(|(at, _)| *at > horizon) {
                return RunEvent::Later(*at);
            }
            if let Some((at, line)) = self.lines.pop_front() {
                return RunEvent::Line(at, line);
            }
            match self.ended {
                Some(None) => return RunEvent::Forever,
                _ if self.time > horizon => return RunEvent::Later(self.time),
                Some(Some(code)) => return RunEvent::Ended(self.time, code),
                None => self.steps += 1,
            }
            match script.ops.get(self.pc) {
                _ if self.steps > MAX_STEPS => self.end(None),
                None => self.end(Some(self.status)),
                Some(op) => {
                    self.step(op, environment, horizon, skip);
                    // A real shell may end here, unless the failure is that of a condition.
                    let has_failed = matches!(op, Op::Run { .. } | Op::Assign(..)) && self.status != 0;
                    if self.errexit
                        && has_failed
                        && !matches!(script.ops.get(self.pc), None | Some(Op::JumpIf(..) | Op::Not))
                    {
                        match op {
                            _ if self.failed_output.is_none() => self.note_guess("set -e"),
                            // The last stage of a pipe decides.
                            Op::Run { shown: false, target: None, .. } => {}
                            _ => self.end(Some(self.status)),
                        }
                    }
                }
            }
        }
    }

    /// Records that the result of a command is guessed.
    pub(super) fn note_guess(&mut self, command: &str) {
        self.guess.get_or_insert_with(|| format!("`{command:.64}`"));
    }

    pub(super) fn end(&mut self, code: Option<i32>) {
        if !self.partial.is_empty() {
            self.lines.push_back((self.time, std::mem::take(&mut self.partial)));
        }
        self.ended = Some(code);
    }

    fn step(&mut self, op: &Op, environment: &dyn ScriptEnvironment, horizon: Millis, skip: bool) {
        self.pc += 1;
        let input = self.failed_output.take();
        match op {
            Op::Run { words, shown, target, last } => {
                let argv = self.expand_all(words, environment);
                if let Some(target) = target {
                    let file = self.expand(target, environment);
                    self.record_file(file, true);
                }
                let was_known = self.guess.is_none();
                self.run(&argv, input, *shown, *last, environment);
                if was_known && self.guess.is_some() && words.iter().take(2).any(|word| word.literal().is_none()) {
                    // The name of the command may be the value of a Secret.
                    let first = words.first().and_then(|word| word.literal()).map_or("$...", program_name);
                    self.guess = None;
                    self.note_guess(first);
                }
            }
            Op::Assign(name, value) => {
                let value = self.expand(value, environment);
                self.assign(name, value);
                self.status = if self.failed_output.is_some() { self.status } else { 0 };
            }
            Op::Background(words) => {
                let argv = self.expand_all(words, environment);
                let ends = match argv.first().map(|name| program_name(name)) {
                    Some("sleep") => {
                        sleep_duration(&argv[1..]).map_or(Millis::MAX, |length| self.time.saturating_add(length))
                    }
                    Some("echo" | "true" | "touch" | ":") => self.time,
                    _ => {
                        self.note_guess("&");
                        Millis::MAX
                    }
                };
                self.background = self.background.max(ends);
                self.status = 0;
            }
            Op::Service => {
                self.note_guess("&");
                self.background = Millis::MAX;
                self.status = 0;
            }
            Op::Jump(target) => self.pc = *target,
            Op::JumpIf(success, target) => {
                if (self.status == 0) == *success {
                    self.pc = *target;
                }
            }
            Op::Loop { head, endless } => {
                self.pc = *head;
                self.body_status = self.status;
                self.end_iteration(*head, *endless, horizon, skip);
            }
            Op::WhileStart => self.body_status = 0,
            Op::WhileEnd => self.status = self.body_status,
            Op::Succeed => self.status = 0,
            Op::Not => self.status = i32::from(self.status == 0),
            Op::ForStart(words) => {
                let mut list: VecDeque<String> = self.expand_all(words, environment).into();
                list.truncate(MAX_WORDS);
                self.lists.push(list);
            }
            Op::ForNext { variable, end } => match self.lists.last_mut().and_then(VecDeque::pop_front) {
                Some(value) => self.assign(variable, value),
                None => self.pc = *end,
            },
            Op::ForEnd => {
                self.lists.pop();
            }
        }
    }

    /// Handles the end of a loop iteration.
    fn end_iteration(&mut self, head: usize, endless: bool, horizon: Millis, skip: bool) {
        if endless && !skip {
            return self.end(None);
        }
        let last = self.last_iteration.replace((head, self.time, self.vars.clone()));
        let Some((_, before, vars)) = last.filter(|(at, ..)| *at == head) else { return };
        let length = self.time - before;
        if length == 0 {
            // A loop without run time would never reach the horizon.
            self.idle_iterations += 1;
            if endless && self.idle_iterations > 100 {
                self.end(None);
            }
            return;
        }
        self.idle_iterations = 0;
        if !endless {
            return;
        }
        let iterations = ((horizon - self.time.min(horizon)) / length).saturating_sub(KEPT_ITERATIONS);
        self.steps = 0;
        if iterations == 0 {
            return;
        }
        // Variables that change by the same amount per iteration (counters) are extrapolated over skipped iterations.
        for (name, value) in &mut self.vars {
            let old = vars.iter().find(|(known, _)| known == name).and_then(|(_, old)| old.parse::<i64>().ok());
            if let (Some(old), Ok(new)) = (old, value.parse::<i64>()) {
                let skipped = i64::try_from(iterations).unwrap_or(i64::MAX);
                *value = new.saturating_add((new - old).saturating_mul(skipped)).to_string();
            }
        }
        self.time += iterations * length;
        self.last_iteration = None;
    }

    pub(super) fn assign(&mut self, name: &str, value: String) {
        match self.vars.iter().position(|(known, _)| known == name) {
            Some(at) => self.vars[at].1 = value,
            None if self.vars.len() < MAX_NAMES => self.vars.push((name.into(), value)),
            None => {}
        }
    }

    pub(super) fn record_file(&mut self, name: String, exists: bool) {
        if !name.starts_with("/dev/") && self.files.len() < MAX_NAMES && self.exists(&name, self.time) != Some(exists) {
            self.files.push(FileChange { offset: self.time, path: name, exists });
        }
    }

    /// Whether the script had created this file at an offset. `None` if it had not changed the file.
    pub fn exists(&self, name: &str, at: Millis) -> Option<bool> {
        FileChange::exists_at(&self.files, name, at)
    }

    pub(super) fn print(&mut self, text: &str) {
        for c in text.chars() {
            if c == '\n' {
                self.lines.push_back((self.time, std::mem::take(&mut self.partial)));
            } else if self.partial.len() < MAX_LINE {
                self.partial.push(c);
            }
        }
    }
}
