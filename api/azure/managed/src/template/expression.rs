//! The syntax of expressions: `[concat(parameters('name'), '-', variables('sizes')[0].cores)]`.

use serde_json::Value;

use super::fault::{Outcome, invalid};

/// Longest expression in bytes, as in Azure, and the deepest nesting of its calls and indexes.
const MAX_LENGTH: usize = 24_576;
const MAX_DEPTH: usize = 48;

#[derive(Clone, Debug, PartialEq)]
pub enum Expression {
    Literal(Value),
    /// The name is in lower case. That of a user's function has its namespace: `space.name`.
    Call(String, Vec<Expression>),
    /// A call, and the properties and indexes that follow it.
    Access(Box<Expression>, Vec<Expression>),
}

/// Whether a text of a template is an expression, or one in its escaped form `[[...]`.
pub fn is_bracketed(text: &str) -> bool {
    text.starts_with('[') && text.ends_with(']')
}

/// Parses any text of a template.
pub fn parse(text: &str) -> Outcome<Expression> {
    if !is_bracketed(text) {
        return Ok(Expression::Literal(text.into()));
    }
    if text.starts_with("[[") {
        return Ok(Expression::Literal(text[1..].into()));
    }
    if text.len() > MAX_LENGTH {
        return invalid(format!("an expression is longer than {MAX_LENGTH} characters"));
    }
    let mut parser = Parser { rest: &text[1..text.len() - 1], length: text.len() };
    let expression = parser.expression(0)?;
    if parser.rest.trim().is_empty() { Ok(expression) } else { parser.expected("the end") }
}

struct Parser<'a> {
    rest: &'a str,
    /// Of the whole text.
    length: usize,
}

impl<'a> Parser<'a> {
    fn expected<T>(&self, what: &str) -> Outcome<T> {
        invalid(format!("{what} is expected at character {} of an expression", self.length - self.rest.len()))
    }

    fn eat(&mut self, sign: char) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn word(&mut self, is_part: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest.trim_start();
        let (word, rest) = rest.split_at(rest.find(|letter| !is_part(letter)).unwrap_or(rest.len()));
        self.rest = rest;
        word
    }

    fn expression(&mut self, depth: usize) -> Outcome<Expression> {
        if depth > MAX_DEPTH {
            return invalid(format!("an expression is nested more than {MAX_DEPTH} times"));
        }
        if self.eat('\'') {
            return self.text();
        }
        let number = self.word(|letter| letter.is_ascii_digit() || letter == '-');
        if !number.is_empty() {
            let Ok(number) = number.parse::<i64>() else { return self.expected("a number") };
            return Ok(Expression::Literal(number.into()));
        }
        let call = self.call(depth)?;
        let mut keys = Vec::new();
        loop {
            if self.eat('.') {
                match self.word(is_name) {
                    "" => return self.expected("a property"),
                    name => keys.push(Expression::Literal(name.into())),
                }
            } else if self.eat('[') {
                keys.push(self.expression(depth + 1)?);
                if !self.eat(']') {
                    return self.expected("']'");
                }
            } else {
                return Ok(if keys.is_empty() { call } else { Expression::Access(Box::new(call), keys) });
            }
        }
    }

    fn call(&mut self, depth: usize) -> Outcome<Expression> {
        let name = self.word(|letter| is_name(letter) || letter == '.').to_lowercase();
        if name.is_empty() || !self.eat('(') {
            return self.expected("a function, a number or a text in single quotes");
        }
        let mut arguments = Vec::new();
        while !self.eat(')') {
            if !arguments.is_empty() && !self.eat(',') {
                return self.expected("',' or ')'");
            }
            arguments.push(self.expression(depth + 1)?);
        }
        Ok(Expression::Call(name, arguments))
    }

    /// After its opening quote. Two quotes stand for one.
    fn text(&mut self) -> Outcome<Expression> {
        let mut text = String::new();
        loop {
            let Some((part, rest)) = self.rest.split_once('\'') else { return self.expected("a closing quote") };
            text.push_str(part);
            self.rest = rest.strip_prefix('\'').unwrap_or(rest);
            if !rest.starts_with('\'') {
                return Ok(Expression::Literal(text.into()));
            }
            text.push('\'');
        }
    }
}

fn is_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || letter == '$'
}
