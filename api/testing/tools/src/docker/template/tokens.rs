//! Divides a template into texts and the tokens of its actions.

use anyhow::{Context, Result, bail};

#[derive(Clone, Debug, PartialEq)]
pub enum Token {
    /// A keyword, function, number or variable, or a chain of fields.
    Word(String),
    Text(String),
    Open,
    /// With the chain of fields that follows it.
    Close(String),
    Pipe,
    Comma,
    Declare,
}

pub enum Piece {
    Text(String),
    Action(Vec<Token>),
}

pub fn pieces(mut rest: &str) -> Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    while let Some((text, action)) = rest.split_once("{{") {
        let trimmed = action.strip_prefix('-').filter(|after| after.starts_with(char::is_whitespace));
        pieces.push(Piece::Text(if trimmed.is_some() { text.trim_end() } else { text }.into()));
        rest = trimmed.unwrap_or(action);
        pieces.push(Piece::Action(take_action(&mut rest)?));
    }
    pieces.push(Piece::Text(rest.into()));
    Ok(pieces)
}

/// Takes the tokens of an action, and its end.
fn take_action(rest: &mut &str) -> Result<Vec<Token>> {
    let mut tokens = Vec::new();
    loop {
        let text = rest.trim_start();
        if let Some(after) = text.strip_prefix("}}").or_else(|| Some(text.strip_prefix("-}}")?.trim_start())) {
            *rest = after;
            return Ok(tokens);
        }

        let first = text.chars().next().context("unclosed action")?;
        let after = &text[first.len_utf8()..];
        let (token, remainder) = match first {
            '(' => (Token::Open, after),
            '|' => (Token::Pipe, after),
            ',' => (Token::Comma, after),
            ':' => (Token::Declare, after.strip_prefix('=').context("expected :=")?),
            ')' => {
                let (fields, remainder) = if after.starts_with('.') { split_word(after) } else { ("", after) };
                (Token::Close(fields.into()), remainder)
            }
            '`' => {
                let (raw, remainder) = after.split_once('`').context("unterminated raw string")?;
                (Token::Text(raw.into()), remainder)
            }
            '"' => {
                // The usual escapes of Go are those of JSON.
                let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
                let string = strings.next().context("unterminated string")??;
                (Token::Text(string), &text[strings.byte_offset()..])
            }
            _ => match split_word(text) {
                ("", _) => bail!("unexpected {first:?} in an action"),
                (word, remainder) => (Token::Word(word.into()), remainder),
            },
        };
        tokens.push(token);
        *rest = remainder;
    }
}

fn split_word(text: &str) -> (&str, &str) {
    let ends_word = |character: char| !character.is_alphanumeric() && !"._$".contains(character);
    text.split_at(text.find(ends_word).unwrap_or(text.len()))
}
