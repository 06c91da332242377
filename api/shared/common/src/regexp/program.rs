//! From a tree to the instructions of a nondeterministic automaton. The tree is compiled from its end, so that each
//! instruction is created after its successor.

use super::class::Class;
use super::tree::{Boundary, Node, Repeat, Shape};

/// The last field of each instruction is the index of its successor.
#[derive(Clone, Copy, Debug)]
pub enum Instruction {
    Match,
    Char(u32, u32),
    Class(u32, u32),
    Boundary(Boundary, u32),
    /// Two successors, of which the first is preferred.
    Fork(u32, u32),
}

#[derive(Debug)]
pub struct Program {
    pub instructions: Vec<Instruction>,
    pub classes: Vec<Class>,
    pub start: u32,
}

impl Program {
    pub fn compile(tree: &Node, classes: Vec<Class>) -> Program {
        let mut program = Program { instructions: vec![Instruction::Match], classes, start: 0 };
        program.start = program.node(tree, 0);
        program.instructions.shrink_to_fit();
        program
    }

    pub fn memory(&self) -> usize {
        let classes = self.classes.iter().map(|class| size_of::<Class>() + size_of_val(class.ranges()));
        size_of_val(self.instructions.as_slice()) + classes.sum::<usize>()
    }

    /// Whether a match can only begin at the start of the text.
    pub fn is_anchored(&self) -> bool {
        matches!(self.instructions[self.start as usize], Instruction::Boundary(Boundary::TextStart, _))
    }

    fn add(&mut self, instruction: Instruction) -> u32 {
        self.instructions.push(instruction);
        self.instructions.len() as u32 - 1
    }

    /// Compiles a node that `next` follows, and returns its first instruction.
    fn node(&mut self, node: &Node, mut next: u32) -> u32 {
        match &node.shape {
            Shape::Char(point) => self.add(Instruction::Char(*point, next)),
            Shape::Class(index) => self.add(Instruction::Class(*index, next)),
            Shape::Boundary(boundary) => self.add(Instruction::Boundary(*boundary, next)),
            Shape::Sequence(nodes) => {
                for node in nodes.iter().rev() {
                    next = self.node(node, next);
                }
                next
            }
            Shape::Choice(nodes) => {
                let mut later = None;
                for node in nodes.iter().rev() {
                    let first = self.node(node, next);
                    later = Some(later.map_or(first, |later| self.add(Instruction::Fork(first, later))));
                }
                later.unwrap_or(next)
            }
            Shape::Repeat(node, repeat) => self.repeat(node, *repeat, next),
        }
    }

    fn repeat(&mut self, node: &Node, repeat: Repeat, next: u32) -> u32 {
        let fork =
            |again| if repeat.is_greedy { Instruction::Fork(again, next) } else { Instruction::Fork(next, again) };
        let mut first = next;
        let mut required = repeat.min;
        if let Some(max) = repeat.max {
            for _ in repeat.min..max {
                let again = self.node(node, first);
                first = self.add(fork(again));
            }
        } else {
            let end = self.add(Instruction::Match);
            let body = self.node(node, end);
            self.instructions[end as usize] = fork(body);
            first = match repeat.min {
                // An empty pass through the body has to reach `next`, which it does only through a second fork.
                0 if node.matches_empty => self.add(fork(body)),
                0 => end,
                _ => body,
            };
            required = required.saturating_sub(1);
        }
        for _ in 0..required {
            first = self.node(node, first);
        }
        first
    }
}
