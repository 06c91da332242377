//! Parser of the shell. Commands of containers and of `kubectl exec` have the same grammar.

use super::lexer::{Part, Redirect, Token, Word, is_name, tokens};

/// Maximum nesting depth.
const MAX_DEPTH: usize = 32;

/// Node of the syntax tree.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SyntaxNode {
    Simple(SimpleCommand),
    List(Vec<SyntaxNode>),
    /// Commands after `&&` (true) or `||`.
    AndOr(Box<SyntaxNode>, Vec<(bool, SyntaxNode)>),
    Not(Box<SyntaxNode>),
    /// Command before `&`.
    Background(Box<SyntaxNode>),
    /// Commands in parentheses, whose changes to the shell are temporary.
    Subshell(Box<SyntaxNode>),
    Pipeline(Vec<SyntaxNode>),
    /// Conditions with their commands, and those after `else`.
    If(Vec<(SyntaxNode, SyntaxNode)>, Option<Box<SyntaxNode>>),
    While {
        condition: Box<SyntaxNode>,
        body: Box<SyntaxNode>,
        until: bool,
    },
    For {
        variable: Box<str>,
        words: Vec<Word>,
        body: Box<SyntaxNode>,
    },
}

impl SyntaxNode {
    /// Returns the simple command if the node consists of nothing else.
    pub fn as_simple(&self) -> Option<&SimpleCommand> {
        match self {
            SyntaxNode::Simple(command) => Some(command),
            SyntaxNode::Subshell(node) => node.as_simple(),
            SyntaxNode::List(nodes) if nodes.len() == 1 => nodes[0].as_simple(),
            _ => None,
        }
    }
}

/// A program with its arguments.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SimpleCommand {
    pub assignments: Vec<(Box<str>, Word)>,
    pub words: Vec<Word>,
    /// Redirections with their files.
    pub redirects: Vec<(Redirect, Option<Word>)>,
}

/// Text that is no valid script.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("syntax error: {message}")]
pub(crate) struct SyntaxError {
    message: String,
    /// Whether more lines could complete the script.
    pub is_incomplete: bool,
}

/// Parses a script.
pub(crate) fn parse(text: &str) -> Result<SyntaxNode, SyntaxError> {
    let error = |message: String, is_incomplete| SyntaxError { message, is_incomplete };
    // The lexer refuses open quotes, which a further line may close, and what is not simulated.
    let tokens = tokens(text).ok_or_else(|| {
        let has_open_quote = ['\'', '"', '`'].iter().any(|quote| text.matches(*quote).count() % 2 == 1);
        error("unterminated quote or a feature that is not simulated".into(), has_open_quote)
    })?;
    let mut parser = Parser { tokens, at: 0, depth: 0 };
    let list = parser.list(&[])?;
    if parser.at < parser.tokens.len() { Err(parser.unexpected()) } else { Ok(list) }
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
    depth: usize,
}

impl Parser {
    fn unexpected(&self) -> SyntaxError {
        let message = match self.tokens.get(self.at) {
            None => "unexpected end of file".into(),
            Some(Token::Word(word)) => format!("unexpected {:?}", word.literal().unwrap_or("word")),
            Some(Token::Operator(operator)) => format!("unexpected {operator:?}"),
            Some(Token::Redirect(_)) => "unexpected redirection".into(),
        };
        SyntaxError { message, is_incomplete: self.at >= self.tokens.len() }
    }

    fn operator(&self) -> Option<&'static str> {
        if let Some(Token::Operator(operator)) = self.tokens.get(self.at) { Some(operator) } else { None }
    }

    fn reserved(&self) -> Option<&str> {
        match self.tokens.get(self.at) {
            Some(Token::Word(word)) if !word.quoted => word.literal(),
            _ => None,
        }
    }

    fn expect(&mut self, word: &str) -> Result<(), SyntaxError> {
        if self.reserved() != Some(word) {
            return Err(self.unexpected());
        }
        self.at += 1;
        Ok(())
    }

    /// Skips this operator if it is the next token.
    fn eat(&mut self, operator: &str) -> bool {
        let found = self.operator() == Some(operator);
        self.at += usize::from(found);
        found
    }

    fn skip_ends(&mut self) {
        while self.eat(";") || self.eat("\n") {}
    }

    /// Commands up to one of the reserved words or a closing parenthesis.
    fn list(&mut self, until: &[&str]) -> Result<SyntaxNode, SyntaxError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(SyntaxError { message: "too deeply nested".into(), is_incomplete: false });
        }
        let mut nodes = Vec::new();
        self.skip_ends();
        while self.at < self.tokens.len() && self.operator() != Some(")") {
            if self.reserved().is_some_and(|word| until.contains(&word)) {
                break;
            }
            let node = self.and_or()?;
            nodes.push(match self.operator() {
                Some("&") => {
                    self.at += 1;
                    SyntaxNode::Background(Box::new(node))
                }
                Some(";" | "\n" | ")") => node,
                _ if self.at >= self.tokens.len() => node,
                _ => return Err(self.unexpected()),
            });
            self.skip_ends();
        }
        self.depth -= 1;
        Ok(SyntaxNode::List(nodes))
    }

    fn and_or(&mut self) -> Result<SyntaxNode, SyntaxError> {
        let first = self.pipeline()?;
        let mut rest = Vec::new();
        while let Some(operator @ ("&&" | "||")) = self.operator() {
            self.at += 1;
            while self.eat("\n") {}
            rest.push((operator == "&&", self.pipeline()?));
        }
        Ok(if rest.is_empty() { first } else { SyntaxNode::AndOr(Box::new(first), rest) })
    }

    fn pipeline(&mut self) -> Result<SyntaxNode, SyntaxError> {
        let is_negated = self.expect("!").is_ok();
        let mut stages = vec![self.command()?];
        while self.eat("|") {
            while self.eat("\n") {}
            stages.push(self.command()?);
        }
        let node = if stages.len() == 1 { stages.remove(0) } else { SyntaxNode::Pipeline(stages) };
        Ok(if is_negated { SyntaxNode::Not(Box::new(node)) } else { node })
    }

    fn command(&mut self) -> Result<SyntaxNode, SyntaxError> {
        if self.eat("(") {
            let list = self.list(&[])?;
            return if self.eat(")") { Ok(SyntaxNode::Subshell(Box::new(list))) } else { Err(self.unexpected()) };
        }
        match self.reserved() {
            Some("{") => self.block("{", "}"),
            Some("if") => self.if_command(),
            Some(word @ ("while" | "until")) => {
                let until = word == "until";
                self.at += 1;
                let condition = Box::new(self.list(&["do"])?);
                Ok(SyntaxNode::While { condition, body: Box::new(self.block("do", "done")?), until })
            }
            Some("for") => self.for_command(),
            Some("then" | "do" | "done" | "fi" | "else" | "elif" | "}" | "in" | "case" | "function") => {
                Err(self.unexpected())
            }
            _ => self.simple(),
        }
    }

    fn block(&mut self, begin: &str, end: &str) -> Result<SyntaxNode, SyntaxError> {
        self.expect(begin)?;
        let body = self.list(&[end])?;
        self.expect(end)?;
        Ok(body)
    }

    fn if_command(&mut self) -> Result<SyntaxNode, SyntaxError> {
        let mut branches = Vec::new();
        let mut keyword = "if";
        while self.reserved() == Some(keyword) {
            branches.push((self.block(keyword, "then")?, self.list(&["elif", "else", "fi"])?));
            keyword = "elif";
        }
        let otherwise = if self.expect("else").is_ok() { Some(Box::new(self.list(&["fi"])?)) } else { None };
        self.expect("fi")?;
        Ok(SyntaxNode::If(branches, otherwise))
    }

    fn for_command(&mut self) -> Result<SyntaxNode, SyntaxError> {
        self.at += 1;
        let variable: Box<str> =
            self.reserved().filter(|name| is_name(name)).map(Into::into).ok_or_else(|| self.unexpected())?;
        self.at += 1;
        self.expect("in")?;
        let mut words = Vec::new();
        while let Some(Token::Word(word)) = self.tokens.get(self.at) {
            words.push(word.clone());
            self.at += 1;
        }
        self.skip_ends();
        Ok(SyntaxNode::For { variable, words, body: Box::new(self.block("do", "done")?) })
    }

    fn simple(&mut self) -> Result<SyntaxNode, SyntaxError> {
        let mut command = SimpleCommand::default();
        loop {
            match self.tokens.get(self.at) {
                Some(Token::Word(word)) => match assignment(word).filter(|_| command.words.is_empty()) {
                    Some(assignment) => command.assignments.push(assignment),
                    None => command.words.push(word.clone()),
                },
                Some(Token::Redirect(redirect @ Redirect::Copy { .. })) => command.redirects.push((*redirect, None)),
                Some(Token::Redirect(redirect)) => {
                    let redirect = *redirect;
                    self.at += 1;
                    let Some(Token::Word(file)) = self.tokens.get(self.at) else { return Err(self.unexpected()) };
                    command.redirects.push((redirect, Some(file.clone())));
                }
                _ => break,
            }
            self.at += 1;
        }
        if command == SimpleCommand::default() { Err(self.unexpected()) } else { Ok(SyntaxNode::Simple(command)) }
    }
}

/// Splits `name=value`.
fn assignment(word: &Word) -> Option<(Box<str>, Word)> {
    let Part::Text(first) = word.parts.first()? else { return None };
    let (name, rest) = first.split_once('=').filter(|(name, _)| is_name(name))?;
    let start = (!rest.is_empty()).then(|| Part::Text(rest.into()));
    let parts = start.into_iter().chain(word.parts[1..].iter().cloned()).collect();
    Some((name.into(), Word { parts, quoted: true }))
}
