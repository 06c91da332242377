//! Expressions: operators by precedence, calls, and paths into dynamic values.

use super::Parser;
use crate::ast::{Binary, Expr, Match, Step};
use crate::error::{Place, Result};
use crate::lexer::Token;
use crate::value::Value;

/// Most operators in a chain such as `(a + b) * c or d`. Each is a level of recursion when the expression is compiled.
const MAX_CHAIN: usize = 256;

/// Text operators: word, kind, whether it is negated, whether it disregards letter case.
const MATCHES: &[(&str, Match, bool, bool)] = &[
    ("contains", Match::Contains, false, true),
    ("!contains", Match::Contains, true, true),
    ("contains_cs", Match::Contains, false, false),
    ("!contains_cs", Match::Contains, true, false),
    ("has", Match::Has, false, true),
    ("!has", Match::Has, true, true),
    ("has_cs", Match::Has, false, false),
    ("!has_cs", Match::Has, true, false),
    ("hasprefix", Match::HasPrefix, false, true),
    ("!hasprefix", Match::HasPrefix, true, true),
    ("hassuffix", Match::HasSuffix, false, true),
    ("!hassuffix", Match::HasSuffix, true, true),
    ("startswith", Match::StartsWith, false, true),
    ("!startswith", Match::StartsWith, true, true),
    ("startswith_cs", Match::StartsWith, false, false),
    ("!startswith_cs", Match::StartsWith, true, false),
    ("endswith", Match::EndsWith, false, true),
    ("!endswith", Match::EndsWith, true, true),
    ("endswith_cs", Match::EndsWith, false, false),
    ("!endswith_cs", Match::EndsWith, true, false),
    ("=~", Match::Equals, false, true),
    ("!~", Match::Equals, true, true),
    ("matches", Match::Regex, false, false),
];

const COMPARISONS: &[(&str, Binary)] = &[
    ("==", Binary::Equal),
    ("!=", Binary::NotEqual),
    ("<>", Binary::NotEqual),
    ("<=", Binary::LessEqual),
    (">=", Binary::GreaterEqual),
    ("<", Binary::Less),
    (">", Binary::Greater),
];

impl Parser {
    pub fn expression(&mut self) -> Result<Expr> {
        self.nested(|parser| parser.chain(&[("or", Binary::Or)], Parser::conjunction))
    }

    /// The expression behind a word or sign that must come next.
    pub fn expression_after(&mut self, wanted: &str) -> Result<Expr> {
        self.expect(wanted)?;
        self.expression()
    }

    /// The expression behind a word, if that comes next.
    pub fn clause(&mut self, word: &str) -> Result<Option<Expr>> {
        self.accept(word).then(|| self.expression()).transpose()
    }

    /// Operands with left-associative operators of one precedence between them.
    fn chain(&mut self, operators: &[(&str, Binary)], operand: fn(&mut Parser) -> Result<Expr>) -> Result<Expr> {
        let sibling_height = std::mem::take(&mut self.height);
        let mut left = operand(self)?;
        loop {
            let place = self.place();
            let Some((_, operator)) = operators.iter().find(|(sign, _)| self.accept(sign)) else { break };
            left = binary(*operator, left, operand(self)?, place);
            self.height += 1;
            if self.height > MAX_CHAIN {
                return Err(place.error(format!("more than {MAX_CHAIN} operators in a chain")));
            }
        }
        self.height = self.height.max(sibling_height);
        Ok(left)
    }

    fn conjunction(&mut self) -> Result<Expr> {
        self.chain(&[("and", Binary::And)], Parser::comparison)
    }

    fn comparison(&mut self) -> Result<Expr> {
        let value = self.sum()?;
        let place = self.place();
        let word = match self.peek() {
            Token::Word(word) => word.clone(),
            Token::Sign(sign) => (*sign).to_owned(),
            _ => return Ok(value),
        };
        if let Some((_, operator)) = COMPARISONS.iter().find(|(sign, _)| *sign == word) {
            self.at += 1;
            return Ok(binary(*operator, value, self.sum()?, place));
        }
        if let Some(&(_, how, is_negated, ignores_case)) = MATCHES.iter().find(|(name, ..)| *name == word) {
            self.at += 1;
            if how == Match::Regex {
                self.expect("regex")?;
            }
            let value = Box::new(value);
            let pattern = Box::new(self.sum()?);
            return Ok(Expr::Match { how, is_negated, ignores_case, value, pattern, place });
        }
        let value = Box::new(value);
        match word.as_str() {
            "in" | "!in" | "in~" | "!in~" => {
                self.at += 1;
                let is_negated = word.starts_with('!');
                let ignores_case = word.ends_with('~');
                Ok(Expr::In { is_negated, ignores_case, value, list: self.values()? })
            }
            "has_any" | "has_all" => {
                self.at += 1;
                Ok(Expr::HasEach { needs_all: word == "has_all", value, list: self.values()? })
            }
            "between" | "!between" => {
                self.at += 1;
                self.expect("(")?;
                let from = Box::new(self.sum()?);
                self.expect("..")?;
                let to = Box::new(self.sum()?);
                self.expect(")")?;
                Ok(Expr::Between { is_negated: word.starts_with('!'), value, from, to })
            }
            "=" => Err(place.error("= gives a name; to compare, write ==")),
            "like" | "LIKE" | "&&" | "||" => Err(place.error(format!(
                "{word} is not an operator; there are and, or, contains, has, startswith and matches regex"
            ))),
            _ => Ok(*value),
        }
    }

    /// A list in parentheses, or a query in them.
    fn values(&mut self) -> Result<Vec<Expr>> {
        if self.is_table() {
            return Ok(vec![Expr::Query(Box::new(self.query_in_parentheses()?))]);
        }
        self.expect("(")?;
        let values = if self.is_sign(")") { Vec::new() } else { self.list(Parser::expression)? };
        self.expect(")")?;
        Ok(values)
    }

    fn sum(&mut self) -> Result<Expr> {
        self.chain(&[("+", Binary::Add), ("-", Binary::Subtract)], Parser::product)
    }

    fn product(&mut self) -> Result<Expr> {
        self.chain(&[("*", Binary::Multiply), ("/", Binary::Divide), ("%", Binary::Modulo)], Parser::unary)
    }

    fn unary(&mut self) -> Result<Expr> {
        if self.accept("-") {
            return self.nested(|parser| Ok(Expr::Negate(Box::new(parser.unary()?))));
        }
        self.accept("+");
        let mut value = self.primary()?;
        let mut steps = Vec::new();
        loop {
            if self.accept(".") {
                steps.push(Step::Key(self.name()?));
            } else if let Token::Quoted(key) = self.peek() {
                steps.push(Step::Key(key.clone()));
                self.at += 1;
            } else if self.accept("[") {
                steps.push(Step::Index(self.expression()?));
                self.expect("]")?;
            } else {
                break;
            }
        }
        if !steps.is_empty() {
            value = Expr::Path(Box::new(value), steps);
        }
        Ok(value)
    }

    fn primary(&mut self) -> Result<Expr> {
        let place = self.place();
        if self.is_table() && (self.is_sign("(") || self.is_word("materialize")) {
            return Ok(Expr::Query(Box::new(self.query_in_parentheses()?)));
        }
        if self.accept("(") {
            let inner = self.expression()?;
            self.expect(")")?;
            return Ok(inner);
        }
        if self.accept("*") {
            return Ok(Expr::Star(place));
        }
        match self.peek().clone() {
            Token::Literal(value) => {
                self.at += 1;
                Ok(Expr::Literal(value))
            }
            Token::Quoted(name) => {
                self.at += 1;
                Ok(Expr::Name(name, place))
            }
            Token::Word(word) => {
                self.at += 1;
                match word.as_str() {
                    "true" | "True" | "TRUE" => Ok(Expr::Literal(Value::Bool(true))),
                    "false" | "False" | "FALSE" => Ok(Expr::Literal(Value::Bool(false))),
                    _ if self.is_sign("(") => self.call(word, place),
                    _ => Ok(Expr::Name(word, place)),
                }
            }
            _ => Err(self.unexpected("a value")),
        }
    }

    fn call(&mut self, name: String, place: Place) -> Result<Expr> {
        self.expect("(")?;
        let mut arguments = Vec::new();
        while !self.is_sign(")") {
            // toscalar(Table | ...): the argument is a query without parentheses of its own.
            let argument = if name == "toscalar" {
                self.nested(|parser| Ok(Expr::Query(Box::new(parser.query()?))))?
            } else {
                self.expression()?
            };
            arguments.push(argument);
            if !self.accept(",") {
                break;
            }
        }
        self.expect(")")?;
        Ok(Expr::Call { name, arguments, place })
    }
}

fn binary(operator: Binary, left: Expr, right: Expr, place: Place) -> Expr {
    Expr::Binary(operator, Box::new(left), Box::new(right), place)
}
