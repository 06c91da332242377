//! Runs a program on a text. All alternatives advance together, one character at a time, in the order of their
//! priority (Pike's algorithm).

use std::mem;
use std::ops::Range;

use super::program::{Instruction, Program};
use super::tree::Boundary;

#[derive(Clone, Copy)]
struct Thread {
    instruction: u32,
    /// The offset at which its match began.
    start: usize,
}

/// Successive matches that do not overlap. Of those that begin at one offset, it has the one that backtracking finds
/// first. An empty match directly behind another match is left out.
pub struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    /// The offset at which the search for the next match begins.
    from: usize,
    previous_end: Option<usize>,
    steps: u64,
    max_steps: u64,
    /// For each instruction, the last round in which a thread reached it.
    reached: Vec<u64>,
    round: u64,
    /// Threads for the next character.
    waiting: Vec<Thread>,
    /// The less preferred successors of forks.
    postponed: Vec<u32>,
}

fn holds(boundary: Boundary, text: &[u8], at: usize) -> bool {
    let before = text[..at].last();
    let after = text.get(at);
    let is_word = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    match boundary {
        Boundary::TextStart => before.is_none(),
        Boundary::TextEnd => after.is_none(),
        Boundary::LineStart => matches!(before, None | Some(b'\n')),
        Boundary::LineEnd => matches!(after, None | Some(b'\n')),
        Boundary::Word => is_word(before) != is_word(after),
        Boundary::NotWord => is_word(before) == is_word(after),
    }
}

impl Iterator for Search<'_> {
    type Item = Range<usize>;

    fn next(&mut self) -> Option<Range<usize>> {
        while self.from <= self.text.len() {
            let from = mem::replace(&mut self.from, usize::MAX);
            let found = self.run(from, false)?;
            let width = self.text[from..].chars().next().map_or(1, char::len_utf8);
            self.from = if found.end == from { from + width } else { found.end };
            if self.previous_end.replace(found.end) != Some(found.start) || !found.is_empty() {
                return Some(found);
            }
        }
        None
    }
}

impl<'a> Search<'a> {
    pub(super) fn new(program: &'a Program, text: &'a str, max_steps: u64) -> Search<'a> {
        let reached = vec![0; program.instructions.len()];
        let steps = reached.len() as u64 / 4;
        let waiting = Vec::new();
        let postponed = Vec::new();
        Search { program, text, from: 0, previous_end: None, steps, max_steps, reached, round: 0, waiting, postponed }
    }

    /// Whether the text contains a match. This ends earlier than the search for the first match.
    pub fn has_match(&mut self) -> bool {
        self.run(0, true).is_some()
    }

    /// The work so far: one step for each instruction on each character. Each match can need the whole rest of the
    /// text, so the steps for all matches can grow with the square of its length.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    fn run(&mut self, from: usize, takes_any: bool) -> Option<Range<usize>> {
        let program = self.program;
        let is_anchored = self.program.is_anchored();
        let mut found = None;
        let mut running = Vec::new();
        let mut at = from;
        let mut chars = self.text[from..].chars();
        self.waiting.clear();
        self.round += 1;
        while self.steps <= self.max_steps {
            if found.is_none() && (at == 0 || !is_anchored) {
                self.enqueue(Thread { instruction: program.start, start: at }, at);
            } else if self.waiting.is_empty() {
                return found;
            }
            mem::swap(&mut running, &mut self.waiting);
            self.round += 1;
            let current = chars.next();
            let point = current.map(u32::from);
            let after = at + current.map_or(0, char::len_utf8);
            for thread in running.drain(..) {
                let next = match (program.instructions[thread.instruction as usize], point) {
                    (Instruction::Match, _) => {
                        found = Some(thread.start..at);
                        break;
                    }
                    (Instruction::Char(wanted, next), Some(point)) if wanted == point => next,
                    (Instruction::Class(at, next), Some(point)) if program.classes[at as usize].contains(point) => next,
                    _ => continue,
                };
                self.enqueue(Thread { instruction: next, ..thread }, after);
            }
            if current.is_none() || takes_any && found.is_some() {
                return found;
            }
            at = after;
        }
        None
    }

    /// Follows a thread at the offset `at` through all instructions that read no character.
    fn enqueue(&mut self, thread: Thread, at: usize) {
        let mut next = Some(thread.instruction);
        while let Some(instruction) = next.take().or_else(|| self.postponed.pop()) {
            if mem::replace(&mut self.reached[instruction as usize], self.round) == self.round {
                continue;
            }
            self.steps += 1;
            match self.program.instructions[instruction as usize] {
                Instruction::Fork(preferred, other) => {
                    self.postponed.push(other);
                    next = Some(preferred);
                }
                Instruction::Boundary(boundary, successor) => {
                    next = holds(boundary, self.text.as_bytes(), at).then_some(successor);
                }
                _ => self.waiting.push(Thread { instruction, ..thread }),
            }
        }
    }
}
