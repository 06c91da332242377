//! Compiles a syntax tree to simple commands and jumps, so that a run can be interrupted and continued.

use crate::shell::syntax::{SimpleCommand, SyntaxNode, Word, parse};

/// Instruction of a compiled script.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Op {
    /// Command with its words. `shown` is false if the output is redirected to a file or a pipe.
    Run {
        words: Vec<Word>,
        shown: bool,
        target: Option<Word>,
        last: bool,
    },
    /// Assignment `name=value`.
    Assign(Box<str>, Word),
    /// Background command. Its run time matters only to `wait`.
    Background(Vec<Word>),
    /// Compound command in the background. It is assumed to run forever.
    Service,
    Jump(usize),
    /// Jump if the last command succeeded (true) or failed.
    JumpIf(bool, usize),
    /// Jump to the start of a loop. `endless` is set if the loop has no exit.
    Loop {
        head: usize,
        endless: bool,
    },
    /// Start of a `while` loop.
    WhileStart,
    /// End of a `while` loop by its condition. The exit code is that of the last iteration.
    WhileEnd,
    /// Exit code 0, of `break`, `continue`, and an `if` that runs no branch.
    Succeed,
    /// Negation of the last exit code.
    Not,
    /// Start of a `for` loop over words.
    ForStart(Vec<Word>),
    /// Next word of the innermost `for` loop, or a jump to its end.
    ForNext {
        variable: Box<str>,
        end: usize,
    },
    /// End of the innermost `for` loop.
    ForEnd,
}

/// Compiled script.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Script {
    pub ops: Box<[Op]>,
}

/// Compiles a script. Returns `None` if it uses a feature that is not simulated, such as functions, `case` or
/// here-documents.
pub(crate) fn compile(text: &str) -> Option<Script> {
    let mut compiler = ScriptCompiler::default();
    compiler.node(&parse(text).ok()?);
    // A filter at the end of a pipe is not a server.
    let piped = compiler.piped == compiler.ops.len();
    if let Some(Op::Run { last, .. }) = compiler.ops.last_mut() {
        *last = !piped;
    }
    Some(Script { ops: compiler.ops.into() })
}

/// Loop that is being compiled.
#[derive(Default)]
struct OpenLoop {
    head: usize,
    is_for: bool,
    breaks: Vec<usize>,
    can_leave: bool,
}

/// Instructions so far. The parser limits the depth of the recursion.
#[derive(Default)]
struct ScriptCompiler {
    ops: Vec<Op>,
    loops: Vec<OpenLoop>,
    /// End of the last pipe into a filter.
    piped: usize,
}

impl ScriptCompiler {
    fn node(&mut self, node: &SyntaxNode) {
        match node {
            SyntaxNode::Simple(command) => self.simple_command(command),
            SyntaxNode::List(nodes) => nodes.iter().for_each(|node| self.node(node)),
            SyntaxNode::Subshell(node) => self.node(node),
            SyntaxNode::AndOr(first, rest) => {
                self.node(first);
                // Skipped commands do not change the exit code, so each operator uses the last command that ran.
                for (is_and, node) in rest {
                    let skip = self.push(Op::JumpIf(!is_and, 0));
                    self.node(node);
                    self.jump_here(skip);
                }
            }
            SyntaxNode::Not(node) => {
                self.node(node);
                self.ops.push(Op::Not);
            }
            SyntaxNode::Background(node) => {
                let mut background = ScriptCompiler::default();
                background.node(node);
                self.ops.push(match <[Op; 1]>::try_from(background.ops) {
                    Ok([Op::Run { words, .. }]) => Op::Background(words),
                    _ => Op::Service,
                });
            }
            SyntaxNode::Pipeline(stages) => self.pipeline(stages),
            SyntaxNode::If(branches, otherwise) => self.if_command(branches, otherwise.as_deref()),
            SyntaxNode::While { condition, body, until } => self.while_loop(condition, body, *until),
            SyntaxNode::For { variable, words, body } => self.for_loop(variable, words, body),
        }
    }

    fn pipeline(&mut self, stages: &[SyntaxNode]) {
        let Some((first, rest)) = stages.split_first() else { return };
        let mut start = self.ops.len();
        self.node(first);
        for stage in rest {
            // `tee` and `cat` print their input. The output of other filters is not simulated.
            let name = stage.as_simple().and_then(|command| command.words.first()?.literal());
            if matches!(name, Some("tee" | "cat")) {
                continue;
            }
            let next = self.ops.len();
            self.node(stage);
            for op in &mut self.ops[start..] {
                if let Op::Run { shown, .. } = op {
                    *shown = false;
                }
            }
            start = next;
            self.piped = self.ops.len();
        }
    }

    fn if_command(&mut self, branches: &[(SyntaxNode, SyntaxNode)], otherwise: Option<&SyntaxNode>) {
        let mut ends = Vec::new();
        for (condition, body) in branches {
            self.node(condition);
            let skip = self.push(Op::JumpIf(false, 0));
            self.node(body);
            ends.push(self.push(Op::Jump(0)));
            self.jump_here(skip);
        }
        match otherwise {
            Some(otherwise) => self.node(otherwise),
            None => self.ops.push(Op::Succeed),
        }
        ends.into_iter().for_each(|end| self.jump_here(end));
    }

    fn while_loop(&mut self, condition: &SyntaxNode, body: &SyntaxNode, until: bool) {
        self.ops.push(Op::WhileStart);
        let head = self.ops.len();
        self.node(condition);
        let constant = matches!(&self.ops[head..], [Op::Run { words, .. }] if words.len() == 1
            && matches!(words[0].literal(), Some("true" | ":" | "/bin/true" | "false")));
        let leave = self.push(Op::JumpIf(until, 0));
        let open = self.body(body, head, false);
        self.ops.push(Op::Loop { head, endless: constant && !open.can_leave });
        self.jump_here(leave);
        self.ops.push(Op::WhileEnd);
        open.breaks.into_iter().for_each(|jump| self.jump_here(jump));
    }

    fn for_loop(&mut self, variable: &str, words: &[Word], body: &SyntaxNode) {
        self.ops.push(Op::ForStart(words.to_vec()));
        let head = self.push(Op::ForNext { variable: variable.into(), end: 0 });
        let open = self.body(body, head, true);
        self.ops.push(Op::Jump(head));
        open.breaks.into_iter().chain([head]).for_each(|jump| self.jump_here(jump));
        self.ops.push(Op::ForEnd);
    }

    /// Compiles the commands between `do` and `done`.
    fn body(&mut self, body: &SyntaxNode, head: usize, is_for: bool) -> OpenLoop {
        self.loops.push(OpenLoop { head, is_for, ..OpenLoop::default() });
        self.node(body);
        let open = self.loops.pop().unwrap_or_default();
        if let Some(outer) = self.loops.last_mut() {
            outer.can_leave |= open.can_leave;
        }
        open
    }

    fn simple_command(&mut self, command: &SimpleCommand) {
        self.ops.extend(command.assignments.iter().map(|(name, value)| Op::Assign(name.clone(), value.clone())));
        // Standard error of the simulated commands is empty: where it goes does not matter.
        let output = command.redirects.iter().rfind(|(redirect, _)| redirect.is_output());
        let is_log = |file: &Word| matches!(file.literal(), Some("/dev/stdout" | "/dev/stderr" | "/proc/1/fd/1"));
        let target = output.and_then(|(_, file)| file.clone()).filter(|file| !is_log(file));
        if command.words.is_empty() && target.is_none() {
            return;
        }
        match (command.words.first().and_then(Word::literal), self.loops.last_mut()) {
            (Some("break"), Some(open)) => {
                self.ops.push(Op::Succeed);
                open.breaks.push(self.ops.len());
                open.can_leave = true;
                self.ops.push(Op::Jump(0));
            }
            (Some("continue"), Some(open)) => {
                let jump = if open.is_for { Op::Jump(open.head) } else { Op::Loop { head: open.head, endless: false } };
                self.ops.extend([Op::Succeed, jump]);
            }
            (name, innermost) => {
                if let (Some("exit" | "exec" | "return" | "kill"), Some(open)) = (name, innermost) {
                    open.can_leave = true;
                }
                self.ops.push(Op::Run { words: command.words.clone(), shown: target.is_none(), target, last: false });
            }
        }
    }

    /// Appends an instruction and returns its position.
    fn push(&mut self, op: Op) -> usize {
        self.ops.push(op);
        self.ops.len() - 1
    }

    /// Makes the next instruction the target of the jump at this position.
    fn jump_here(&mut self, jump: usize) {
        let here = self.ops.len();
        if let Op::Jump(target) | Op::JumpIf(_, target) | Op::ForNext { end: target, .. } = &mut self.ops[jump] {
            *target = here;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_loops_are_recognised() {
        let endless =
            |text: &str| compile(text).unwrap().ops.iter().any(|op| matches!(op, Op::Loop { endless: true, .. }));
        assert!(endless("while true; do echo hi; sleep 1; done"));
        assert!(endless("while :; do for x in a b; do echo $x; done; done"));
        assert!(!endless("while true; do sleep 1; exit 3; done"));
        assert!(!endless("while [ $i -lt 3 ]; do i=$((i+1)); done"));
        assert!(!endless("while true; do if test -f x; then break; fi; done"));
    }

    #[test]
    fn unsupported_syntax_is_rejected() {
        for text in ["f() { echo; }", "case $x in esac", "if true; then", "do echo", "echo; )", "while true; do"] {
            assert_eq!(compile(text), None, "{text}");
        }
        let deep = format!("{}true{}", "(".repeat(100), ")".repeat(100));
        assert_eq!(compile(&deep), None);
    }
}
