//! `$filter`: the part of OData's expressions that Resource Manager and Microsoft Graph take for their lists.

/// Longest expression, in bytes.
const MAX_LENGTH: usize = 8192;

/// Deepest nesting of parentheses and `not`.
const MAX_DEPTH: usize = 16;

/// How a field is compared with a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equals,
    StartsWith,
    EndsWith,
    Contains,
}

/// A condition without `and`, `or` and `not`. Names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Term {
    /// A field that is a list matches if one of its items does.
    Compare { field: String, comparison: Comparison, text: String },
    /// A function of the list's own, such as `atScope()`.
    Call { function: String, argument: Option<String> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Expression {
    Term(Term),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
}

/// The parsed value of the query option `$filter`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter(Expression);

impl Filter {
    /// # Errors
    /// What was expected, and where.
    pub fn parse(text: &str) -> Result<Filter, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("it is longer than {MAX_LENGTH} bytes"));
        }
        let mut parser = Parser { rest: text.trim_start() };
        let expression = parser.any(0)?;
        if !parser.rest.is_empty() {
            return Err(parser.expected("'and' or 'or'"));
        }
        Ok(Filter(expression))
    }

    /// Its value, if `holds` gives that of each term.
    pub(crate) fn evaluate(&self, holds: &dyn Fn(&Term) -> bool) -> bool {
        self.0.evaluate(holds)
    }

    pub(crate) fn terms(&self) -> Vec<&Term> {
        let mut terms = Vec::new();
        let mut open = vec![&self.0];
        while let Some(expression) = open.pop() {
            match expression {
                Expression::Term(term) => terms.push(term),
                Expression::Not(inner) => open.push(inner),
                Expression::All(parts) | Expression::Any(parts) => open.extend(parts),
            }
        }
        terms
    }

    /// The text of a filter that is just `field eq 'text'`. `field` is in lower case.
    pub(crate) fn only_value(&self, field: &str) -> Option<&str> {
        match &self.0 {
            Expression::Term(Term::Compare { field: own, comparison: Comparison::Equals, text }) if own == field => {
                Some(text)
            }
            _ => None,
        }
    }
}

impl Expression {
    fn evaluate(&self, holds: &dyn Fn(&Term) -> bool) -> bool {
        match self {
            Expression::Term(term) => holds(term),
            Expression::Not(inner) => !inner.evaluate(holds),
            Expression::All(parts) => parts.iter().all(|part| part.evaluate(holds)),
            Expression::Any(parts) => parts.iter().any(|part| part.evaluate(holds)),
        }
    }

    fn compare(field: String, comparison: Comparison, text: String) -> Expression {
        Expression::Term(Term::Compare { field, comparison, text })
    }
}

/// Recursive descent. `rest` never begins with white space.
struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn any(&mut self, depth: usize) -> Result<Expression, String> {
        let mut parts = vec![self.all(depth)?];
        while self.keyword("or") {
            parts.push(self.all(depth)?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::Any(parts) })
    }

    fn all(&mut self, depth: usize) -> Result<Expression, String> {
        let mut parts = vec![self.operand(depth)?];
        while self.keyword("and") {
            parts.push(self.operand(depth)?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::All(parts) })
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, String> {
        if depth > MAX_DEPTH {
            return Err(format!("it has more than {MAX_DEPTH} levels"));
        }
        if self.keyword("not") {
            return Ok(Expression::Not(Box::new(self.operand(depth + 1)?)));
        }
        if self.symbol('(') {
            let inner = self.any(depth + 1)?;
            self.require(')')?;
            return Ok(inner);
        }

        let name = self.name()?;
        if !self.symbol('(') {
            return self.comparison(name);
        }
        let call = self.call(name)?;
        self.require(')')?;
        Ok(call)
    }

    /// What follows the name of a field.
    fn comparison(&mut self, field: String) -> Result<Expression, String> {
        if self.keyword("eq") {
            Ok(Expression::compare(field, Comparison::Equals, self.text()?))
        } else if self.keyword("ne") {
            Ok(Expression::Not(Box::new(Expression::compare(field, Comparison::Equals, self.text()?))))
        } else {
            Err(self.expected("'eq' or 'ne'"))
        }
    }

    /// The arguments of a function.
    fn call(&mut self, function: String) -> Result<Expression, String> {
        let comparison = match function.as_str() {
            "startswith" => Comparison::StartsWith,
            "endswith" => Comparison::EndsWith,
            "contains" => Comparison::Contains,
            "substringof" => {
                let text = self.text()?;
                self.require(',')?;
                return Ok(Expression::compare(self.name()?, Comparison::Contains, text));
            }
            name if let Some(list) = name.strip_suffix("/any") => return self.item_of(list),
            _ => {
                let argument = self.rest.starts_with('\'').then(|| self.text()).transpose()?;
                return Ok(Expression::Term(Term::Call { function, argument }));
            }
        };
        let field = self.name()?;
        self.require(',')?;
        Ok(Expression::compare(field, comparison, self.text()?))
    }

    /// `item: item eq 'text'`.
    fn item_of(&mut self, list: &str) -> Result<Expression, String> {
        let item = self.name()?;
        self.require(':')?;
        if !self.keyword(&item) || !self.keyword("eq") {
            return Err(self.expected(&format!("'{item} eq'")));
        }
        Ok(Expression::compare(list.to_owned(), Comparison::Equals, self.text()?))
    }

    /// The name at the start, which may be empty.
    fn word(&self) -> &'a str {
        let is_part = |letter: char| letter.is_ascii_alphanumeric() || "_/".contains(letter);
        self.rest.split(|letter| !is_part(letter)).next().unwrap_or_default()
    }

    fn advance(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start();
    }

    fn name(&mut self) -> Result<String, String> {
        let word = self.word();
        if word.is_empty() {
            return Err(self.expected("a name"));
        }
        self.advance(word.len());
        Ok(word.to_ascii_lowercase())
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.word().eq_ignore_ascii_case(keyword);
        if is_next {
            self.advance(keyword.len());
        }
        is_next
    }

    fn symbol(&mut self, symbol: char) -> bool {
        let is_next = self.rest.starts_with(symbol);
        if is_next {
            self.advance(symbol.len_utf8());
        }
        is_next
    }

    fn require(&mut self, symbol: char) -> Result<(), String> {
        if self.symbol(symbol) { Ok(()) } else { Err(self.expected(&format!("'{symbol}'"))) }
    }

    /// A literal in single quotes, in which two quotes stand for one.
    fn text(&mut self) -> Result<String, String> {
        let mut rest = self.rest.strip_prefix('\'').ok_or_else(|| self.expected("a text in single quotes"))?;
        let mut text = String::new();
        loop {
            let (part, after) = rest.split_once('\'').ok_or_else(|| self.expected("a closing quote"))?;
            text.push_str(part);
            let Some(more) = after.strip_prefix('\'') else {
                self.rest = after.trim_start();
                return Ok(text);
            };
            text.push('\'');
            rest = more;
        }
    }

    fn expected(&self, what: &str) -> String {
        match self.rest.chars().take(24).collect::<String>() {
            place if place.is_empty() => format!("{what} is expected at its end"),
            place => format!("{what} is expected at \"{place}\""),
        }
    }
}
