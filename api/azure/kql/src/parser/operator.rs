//! Operators behind a pipe.

use super::Parser;
use crate::ast::{Expand, Expr, JoinKind, Operator, ParsePart, Patterns, Series, SortKey};
use crate::error::Result;
use crate::lexer::Token;
use crate::value::{Type, Value};

const OPERATORS: &[&str] = &[
    "where",
    "extend",
    "project",
    "project-away",
    "project-keep",
    "project-rename",
    "project-reorder",
    "summarize",
    "order",
    "sort",
    "take",
    "limit",
    "top",
    "distinct",
    "count",
    "render",
    "join",
    "lookup",
    "union",
    "mv-expand",
    "serialize",
    "make-series",
    "parse",
    "as",
];

const JOINS: &[(&str, JoinKind)] = &[
    ("innerunique", JoinKind::InnerUnique),
    ("inner", JoinKind::Inner),
    ("leftouter", JoinKind::LeftOuter),
    ("rightouter", JoinKind::RightOuter),
    ("fullouter", JoinKind::FullOuter),
    ("leftanti", JoinKind::LeftAnti),
    ("anti", JoinKind::LeftAnti),
    ("leftantisemi", JoinKind::LeftAnti),
    ("rightanti", JoinKind::RightAnti),
    ("rightantisemi", JoinKind::RightAnti),
    ("leftsemi", JoinKind::LeftSemi),
    ("rightsemi", JoinKind::RightSemi),
];

impl Parser {
    pub fn operator(&mut self) -> Result<Operator> {
        let place = self.place();
        let word = self.name()?;
        Ok(match word.as_str() {
            "where" | "filter" => Operator::Where(self.expression()?),
            "extend" => Operator::Extend(self.list(Parser::item)?),
            "project" => Operator::Project(self.list(Parser::item)?),
            "project-away" => Operator::ProjectAway(self.patterns()?),
            "project-keep" => Operator::ProjectKeep(self.patterns()?),
            "project-reorder" => Operator::ProjectReorder(self.patterns()?),
            "project-rename" => Operator::ProjectRename(self.list(|parser| {
                let new = parser.name()?;
                parser.expect("=")?;
                let place = parser.place();
                Ok((new, parser.name()?, place))
            })?),
            "summarize" => self.summarize()?,
            "order" | "sort" => Operator::Sort(self.sort_keys()?),
            "take" | "limit" => Operator::Take(self.expression()?),
            "top" => Operator::Top(self.expression()?, self.sort_keys()?),
            "distinct" => Operator::Distinct(self.list(Parser::item)?),
            "count" => Operator::Count,
            "render" => self.render()?,
            "join" => self.join(JoinKind::InnerUnique)?,
            "lookup" => self.join(JoinKind::Lookup)?,
            "union" => Operator::Union(self.union_tables()?),
            "mv-expand" | "mvexpand" => self.mv_expand()?,
            "serialize" => {
                let is_bare = matches!(self.peek(), Token::Sign("|" | ")" | ";") | Token::End);
                Operator::Serialize(if is_bare { Vec::new() } else { self.list(Parser::item)? })
            }
            "make-series" => self.make_series()?,
            "parse" => self.parse_operator(true)?,
            "parse-where" => self.parse_operator(false)?,
            "as" => {
                self.name()?;
                Operator::As
            }
            other => {
                let near = kelson_common::text::closest(other, OPERATORS.iter().copied());
                let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
                return Err(place.error(format!("{other} is not an operator{near} There are {}", OPERATORS.join(", "))));
            }
        })
    }

    /// Names, of which `*` may stand for any part.
    fn patterns(&mut self) -> Result<Patterns> {
        self.list(|parser| {
            let place = parser.place();
            let mut pattern = String::new();
            loop {
                match parser.peek() {
                    Token::Word(part) | Token::Quoted(part) => pattern += part,
                    Token::Sign("*") => pattern.push('*'),
                    _ => break,
                }
                parser.at += 1;
                if parser.is_word("asc") || parser.is_word("desc") {
                    break;
                }
            }
            if pattern.is_empty() { Err(parser.unexpected("a column")) } else { Ok((pattern, place)) }
        })
    }

    fn summarize(&mut self) -> Result<Operator> {
        self.options()?;
        let aggregates = if self.is_word("by") { Vec::new() } else { self.list(Parser::item)? };
        let by = if self.accept("by") { self.list(Parser::item)? } else { Vec::new() };
        Ok(Operator::Summarize { aggregates, by })
    }

    /// Passes over hints such as `hint.strategy=shuffle`: they ask for another way to the same result.
    fn options(&mut self) -> Result<()> {
        while self.is_word("hint") && matches!(self.peek_second(), Token::Sign(".")) {
            self.at += 2;
            self.name()?;
            self.expect("=")?;
            self.at += 1;
        }
        Ok(())
    }

    fn sort_keys(&mut self) -> Result<Vec<SortKey>> {
        self.expect("by")?;
        self.list(Parser::sort_key)
    }

    fn sort_key(&mut self) -> Result<SortKey> {
        let item = self.item()?;
        let is_descending = !self.accept("asc");
        if is_descending {
            self.accept("desc");
        }
        let mut nulls_first = !is_descending;
        if self.accept("nulls") {
            nulls_first = self.accept("first");
            if !nulls_first {
                self.expect("last")?;
            }
        }
        Ok(SortKey { item, is_descending, nulls_first })
    }

    fn render(&mut self) -> Result<Operator> {
        let chart = self.name()?;
        // `with (title = "...")`, and the older `kind=stacked`: hints for a drawing.
        if self.accept("with") {
            let closing = self.closing().ok_or_else(|| self.unexpected("options in parentheses"))?;
            self.at = closing + 1;
        }
        while matches!(self.peek(), Token::Word(_)) && matches!(self.peek_second(), Token::Sign("=")) {
            self.at += 3;
        }
        Ok(Operator::Render(chart))
    }

    fn join(&mut self, default: JoinKind) -> Result<Operator> {
        let mut kind = default;
        self.options()?;
        if self.accept("kind") {
            self.expect("=")?;
            let place = self.place();
            let name = self.name()?;
            let known = JOINS.iter().find(|(known, _)| *known == name);
            let names = || JOINS.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
            let found =
                known.ok_or_else(|| place.error(format!("{name} is not a join kind; there are {}", names())))?.1;
            kind = if default == JoinKind::Lookup && found == JoinKind::LeftOuter { default } else { found };
        }
        self.options()?;
        let right = self.table_operand()?;
        self.expect("on")?;
        let on = self.list(Parser::join_key)?;
        Ok(Operator::Join { kind, right, on })
    }

    /// `Name`, or `$left.Name == $right.Name` in either order.
    fn join_key(&mut self) -> Result<(Expr, Expr)> {
        let place = self.place();
        let side = |expr: Expr| match expr {
            Expr::Path(base, mut steps) => match (*base, steps.pop()) {
                (Expr::Name(side, place), Some(crate::ast::Step::Key(column))) if steps.is_empty() => {
                    Some((side, Expr::Name(column, place)))
                }
                _ => None,
            },
            _ => None,
        };
        match self.expression()? {
            Expr::Name(name, place) => Ok((Expr::Name(name.clone(), place), Expr::Name(name, place))),
            Expr::Binary(crate::ast::Binary::Equal, one, other, _) => match (side(*one), side(*other)) {
                (Some((left, one)), Some((right, other))) if left == "$left" && right == "$right" => Ok((one, other)),
                (Some((right, one)), Some((left, other))) if left == "$left" && right == "$right" => Ok((other, one)),
                _ => Err(place.error("write the condition as $left.Column == $right.Column")),
            },
            _ => Err(place.error("join takes columns, or $left.Column == $right.Column")),
        }
    }

    fn mv_expand(&mut self) -> Result<Operator> {
        let mut index = None;
        while matches!(self.peek_second(), Token::Sign("="))
            && (self.is_word("with_itemindex") || self.is_word("bagexpansion"))
        {
            let option = self.name()?;
            self.at += 1;
            let value = self.name()?;
            if option == "with_itemindex" {
                index = Some(value);
            }
        }
        let columns = self.list(|parser| {
            let item = parser.item()?;
            let mut to = None;
            if parser.accept("to") {
                parser.expect("typeof")?;
                parser.expect("(")?;
                to = Some(parser.type_name()?);
                parser.expect(")")?;
            }
            Ok(Expand { item, to })
        })?;
        let limit = self.clause("limit")?;
        Ok(Operator::MvExpand { columns, index, limit })
    }

    fn make_series(&mut self) -> Result<Operator> {
        let aggregates = self.list(|parser| {
            let item = parser.item()?;
            let default = if parser.accept("default") { Some(parser.expression_after("=")?) } else { None };
            Ok((item, default))
        })?;
        self.expect("on")?;
        let on = self.item()?;
        let (from, to, step) = if self.accept("in") {
            self.expect("range")?;
            let from = self.expression_after("(")?;
            let to = self.expression_after(",")?;
            let step = self.expression_after(",")?;
            self.expect(")")?;
            (Some(from), Some(to), step)
        } else {
            (self.clause("from")?, self.clause("to")?, self.expression_after("step")?)
        };
        let by = if self.accept("by") { self.list(Parser::item)? } else { Vec::new() };
        let (aggregates, defaults) = aggregates.into_iter().unzip();
        Ok(Operator::MakeSeries(Series { aggregates, defaults, on, from, to, step, by }))
    }

    fn parse_operator(&mut self, keeps_all: bool) -> Result<Operator> {
        if self.accept("kind") {
            self.expect("=")?;
            let place = self.place();
            if self.name()? == "regex" {
                return Err(place.error("parse kind=regex is not supported; use extract()"));
            }
        }
        let expr = self.expression()?;
        self.expect("with")?;
        let mut parts = Vec::new();
        loop {
            let place = self.place();
            match self.peek().clone() {
                Token::Literal(Value::Text(text)) => parts.push(ParsePart::Text(text.to_string())),
                Token::Sign("*") => parts.push(ParsePart::Skip),
                Token::Word(name) | Token::Quoted(name) => {
                    self.at += 1;
                    let to = if self.accept(":") { self.type_name()? } else { Type::String };
                    parts.push(ParsePart::Column(name, to));
                    self.at -= 1;
                }
                _ if parts.is_empty() => return Err(place.error("parse needs a pattern of texts, columns and *")),
                _ => return Ok(Operator::Parse { expr, parts, keeps_all }),
            }
            self.at += 1;
        }
    }
}
