//! Container logs. The lines are computed when a log is read, from the program and its start time, so containers need
//! no buffers. Old lines that a real log would have rotated away are omitted.

use std::collections::VecDeque;

use crate::Millis;
use crate::plan::program::{Output, Program, pi};
use crate::pod::environment::ProgramEnvironment;
use crate::shell::{Interpreter, RunEvent, ScriptEnvironment};

/// Next item of a log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LogNext {
    /// Line with its time.
    Line(Millis, String),
    /// There is no line before this time.
    Later(Millis),
    /// There are no more lines.
    End,
}

/// Reader for the log of one container run.
pub(crate) struct LogReader {
    environment: ProgramEnvironment,
    run: Interpreter,
    ready: VecDeque<(Millis, String)>,
    begun: bool,
    /// End of the run.
    pub end: Option<Millis>,
}

impl LogReader {
    pub fn new(environment: ProgramEnvironment, end: Option<Millis>) -> LogReader {
        LogReader { environment, run: Interpreter::default(), ready: VecDeque::new(), begun: false, end }
    }

    /// Returns the start time of the run.
    pub fn started(&self) -> Millis {
        self.environment.started()
    }

    /// Returns the next line that was printed until `now`.
    pub fn next(&mut self, now: Millis) -> LogNext {
        let started = self.environment.started();
        let horizon = self.end.map_or(now, |end| end.min(now)).saturating_sub(started);
        let plan = self.environment.plan.clone();
        let behavior = self.environment.behavior.clone();
        let replacement = behavior.as_ref().and_then(|behavior| behavior.program.as_ref());
        let program = replacement.unwrap_or(&plan.containers[self.environment.index].program);
        if !std::mem::replace(&mut self.begun, true) {
            if let Some(behavior) = &behavior {
                self.ready.extend(behavior.guess.iter().map(|guess| (0, format!("kelson: {guess}"))));
                self.ready.extend(behavior.log.iter().map(|line| (0, line.clone())));
            }
            self.ready.extend(lines(program));
        }

        if let Program::Script(script) = program
            && self.ready.is_empty()
        {
            return match self.run.next(script, &self.environment, horizon, true) {
                RunEvent::Line(at, line) => LogNext::Line(started + at, line),
                RunEvent::Later(at) if self.end.is_none_or(|end| started.saturating_add(at) <= end) => {
                    LogNext::Later(started.saturating_add(at))
                }
                RunEvent::Forever if self.end.is_none() => LogNext::Later(Millis::MAX),
                RunEvent::Later(_) | RunEvent::Ended(..) | RunEvent::Forever => LogNext::End,
            };
        }
        match self.ready.front() {
            Some((at, _)) if *at > horizon => match self.end {
                Some(_) => LogNext::End,
                None => LogNext::Later(started + at),
            },
            Some(_) => self.ready.pop_front().map_or(LogNext::End, |(at, line)| LogNext::Line(started + at, line)),
            None if self.end.is_some() => LogNext::End,
            None => LogNext::Later(Millis::MAX),
        }
    }
}

/// Returns the lines of a program that is not a script, with their offsets.
fn lines(program: &Program) -> Vec<(Millis, String)> {
    let at = |after: Millis, lines: &[&str]| lines.iter().map(|line| (after, line.to_string())).collect();
    match program {
        Program::Service { lines, .. } => at(0, lines),
        Program::Batch { after, output: Output::Lines(lines), .. } => at(*after, lines),
        Program::Batch { after, output: Output::Line(line), .. } => vec![(*after, line.to_string())],
        Program::Batch { after, output: Output::Pi(digits), .. } => vec![(*after, pi(*digits))],
        Program::Script(_) => Vec::new(),
    }
}
