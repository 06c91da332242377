//! Words, numbers, texts and signs of a query.

use crate::datetime::unit_ticks;
use crate::error::{Place, Result};
use crate::literal;
use crate::value::Value;

#[derive(Clone, Debug)]
pub enum Token {
    /// A word, also one with a dash (`project-away`, `mv-expand`) or a sign in front (`!contains`).
    Word(String),
    /// `['a name']`.
    Quoted(String),
    Literal(Value),
    Sign(&'static str),
    End,
}

/// Signs, longer ones first.
const SIGNS: &[&str] = &[
    "==", "=~", "!=", "!~", "<>", "<=", ">=", "..", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", "[", "]", "{",
    "}", ",", ";", "|", ":", ".", "!", "~",
];

/// Operators whose names have a dash. Elsewhere a dash is a minus.
const DASHED: &[&str] = &[
    "project-away",
    "project-keep",
    "project-rename",
    "project-reorder",
    "mv-expand",
    "mv-apply",
    "make-series",
    "parse-where",
    "parse-kv",
    "top-nested",
    "top-hitters",
    "sample-distinct",
];

pub struct Lexer<'a> {
    rest: &'a str,
    place: Place,
}

/// All tokens of a query, the last one is [`Token::End`].
pub fn tokens(text: &str) -> Result<Vec<(Token, Place)>> {
    let mut lexer = Lexer { rest: text, place: Place { line: 1, column: 1 } };
    let mut tokens = Vec::new();
    loop {
        lexer.skip_blanks();
        let place = lexer.place;
        let token = lexer.token()?;
        let is_end = matches!(token, Token::End);
        tokens.push((token, place));
        if is_end {
            return Ok(tokens);
        }
    }
}

impl<'a> Lexer<'a> {
    /// Takes `bytes` of the rest.
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        for letter in taken.chars() {
            if letter == '\n' {
                self.place = Place { line: self.place.line + 1, column: 1 };
            } else {
                self.place.column += 1;
            }
        }
        self.rest = rest;
        taken
    }

    /// Takes letters while they fit.
    fn take_while(&mut self, fits: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|letter| !fits(letter)).unwrap_or(self.rest.len()))
    }

    fn skip_blanks(&mut self) {
        loop {
            self.take_while(|letter| letter.is_whitespace() || letter == '\u{feff}');
            if !self.rest.starts_with("//") {
                return;
            }
            self.take_while(|letter| letter != '\n');
        }
    }

    fn token(&mut self) -> Result<Token> {
        let place = self.place;
        let Some(first) = self.rest.chars().next() else { return Ok(Token::End) };
        let second = self.rest[first.len_utf8()..].chars().next().unwrap_or(' ');
        if first.is_ascii_digit() {
            return self.number();
        }
        let is_text = |letter| matches!(letter, '"' | '\'' | '`');
        if is_text(first) || matches!(first, '@' | 'h' | 'H') && is_text(second) {
            return self.text().map(|text| Token::Literal(Value::text(text)));
        }
        if first == '['
            && is_text(second)
            && let Some(name) = self.quoted_name()?
        {
            return Ok(Token::Quoted(name));
        }
        let is_word = |letter: char| letter.is_alphanumeric() || letter == '_' || letter == '$';
        if is_word(first) || first == '!' && second.is_alphabetic() {
            return self.word(is_word);
        }
        let sign = SIGNS.iter().find(|sign| self.rest.starts_with(**sign));
        let sign = sign.ok_or_else(|| place.error(format!("{first:?} has no meaning here")))?;
        self.take(sign.len());
        Ok(Token::Sign(sign))
    }

    fn word(&mut self, is_word: impl Fn(char) -> bool) -> Result<Token> {
        let place = self.place;
        let dashed = DASHED.iter().find(|name| {
            let rest = self.rest.strip_prefix(**name);
            rest.is_some_and(|rest| !rest.starts_with(&is_word))
        });
        if let Some(name) = dashed {
            return Ok(Token::Word(self.take(name.len()).into()));
        }
        let sign = usize::from(self.rest.starts_with('!'));
        let length = self.rest[sign..].find(|letter| !is_word(letter)).map_or(self.rest.len(), |at| at + sign);
        let word = self.take(length);
        if literal::is_typed(word) && self.rest.trim_start().starts_with('(') {
            self.take_while(char::is_whitespace);
            let inside = self.in_parentheses()?;
            return literal::parse(word, inside).map(Token::Literal).map_err(|why| place.error(why));
        }
        // `in~` and `!in~` are words, too.
        let tilde = if ["in", "!in"].contains(&word) && self.rest.starts_with('~') { self.take(1) } else { "" };
        Ok(Token::Word(format!("{word}{tilde}")))
    }

    /// The text between this parenthesis and the one that closes it.
    fn in_parentheses(&mut self) -> Result<&'a str> {
        let place = self.place;
        let mut depth = 0;
        let mut quote = None;
        for (at, letter) in self.rest.char_indices() {
            match (quote, letter) {
                (Some(open), letter) if letter == open => quote = None,
                (Some(_), _) => {}
                (None, '"' | '\'') => quote = Some(letter),
                (None, '(') => depth += 1,
                (None, ')') => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                let inside = self.take(at + 1);
                return Ok(&inside[1..at]);
            }
        }
        Err(place.error("this parenthesis is never closed"))
    }

    /// `['a name']`. Nothing is taken if it is a list that begins with a text.
    fn quoted_name(&mut self) -> Result<Option<String>> {
        let before = (self.rest, self.place);
        self.take(1);
        let name = self.text()?;
        self.take_while(char::is_whitespace);
        if !self.rest.starts_with(']') {
            (self.rest, self.place) = before;
            return Ok(None);
        }
        self.take(1);
        Ok(Some(name))
    }

    /// `5`, `0x1f`, `1.5e3`, `5m`.
    fn number(&mut self) -> Result<Token> {
        let place = self.place;
        if self.rest.starts_with("0x") || self.rest.starts_with("0X") {
            self.take(2);
            let digits = self.take_while(|letter| letter.is_ascii_alphanumeric());
            let number =
                i64::from_str_radix(digits, 16).map_err(|_| place.error(format!("0x{digits} is not a number")))?;
            return Ok(Token::Literal(Value::Long(number)));
        }
        let mut number = self.take_while(|letter| letter.is_ascii_digit()).to_owned();
        // `1..5` is a range, `1.5` a fraction, and `1.` a real number.
        if self.rest.starts_with('.') && self.rest[1..].starts_with(|letter: char| letter.is_ascii_digit()) {
            self.take(1);
            number = format!("{number}.{}", self.take_while(|letter| letter.is_ascii_digit()));
        } else if self.rest.starts_with('.') && !self.rest.starts_with("..") {
            self.take(1);
            number.push_str(".0");
        }
        let exponent = self.rest.strip_prefix(['e', 'E']).unwrap_or_default();
        if exponent.trim_start_matches(['+', '-']).starts_with(|letter: char| letter.is_ascii_digit()) {
            self.take(1);
            let sign = if self.rest.starts_with(['+', '-']) { self.take(1) } else { "" };
            number = format!("{number}e{sign}{}", self.take_while(|letter| letter.is_ascii_digit()));
        }
        let unit = self.take_while(|letter| letter.is_alphanumeric() || letter == '_');
        let wrong = || place.error(format!("{number}{unit} is neither a number nor a time span such as 5m or 1d"));
        if !unit.is_empty() {
            let ticks = unit_ticks(unit).ok_or_else(wrong)? as f64 * number.parse::<f64>().map_err(|_| wrong())?;
            return crate::value::truncate(ticks.round())
                .map(|ticks| Token::Literal(Value::Span(ticks)))
                .ok_or_else(wrong);
        }
        if let Ok(whole) = number.parse() {
            return Ok(Token::Literal(Value::Long(whole)));
        }
        let real = number.parse().ok().filter(|real: &f64| real.is_finite());
        real.map(|real| Token::Literal(Value::Real(real))).ok_or_else(wrong)
    }

    /// A text in double or single quotes, `@` for one without escapes, or in three back quotes.
    fn text(&mut self) -> Result<String> {
        let place = self.place;
        let open = || place.error("this text has no closing quote");
        self.take_while(|letter| matches!(letter, 'h' | 'H'));
        if self.rest.starts_with("```") {
            self.take(3);
            let length = self.rest.find("```").ok_or_else(open)?;
            let text = self.take(length).to_owned();
            self.take(3);
            return Ok(text);
        }
        let is_verbatim = self.rest.starts_with('@');
        self.take(usize::from(is_verbatim));
        let quote = self.rest.chars().next().filter(|quote| matches!(quote, '"' | '\'')).ok_or_else(open)?;
        self.take(1);
        let mut text = String::new();
        loop {
            let letter = self.rest.chars().next().filter(|letter| *letter != '\n' || is_verbatim).ok_or_else(open)?;
            self.take(letter.len_utf8());
            if letter == quote {
                if !(is_verbatim && self.rest.starts_with(quote)) {
                    return Ok(text);
                }
                self.take(1);
                text.push(quote);
            } else if letter == '\\' && !is_verbatim {
                text.push(self.escape().ok_or_else(|| place.error("unknown escape in this text; @\"...\" has none"))?);
            } else {
                text.push(letter);
            }
        }
    }

    fn escape(&mut self) -> Option<char> {
        let letter = self.rest.chars().next()?;
        self.take(letter.len_utf8());
        Some(match letter {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            '0' => '\0',
            'u' => {
                let digits = self.rest.get(..4)?;
                let code = u32::from_str_radix(digits, 16).ok()?;
                self.take(4);
                char::from_u32(code)?
            }
            '\\' | '"' | '\'' => letter,
            _ => return None,
        })
    }
}
