//! Expansion of words in a script: variables, arithmetic and command substitutions.

use super::environment::ScriptEnvironment;
use super::interpreter::{Interpreter, MAX_LINE, MAX_WORDS};
use crate::shell::syntax::{Part, SimpleCommand, SyntaxNode, Word, arithmetic, parse};

/// Maximum nesting depth of command substitutions.
const MAX_DEPTH: u32 = 8;

/// Returns the stages of the first pipeline, or `None` if one of them is a compound command.
fn first_pipeline(node: &SyntaxNode) -> Option<Vec<&SimpleCommand>> {
    match node {
        SyntaxNode::Simple(command) => Some(vec![command]),
        SyntaxNode::Pipeline(stages) => stages.iter().map(SyntaxNode::as_simple).collect(),
        SyntaxNode::List(nodes) => first_pipeline(nodes.first()?),
        SyntaxNode::AndOr(node, _) | SyntaxNode::Background(node) | SyntaxNode::Subshell(node) => first_pipeline(node),
        _ => None,
    }
}

impl Interpreter {
    fn value(&self, name: &str, environment: &dyn ScriptEnvironment) -> String {
        match name {
            "?" => self.status.to_string(),
            "$" => "1".into(),
            "RANDOM" => (crate::digest::mix(environment.started(), &self.time.to_string()) % 32_768).to_string(),
            _ if let Some((_, value)) = self.vars.iter().find(|(known, _)| known == name) => value.clone(),
            "HOSTNAME" => environment.variable(name).unwrap_or_else(|| environment.hostname()),
            _ => environment.variable(name).unwrap_or_default(),
        }
    }

    pub(super) fn expand(&mut self, word: &Word, environment: &dyn ScriptEnvironment) -> String {
        let mut out = String::new();
        for part in &word.parts {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Var(name, fallback) => {
                    let value = self.value(name, environment);
                    out.push_str(if value.is_empty() { fallback } else { &value });
                }
                Part::Arithmetic(text) => {
                    let value = arithmetic::evaluate(text, &|name| self.value(name, environment)).unwrap_or(0);
                    out.push_str(&value.to_string());
                }
                Part::Command(text) => match self.substitute(text, environment) {
                    Some(output) => out.push_str(output.trim_end_matches('\n')),
                    None => self.note_guess("$(...)"),
                },
            }
            if out.len() > MAX_LINE {
                break;
            }
        }
        out
    }

    /// Returns the output of the first pipeline of a command substitution.
    fn substitute(&mut self, text: &str, environment: &dyn ScriptEnvironment) -> Option<String> {
        if self.depth >= MAX_DEPTH {
            return None;
        }
        let tree = parse(text).ok()?;
        let stages = first_pipeline(&tree)?;
        self.depth += 1;
        let commands: Vec<Vec<String>> =
            stages.iter().map(|stage| self.expand_all(&stage.words, environment)).collect();
        self.depth -= 1;
        self.pipeline_output(&commands, environment)
    }

    pub(super) fn expand_all(&mut self, words: &[Word], environment: &dyn ScriptEnvironment) -> Vec<String> {
        let mut out = Vec::with_capacity(words.len());
        for word in words {
            let text = self.expand(word, environment);
            if word.quoted || word.literal().is_some() {
                out.push(text);
            } else {
                out.extend(text.split_whitespace().take(MAX_WORDS).map(String::from));
            }
        }
        out
    }
}
