//! The TOML of `containerdConfigPatches`. Dates, arrays of tables and strings of several lines are refused: no
//! supported setting has them.

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Map, Value};

/// Most parts of a key, and most levels of arrays and inline tables.
const MAX_DEPTH: usize = 16;

type Table = Map<String, Value>;

/// Converts a document to JSON. An error has the line, and no value, because values can be passwords.
pub fn parse(text: &str) -> Result<Value> {
    let mut parser = Parser { rest: text };
    let document = parser.document();
    let line = text[..text.len() - parser.rest.len()].matches('\n').count() + 1;
    document.map(Value::from).with_context(|| format!("line {line}"))
}

struct Parser<'t> {
    rest: &'t str,
}

impl<'t> Parser<'t> {
    fn document(&mut self) -> Result<Table> {
        let mut root = Table::new();
        let mut header = Vec::new();
        loop {
            self.skip_lines();
            if self.rest.is_empty() {
                return Ok(root);
            }
            if self.accept("[") {
                ensure!(!self.accept("["), "arrays of tables are not supported: remove this one");
                header = self.key()?;
                ensure!(self.accept("]"), "expected ]");
                table(&mut root, &header)?;
            } else {
                self.assignment(table(&mut root, &header)?, 0)?;
            }
            self.skip_blanks();
            ensure!(self.rest.is_empty() || self.rest.starts_with(['#', '\r', '\n']), "expected the end of the line");
        }
    }

    fn assignment(&mut self, parent: &mut Table, depth: usize) -> Result<()> {
        let mut path = self.key()?;
        let name = path.pop().unwrap_or_default();
        ensure!(self.accept("="), "expected =");
        let earlier = table(parent, &path)?.insert(name.clone(), self.value(depth)?);
        ensure!(earlier.is_none(), "{name} is defined twice");
        Ok(())
    }

    fn key(&mut self) -> Result<Vec<String>> {
        let mut parts = Vec::new();
        while parts.is_empty() || self.accept(".") {
            ensure!(parts.len() < MAX_DEPTH, "a key has more than {MAX_DEPTH} parts");
            let quoted = self.string()?;
            parts.push(quoted.or_else(|| self.word("_-").map(String::from)).context("expected a key")?);
        }
        Ok(parts)
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        ensure!(depth < MAX_DEPTH, "a value has more than {MAX_DEPTH} levels");
        if let Some(text) = self.string()? {
            return Ok(text.into());
        }
        if self.accept("[") {
            let mut items = Vec::new();
            self.sequence("]", &mut |parser| parser.value(depth + 1).map(|item| items.push(item)))?;
            return Ok(items.into());
        }
        if self.accept("{") {
            let mut fields = Table::new();
            self.sequence("}", &mut |parser| parser.assignment(&mut fields, depth + 1))?;
            return Ok(fields.into());
        }
        let word = self.word("_-+.").unwrap_or_default();
        let integer = kelson_common::strconv::parse_int(word).ok().map(Value::from);
        let other = || serde_json::from_str(word).ok().filter(|value: &Value| !value.is_null());
        integer.or_else(other).context("expected a quoted text, a number, true or false")
    }

    /// Reads items with commas between them, up to `end`.
    fn sequence(&mut self, end: &str, item: &mut dyn FnMut(&mut Self) -> Result<()>) -> Result<()> {
        loop {
            self.skip_lines();
            if self.accept(end) {
                return Ok(());
            }
            item(self)?;
            self.skip_lines();
            ensure!(self.accept(",") || self.rest.starts_with(end), "expected a comma or {end}");
        }
    }

    fn string(&mut self) -> Result<Option<String>> {
        ensure!(!self.accept("'''") && !self.accept("\"\"\""), "write the text on one line, in one pair of quotes");
        if self.accept("'") {
            let closed = self.rest.split_once('\'').filter(|(text, _)| !text.contains('\n'));
            let (text, rest) = closed.context("a quote is not closed")?;
            self.rest = rest;
            return Ok(Some(text.into()));
        }
        if !self.rest.starts_with('"') {
            return Ok(None);
        }
        // The escapes are those of JSON, except for `\U`.
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else { bail!("a quote is not closed, or an escape is unknown") };
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(Some(text))
    }

    /// Reads ASCII letters, digits and `signs`.
    fn word(&mut self, signs: &str) -> Option<&'t str> {
        let end = self.rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !signs.contains(letter));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        Some(word).filter(|word| !word.is_empty())
    }

    fn accept(&mut self, token: &str) -> bool {
        self.skip_blanks();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn skip_blanks(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t']);
    }

    /// Skips blanks, ends of lines and comments.
    fn skip_lines(&mut self) {
        self.rest = self.rest.trim_ascii_start();
        while self.rest.starts_with('#') {
            self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest).trim_ascii_start();
        }
    }
}

/// The table at a path. Missing ones are created.
fn table<'a>(root: &'a mut Table, path: &[String]) -> Result<&'a mut Table> {
    path.iter().try_fold(root, |parent, name| {
        let child = parent.entry(name).or_insert_with(|| Table::new().into());
        child.as_object_mut().with_context(|| format!("{name} is no table"))
    })
}
