//! The syntax tree of a template.

use std::vec::IntoIter;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::tokens::{Piece, Token, pieces};

/// Deepest nesting of blocks, and that of parentheses.
const MAX_DEPTH: usize = 32;

/// Commands, each of which is a function or value with its arguments.
pub type Pipeline = Vec<Vec<Operand>>;

pub enum Node {
    Text(String),
    /// It prints its value, unless it declares a variable.
    Action {
        variables: Vec<String>,
        pipeline: Pipeline,
    },
    Block(Block),
}

#[derive(Clone, Copy, PartialEq)]
pub enum BlockKind {
    If,
    With,
    Range,
}

pub struct Block {
    pub kind: BlockKind,
    pub variables: Vec<String>,
    pub pipeline: Pipeline,
    pub body: Vec<Node>,
    pub otherwise: Vec<Node>,
}

pub struct Operand {
    pub start: Start,
    pub fields: Vec<String>,
}

pub enum Start {
    Dot,
    Variable(String),
    Literal(Value),
    Function(String),
    Group(Pipeline),
}

/// What ends a list of nodes.
enum Ending {
    Input,
    End,
    /// With the tokens after the keyword.
    Else(Vec<Token>),
}

pub fn parse(text: &str) -> Result<Vec<Node>> {
    match nodes(&mut pieces(text)?.into_iter(), 0)? {
        (nodes, Ending::Input) => Ok(nodes),
        _ => bail!("an end or else has no block"),
    }
}

fn keyword(tokens: &[Token]) -> &str {
    match tokens.first() {
        Some(Token::Word(word)) => word,
        _ => "",
    }
}

fn nodes(pieces: &mut IntoIter<Piece>, depth: usize) -> Result<(Vec<Node>, Ending)> {
    let mut nodes = Vec::new();
    while let Some(piece) = pieces.next() {
        nodes.push(match piece {
            Piece::Text(text) => Node::Text(text),
            Piece::Action(tokens) => match keyword(&tokens) {
                "end" => return Ok((nodes, Ending::End)),
                "else" => return Ok((nodes, Ending::Else(tokens[1..].to_vec()))),
                "if" | "with" | "range" => block(&tokens, pieces, depth + 1)?,
                _ => declaration(&tokens).map(|(variables, pipeline)| Node::Action { variables, pipeline })?,
            },
        });
    }
    Ok((nodes, Ending::Input))
}

/// The block that begins with the action `tokens`.
fn block(tokens: &[Token], pieces: &mut IntoIter<Piece>, depth: usize) -> Result<Node> {
    ensure!(depth <= MAX_DEPTH, "more than {MAX_DEPTH} blocks are nested");
    let kind = match keyword(tokens) {
        "if" => BlockKind::If,
        "with" => BlockKind::With,
        "range" => BlockKind::Range,
        _ => bail!("only if or with can follow else"),
    };
    let (variables, pipeline) = declaration(&tokens[1..])?;

    let (body, ending) = nodes(pieces, depth)?;
    let otherwise = match ending {
        Ending::Input => bail!("a block has no end"),
        Ending::End => Vec::new(),
        Ending::Else(further) if !further.is_empty() => vec![block(&further, pieces, depth + 1)?],
        Ending::Else(_) => match nodes(pieces, depth)? {
            (otherwise, Ending::End) => otherwise,
            _ => bail!("an else has no end"),
        },
    };
    Ok(Node::Block(Block { kind, variables, pipeline, body, otherwise }))
}

/// A pipeline with the variables that are declared before it.
fn declaration(tokens: &[Token]) -> Result<(Vec<String>, Pipeline)> {
    let (variables, mut rest) = match tokens {
        [Token::Word(one), Token::Declare, rest @ ..] => (vec![one.clone()], rest),
        [Token::Word(key), Token::Comma, Token::Word(item), Token::Declare, rest @ ..] => {
            (vec![key.clone(), item.clone()], rest)
        }
        _ => (Vec::new(), tokens),
    };
    let pipeline = pipeline(&mut rest, 0)?;
    ensure!(rest.is_empty(), "unexpected closing parenthesis");
    Ok((variables, pipeline))
}

/// Takes the tokens before the end, or before a closing parenthesis.
fn pipeline(tokens: &mut &[Token], depth: usize) -> Result<Pipeline> {
    ensure!(depth <= MAX_DEPTH, "more than {MAX_DEPTH} parentheses are nested");
    let mut commands = Vec::new();
    let mut command = Vec::new();
    loop {
        let remaining = *tokens;
        let Some((token, rest)) = remaining.split_first().filter(|(token, _)| !matches!(token, Token::Close(_))) else {
            break;
        };
        *tokens = rest;
        match token {
            Token::Pipe => commands.push(std::mem::take(&mut command)),
            Token::Text(text) => command.push(operand(Start::Literal(text.as_str().into()), "")),
            Token::Word(word) => command.push(word_operand(word)),
            Token::Open => {
                let group = pipeline(tokens, depth + 1)?;
                let remaining = *tokens;
                let [Token::Close(fields), rest @ ..] = remaining else { bail!("unclosed parenthesis") };
                command.push(operand(Start::Group(group), fields));
                *tokens = rest;
            }
            _ => bail!("a declaration must begin its action"),
        }
    }
    commands.push(command);
    commands.iter().all(|command| !command.is_empty()).then_some(commands).context("missing value for a command")
}

fn word_operand(word: &str) -> Operand {
    let (head, fields) = word.split_once('.').unwrap_or((word, ""));
    let start = match head {
        "" => Start::Dot,
        "nil" => Start::Literal(Value::Null),
        _ if head.starts_with('$') => Start::Variable(head.into()),
        _ => serde_json::from_str(head).map_or_else(|_| Start::Function(head.into()), Start::Literal),
    };
    operand(start, fields)
}

fn operand(start: Start, fields: &str) -> Operand {
    Operand { start, fields: fields.split('.').filter(|name| !name.is_empty()).map(String::from).collect() }
}
