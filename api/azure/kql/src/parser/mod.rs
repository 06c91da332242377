//! From tokens to statements. Grammar: the operator pages of the Kusto documentation.

mod expression;
mod operator;
mod table;

use crate::ast::{Expr, LetValue, Statement};
use crate::error::{KqlError, Place, Result};
use crate::lexer::{Token, tokens};

/// Most levels of parentheses, signs and nested queries.
const MAX_DEPTH: usize = 64;

/// Longest query, in bytes.
const MAX_QUERY: usize = 256 << 10;

pub struct Parser {
    tokens: Vec<(Token, Place)>,
    at: usize,
    depth: usize,
    /// Most chained operators above one value, in the operand that is being parsed.
    height: usize,
}

/// The statements of a query. At least one is a query.
pub fn parse(text: &str) -> Result<Vec<Statement>> {
    if text.len() > MAX_QUERY {
        return Err(KqlError::Limit(format!("the query is longer than {} KiB", MAX_QUERY >> 10)));
    }
    let mut parser = Parser { tokens: tokens(text)?, at: 0, depth: 0, height: 0 };
    let mut statements = Vec::new();
    loop {
        while parser.accept(";") {}
        if matches!(parser.peek(), Token::End) {
            break;
        }
        statements.push(parser.statement()?);
        if !parser.accept(";") && !matches!(parser.peek(), Token::End) {
            return Err(parser.unexpected("the end of the query, a | or a ;"));
        }
    }
    if !statements.iter().any(|statement| matches!(statement, Statement::Query(_))) {
        return Err(parser.place().error("the query is missing: after the let statements, name a table"));
    }
    Ok(statements)
}

impl Parser {
    fn peek(&self) -> &Token {
        &self.tokens[self.at.min(self.tokens.len() - 1)].0
    }

    fn peek_second(&self) -> &Token {
        &self.tokens[(self.at + 1).min(self.tokens.len() - 1)].0
    }

    fn place(&self) -> Place {
        self.tokens[self.at.min(self.tokens.len() - 1)].1
    }

    fn is_sign(&self, sign: &str) -> bool {
        matches!(self.peek(), Token::Sign(found) if *found == sign)
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(self.peek(), Token::Word(found) if found == word)
    }

    /// Takes a sign or a word if it is next.
    fn accept(&mut self, wanted: &str) -> bool {
        let is_next = self.is_sign(wanted) || self.is_word(wanted);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, wanted: &str) -> Result<()> {
        if self.accept(wanted) { Ok(()) } else { Err(self.unexpected(wanted)) }
    }

    fn unexpected(&self, wanted: &str) -> KqlError {
        let found = match self.peek() {
            Token::Sign("{") => {
                return self.place().error("a placeholder in braces has to be filled in before the query runs");
            }
            Token::End => "the end".to_owned(),
            Token::Word(word) | Token::Quoted(word) => format!("{word:?}"),
            Token::Sign(sign) => format!("{sign:?}"),
            Token::Literal(value) => format!("{:?}", value.to_text()),
        };
        self.place().error(format!("expected {wanted}, found {found}"))
    }

    /// A name: a word, or a quoted one.
    fn name(&mut self) -> Result<String> {
        let (Token::Word(name) | Token::Quoted(name)) = self.peek() else { return Err(self.unexpected("a name")) };
        let name = name.clone();
        self.at += 1;
        Ok(name)
    }

    /// Runs `parse` one level deeper.
    fn nested<T>(&mut self, parse: impl FnOnce(&mut Parser) -> Result<T>) -> Result<T> {
        if self.depth == MAX_DEPTH {
            return Err(self.place().error(format!("more than {MAX_DEPTH} levels")));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    /// Items separated by commas.
    fn list<T>(&mut self, parse: impl Fn(&mut Parser) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![parse(self)?];
        while self.accept(",") {
            items.push(parse(self)?);
        }
        Ok(items)
    }

    fn statement(&mut self) -> Result<Statement> {
        if self.is_word("set") && matches!(self.peek_second(), Token::Word(_)) {
            return Err(self.place().error("set statements are not supported; leave it out"));
        }
        if !self.is_word("let") {
            return self.query().map(Statement::Query);
        }
        self.at += 1;
        let name = self.name()?;
        self.expect("=")?;
        let place = self.place();
        if self.is_function() {
            return Err(
                place.error("functions made with let are not supported; write their text where they are called")
            );
        }
        if self.is_table() {
            return Ok(Statement::Let { name, value: LetValue::Query(self.query()?) });
        }
        let value = match self.expression()? {
            Expr::Query(query) => LetValue::Query(*query),
            scalar => LetValue::Scalar(scalar),
        };
        Ok(Statement::Let { name, value })
    }

    /// Whether `(a:type, b) {` or `() {` is next.
    fn is_function(&self) -> bool {
        self.is_sign("(") && self.closing().is_some_and(|at| matches!(self.tokens[at + 1].0, Token::Sign("{")))
    }

    /// The place of the parenthesis that closes the next one.
    fn closing(&self) -> Option<usize> {
        let mut depth = 0;
        for (at, (token, _)) in self.tokens.iter().enumerate().skip(self.at) {
            match token {
                Token::Sign("(") => depth += 1,
                Token::Sign(")") if depth == 1 => return Some(at),
                Token::Sign(")") => depth -= 1,
                _ => {}
            }
        }
        None
    }

    /// Whether a table is next, not a scalar: something with a pipe, or an operator that makes one.
    fn is_table(&self) -> bool {
        match self.peek() {
            Token::Word(word) => {
                let second = self.peek_second();
                let is_call = matches!(second, Token::Sign("("));
                matches!(second, Token::Sign("|"))
                    || matches!(word.as_str(), "materialize" | "datatable" | "view") && is_call
                    || matches!(word.as_str(), "union" | "print" | "range") && !is_call && !is_end(second)
                    || word == "union" && is_call
            }
            Token::Sign("(") => self.has_pipe_inside(),
            _ => false,
        }
    }

    /// Whether the next parentheses hold a pipe at their own level.
    fn has_pipe_inside(&self) -> bool {
        let mut depth = 0;
        for (token, _) in &self.tokens[self.at..] {
            match token {
                Token::Sign("(") => depth += 1,
                Token::Sign(")") => depth -= 1,
                Token::Sign("|") if depth == 1 => return true,
                _ => {}
            }
            if depth == 0 {
                return false;
            }
        }
        false
    }
}

fn is_end(token: &Token) -> bool {
    matches!(token, Token::End | Token::Sign(";" | ")" | ","))
}
