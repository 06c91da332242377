//! From a pattern to its tree. Open groups are on a stack of their own, so the parser does not recurse.

use std::mem;

use super::class::Class;
use super::error::{BAD_COUNT, RegexpError};
use super::escape::{self, next_char, skip};
use super::tree::{Boundary, Node, Repeat, Shape};

/// Go's limits: the count of a repetition and of nested ones, the levels of a tree, and the instructions.
const MAX_COUNT: usize = 1000;
const MAX_HEIGHT: usize = 1000;
const MAX_SIZE: usize = (128 << 20) / 40;
/// Ranges in all classes of a pattern: 8 MiB, or 1,500 times `\pL`. Go allows 16 times as many.
const MAX_RANGES: usize = 1 << 20;

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
    swaps_greed: bool,
}

/// What has been read of a group, or of the whole pattern.
#[derive(Default)]
struct Group {
    choices: Vec<Node>,
    sequence: Vec<Node>,
    /// The flags that hold again behind the group.
    outer_flags: Flags,
    captures: bool,
}

impl Group {
    fn end_choice(&mut self) {
        let sequence = mem::take(&mut self.sequence);
        self.choices.push(only_or(sequence, Shape::Sequence));
    }

    fn finish(mut self) -> Node {
        self.end_choice();
        let mut node = only_or(self.choices, Shape::Choice);
        node.height += usize::from(self.captures);
        node.size += 2 * usize::from(self.captures);
        node
    }
}

fn only_or(nodes: Vec<Node>, shape: fn(Vec<Node>) -> Shape) -> Node {
    match <[Node; 1]>::try_from(nodes) {
        Ok([only]) => only,
        Err(nodes) => Node::new(shape(nodes)),
    }
}

#[derive(Default)]
struct Parser<'p> {
    pattern: &'p str,
    rest: &'p str,
    flags: Flags,
    group: Group,
    outer: Vec<Group>,
    classes: Vec<Class>,
    ranges: usize,
}

/// The tree of a pattern, and the classes that it refers to.
pub fn parse(pattern: &str) -> Result<(Node, Vec<Class>), RegexpError> {
    if unicode_classes(pattern) > MAX_UNICODE_CLASSES {
        return Err(RegexpError::too_large(pattern));
    }
    let mut parser = Parser { pattern, rest: pattern, ..Parser::default() };
    let mut previous_operator = None;
    while !parser.rest.is_empty() {
        let start = parser.rest;
        match parser.operator()? {
            Some(repeat) => parser.repeat(repeat, start, previous_operator.replace(start))?,
            None => {
                previous_operator = None;
                parser.item()?;
            }
        }
    }
    let root = mem::take(&mut parser.group).finish();
    parser.check_limits(&root)?;
    if !parser.outer.is_empty() {
        return Err(RegexpError::new("missing closing )", pattern));
    }
    Ok((root, parser.classes))
}

/// Reads `{2}`, `{2,}` or `{2,5}`. A brace that begins none of them is a literal.
fn counts(mut rest: &str) -> Option<(Repeat, &str)> {
    fn number(rest: &mut &str) -> Option<usize> {
        let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        *rest = after;
        let is_number = digits == "0" || digits.starts_with(|first| first != '0');
        is_number.then(|| digits.parse().unwrap_or(usize::MAX))
    }

    rest = rest.strip_prefix('{')?;
    let min = number(&mut rest)?;
    let max = match skip(&mut rest, ",") {
        false => Some(min),
        true if rest.starts_with('}') => None,
        true => Some(number(&mut rest)?),
    };
    Some((Repeat { min, max, is_greedy: true }, rest.strip_prefix('}')?))
}

impl<'p> Parser<'p> {
    /// Reads a repetition operator, if one comes next.
    fn operator(&mut self) -> Result<Option<Repeat>, RegexpError> {
        let simple = |min, max| Some((Repeat { min, max, is_greedy: true }, &self.rest[1..]));
        let found = match self.rest.as_bytes().first() {
            Some(b'*') => simple(0, None),
            Some(b'+') => simple(1, None),
            Some(b'?') => simple(0, Some(1)),
            _ => counts(self.rest),
        };
        let Some((repeat, after)) = found else { return Ok(None) };
        if !(repeat.min..=MAX_COUNT).contains(&repeat.max.unwrap_or(repeat.min)) {
            return Err(RegexpError::between(BAD_COUNT, self.rest, after));
        }
        self.rest = after;
        Ok(Some(Repeat { is_greedy: skip(&mut self.rest, "?") == self.flags.swaps_greed, ..repeat }))
    }

    /// Applies the operator that begins at `start`. `previous` is an operator directly before it.
    fn repeat(&mut self, repeat: Repeat, start: &str, previous: Option<&str>) -> Result<(), RegexpError> {
        if let Some(previous) = previous {
            return Err(RegexpError::between("invalid nested repetition operator", previous, self.rest));
        }
        let Some(operand) = self.group.sequence.pop() else {
            return Err(RegexpError::between("missing argument to repetition operator", start, self.rest));
        };
        let node = Node::new(Shape::Repeat(Box::new(operand), repeat));
        self.check_limits(&node)?;
        if node.copies > MAX_COUNT {
            return Err(RegexpError::between(BAD_COUNT, start, self.rest));
        }
        self.group.sequence.push(node);
        Ok(())
    }

    fn check_limits(&self, node: &Node) -> Result<(), RegexpError> {
        if node.size > MAX_SIZE {
            return Err(RegexpError::too_large(self.pattern));
        }
        if node.height > MAX_HEIGHT {
            return Err(RegexpError::new("expression nests too deeply", self.pattern));
        }
        Ok(())
    }

    /// Reads anything but a repetition operator.
    fn item(&mut self) -> Result<(), RegexpError> {
        let Flags { ignores_case, is_multi_line, .. } = self.flags;
        match self.rest.as_bytes() {
            [b'(', b'?', ..] => return self.special_group(),
            [b'\\', ..] => return self.escaped(),
            [b'[', ..] => {
                let class = escape::bracketed_class(&mut self.rest, ignores_case)?;
                return self.push_class(class);
            }
            _ => {}
        }
        match next_char(&mut self.rest) {
            Some('(') => self.open(true),
            Some(')') => {
                let outer = self.outer.pop().ok_or_else(|| RegexpError::new("unexpected )", self.pattern))?;
                self.flags = self.group.outer_flags;
                let node = mem::replace(&mut self.group, outer).finish();
                self.check_limits(&node)?;
                self.group.sequence.push(node);
            }
            Some('|') => self.group.end_choice(),
            Some('^') => {
                self.push(Shape::Boundary(if is_multi_line { Boundary::LineStart } else { Boundary::TextStart }))
            }
            Some('$') => self.push(Shape::Boundary(if is_multi_line { Boundary::LineEnd } else { Boundary::TextEnd })),
            Some('.') => {
                let excluded = if self.flags.dot_matches_newline { Vec::new() } else { vec![(10, 10)] };
                self.push_class(Class::new(excluded).adjusted(false, true))?;
            }
            Some(literal) => self.push_literal(literal.into())?,
            None => {}
        }
        Ok(())
    }

    fn escaped(&mut self) -> Result<(), RegexpError> {
        let boundaries = [
            (r"\A", Boundary::TextStart),
            (r"\z", Boundary::TextEnd),
            (r"\b", Boundary::Word),
            (r"\B", Boundary::NotWord),
        ];
        if let Some((_, boundary)) = boundaries.into_iter().find(|(text, _)| skip(&mut self.rest, text)) {
            self.push(Shape::Boundary(boundary));
            return Ok(());
        }
        if skip(&mut self.rest, r"\Q") {
            let (quoted, after) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = after;
            return quoted.chars().try_for_each(|literal| self.push_literal(literal.into()));
        }
        match escape::named_class(&mut self.rest, self.flags.ignores_case)? {
            Some(class) => self.push_class(class),
            None => escape::code_point(&mut self.rest).and_then(|point| self.push_literal(point)),
        }
    }

    /// Reads what begins with `(?`: a named group, flags, or a group with flags.
    fn special_group(&mut self) -> Result<(), RegexpError> {
        let start: &'p str = self.rest;
        let named = start.strip_prefix("(?P<").or_else(|| start.strip_prefix("(?<"));
        if let Some(named) = named.filter(|named| !named.is_empty()) {
            let (name, after) = named.split_once('>').unwrap_or_default();
            if name.is_empty() || !name.bytes().all(|byte| byte == b'_' || byte.is_ascii_alphanumeric()) {
                return Err(RegexpError::between("invalid named capture", start, after));
            }
            self.rest = after;
            self.open(true);
            return Ok(());
        }
        self.rest = &start[2..];
        let mut flags = self.flags;
        let mut is_on = true;
        let mut previous = '?';
        while let Some(next) = next_char(&mut self.rest) {
            match next {
                'i' => flags.ignores_case = is_on,
                'm' => flags.is_multi_line = is_on,
                's' => flags.dot_matches_newline = is_on,
                'U' => flags.swaps_greed = is_on,
                '-' if is_on => is_on = false,
                ':' | ')' if previous != '-' => {
                    if next == ':' {
                        self.open(false);
                    }
                    self.flags = flags;
                    return Ok(());
                }
                _ => break,
            }
            previous = next;
        }
        Err(RegexpError::between("invalid or unsupported Perl syntax", start, self.rest))
    }

    fn open(&mut self, captures: bool) {
        let inner = Group { outer_flags: self.flags, captures, ..Group::default() };
        self.outer.push(mem::replace(&mut self.group, inner));
    }

    fn push(&mut self, shape: Shape) {
        self.group.sequence.push(Node::new(shape));
    }

    fn push_literal(&mut self, point: u32) -> Result<(), RegexpError> {
        if self.flags.ignores_case {
            return self.push_class(Class::new(vec![(point, point)]).adjusted(true, false));
        }
        self.push(Shape::Char(point));
        Ok(())
    }

    fn push_class(&mut self, class: Class) -> Result<(), RegexpError> {
        self.ranges += class.ranges().len().max(1);
        if self.ranges > MAX_RANGES {
            return Err(RegexpError::too_large(self.pattern));
        }
        self.push(Shape::Class(self.classes.len() as u32));
        self.classes.push(class);
        Ok(())
    }
}

/// Maximum number of classes such as `\pL` in a pattern. Reading one takes up to a millisecond.
const MAX_UNICODE_CLASSES: usize = 1500;

/// Returns an upper bound of the number of classes such as `\pL` in a pattern.
pub fn unicode_classes(pattern: &str) -> usize {
    pattern.matches(r"\p").count() + pattern.matches(r"\P").count()
}
