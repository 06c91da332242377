//! Resolves the names of an expression: columns, `let` values, functions.

use std::collections::HashSet;

use regex::{Regex, RegexBuilder};

use crate::aggregate_call::is_aggregate;
use crate::ast::{Binary, Expr, Item, Match, Step, name_of};
use crate::datetime::Ticks;
use crate::error::{KqlError, Place, Result};
use crate::eval::{Compiled, PathStep, arithmetic_type};
use crate::functions::{self, Returns};
use crate::run::{Binding, QueryRun};
use crate::scope::ColumnScope;
use crate::source::Column;
use crate::value::{Row, Type, Value, common_type, key, members};

/// Largest compiled regular expression, in bytes.
const MAX_REGEX: usize = 1 << 20;

/// An expression with the type of its values.
pub struct TypedExpr {
    pub expr: Compiled,
    pub kind: Type,
}

impl TypedExpr {
    fn new(expr: Compiled, kind: Type) -> TypedExpr {
        TypedExpr { expr, kind }
    }

    fn constant(value: Value, kind: Type) -> TypedExpr {
        TypedExpr::new(Compiled::Constant(value), kind)
    }

    /// The text of the argument `at` of a function that needs a constant there.
    fn constant_text(&self, function: &str, at: usize, place: Place) -> Result<String> {
        let text = self.as_constant().map(|value| value.to_text().into_owned());
        text.ok_or_else(|| place.error(format!("argument {} of {function}() must be the same for all rows", at + 1)))
    }

    /// Its value if that is the same for all rows.
    pub fn as_constant(&self) -> Option<&Value> {
        if let Compiled::Constant(value) = &self.expr { Some(value) } else { None }
    }
}

impl<'a> QueryRun<'a> {
    pub fn compile(&self, expr: &Expr, scope: &ColumnScope) -> Result<TypedExpr> {
        let typed = match expr {
            Expr::Literal(value) => TypedExpr::constant(value.clone(), type_of(value)),
            Expr::Name(name, place) => self.name(name, *place, scope)?,
            Expr::Path(base, steps) => self.path(base, steps, scope)?,
            Expr::Call { name, arguments, place } => self.call(name, arguments, *place, scope)?,
            Expr::Negate(inner) => {
                let inner = self.compile(inner, scope)?;
                let is_constant = inner.as_constant().is_some();
                let negated = TypedExpr::new(Compiled::Negate(inner.expr.into()), inner.kind);
                if is_constant { fold(negated) } else { negated }
            }
            Expr::Binary(operator, left, right, place) => {
                binary(*operator, self.compile(left, scope)?, self.compile(right, scope)?, *place)?
            }
            &Expr::Match { how, is_negated, ignores_case, ref value, ref pattern, place } => {
                let value = Box::new(self.compile(value, scope)?.expr);
                let pattern = self.compile(pattern, scope)?;
                let compiled = match how {
                    Match::Regex => Compiled::Regex { is_negated, value, regex: regex(pattern.as_constant(), place)? },
                    _ => Compiled::Match { how, is_negated, ignores_case, value, pattern: pattern.expr.into() },
                };
                TypedExpr::new(compiled, Type::Bool)
            }
            Expr::HasEach { needs_all, value, list } => {
                let value = self.compile(value, scope)?.expr.into();
                let list = self.list(list, scope)?;
                TypedExpr::new(Compiled::HasEach { needs_all: *needs_all, value, list }, Type::Bool)
            }
            &Expr::In { is_negated, ignores_case, ref value, ref list } => {
                let value = self.compile(value, scope)?.expr.into();
                let mut constants = HashSet::new();
                let mut others = Vec::new();
                for item in self.list(list, scope)? {
                    match item {
                        Compiled::Constant(item) => {
                            constants.extend(members(item).iter().map(|item| key(item, ignores_case)));
                        }
                        other => others.push(other),
                    }
                }
                TypedExpr::new(Compiled::In { is_negated, ignores_case, value, constants, others }, Type::Bool)
            }
            Expr::Between { is_negated, value, from, to } => {
                let compile = |expr| Ok::<_, KqlError>(Box::new(self.compile(expr, scope)?.expr));
                let value = compile(value)?;
                let from = compile(from)?;
                let mut to = compile(to)?;
                // `between (start .. 1h)`: the end is a span behind the start.
                if let (Compiled::Constant(Value::Time(from)), Compiled::Constant(Value::Span(span))) = (&*from, &*to) {
                    *to = Compiled::Constant(Value::Time(from.saturating_add(*span)));
                }
                TypedExpr::new(Compiled::Between { is_negated: *is_negated, value, from, to }, Type::Bool)
            }
            Expr::Query(query) => {
                let table = self.table(query)?;
                let kind = table.columns.first().map_or(Type::Dynamic, |column| column.kind);
                let first = table.rows.first().and_then(|row| row.first()).cloned().unwrap_or_default();
                TypedExpr::constant(first, kind)
            }
            Expr::Star(place) => return Err(place.error("* has no meaning here")),
        };
        Ok(typed)
    }

    /// Expressions of a list; a table stands for the values of its first column.
    fn list(&self, list: &[Expr], scope: &ColumnScope) -> Result<Vec<Compiled>> {
        let mut compiled = Vec::new();
        for item in list {
            let table = match item {
                Expr::Query(query) => Some(self.table(query)?),
                Expr::Name(name, _) if column(scope, name).is_none() => self.binding_table(name),
                _ => None,
            };
            match table {
                Some(table) => {
                    let first = table.rows.iter().filter_map(|row| row.first().cloned());
                    compiled.extend(first.map(Compiled::Constant));
                }
                None => compiled.push(self.compile(item, scope)?.expr),
            }
        }
        Ok(compiled)
    }

    fn name(&self, name: &str, place: Place, scope: &ColumnScope) -> Result<TypedExpr> {
        if let Some(column) = column(scope, name) {
            if scope.aggregates.is_some() {
                let hint = format!("use it in an aggregate such as max({name}), or put it behind by");
                return Err(place.error(format!("{name} has many values for each row of summarize; {hint}")));
            }
            return Ok(column);
        }
        match self.binding(name) {
            Some(Binding::Scalar(value, kind)) => Ok(TypedExpr::constant(value, kind)),
            Some(Binding::Table(_)) => {
                Err(place.error(format!("{name} is a table, a single value is needed; see toscalar()")))
            }
            None => Err(place.error(self.unknown_column(name, scope))),
        }
    }

    /// The message for a column that does not exist: where it does, what is meant, and which ones there are.
    fn unknown_column(&self, name: &str, scope: &ColumnScope) -> String {
        let names: Vec<&str> = scope.columns.iter().map(|column| column.name.as_str()).collect();
        let hint = self.source.hint(scope.table, name).filter(|_| !scope.table.is_empty());
        let near =
            || kelson_common::text::closest(name, names.iter().copied()).map(|near| format!("did you mean {near}?"));
        let hint = hint.or_else(near).map(|hint| format!(" ({hint})")).unwrap_or_default();
        let table = if scope.table.is_empty() { "the table" } else { scope.table };
        format!("{table} has no column {name} here{hint}; it has {}", names.join(", "))
    }

    fn path(&self, base: &Expr, steps: &[Step], scope: &ColumnScope) -> Result<TypedExpr> {
        let base = self.compile(base, scope)?;
        let mut compiled = Vec::new();
        for step in steps {
            compiled.push(match step {
                Step::Key(key) => PathStep::Key(key.clone()),
                Step::Index(index) => PathStep::Index(self.compile(index, scope)?.expr),
            });
        }
        // People write `Tags.hostName` on text columns that hold JSON.
        let parse = functions::find("parse_json").filter(|_| base.kind != Type::Dynamic);
        let base = match parse {
            Some(parse) => Compiled::Call(parse, vec![base.expr]),
            None => base.expr,
        };
        Ok(TypedExpr::new(Compiled::Path(base.into(), compiled), Type::Dynamic))
    }

    fn call(&self, name: &str, arguments: &[Expr], place: Place, scope: &ColumnScope) -> Result<TypedExpr> {
        if let Some(aggregates) = scope.aggregates {
            if is_aggregate(name) {
                let inner = ColumnScope { aggregates: None, ..*scope };
                let aggregate = self.aggregate(name, arguments, place, &inner)?;
                let kind = aggregate.columns[0].kind;
                let mut aggregates = aggregates.borrow_mut();
                let at = aggregates.iter().map(|aggregate| aggregate.columns.len()).sum();
                aggregates.push(aggregate);
                return Ok(TypedExpr::new(Compiled::Column(at), kind));
            }
        } else if is_aggregate(name) {
            return Err(place.error(format!("{name}() is an aggregate: it stands behind summarize")));
        }
        if let Some(special) = self.special(name, arguments, place, scope)? {
            return Ok(special);
        }
        let Some(function) = functions::find(name) else {
            let near = kelson_common::text::closest(name, functions::all().map(|function| function.name));
            let near = near.map(|near| format!("; did you mean {near}()?")).unwrap_or_default();
            return Err(place.error(format!("there is no function {name}(){near}")));
        };
        if !(function.least..=function.most).contains(&arguments.len()) {
            let least = function.least;
            let most = function.most;
            let wanted = if least == most { least.to_string() } else { format!("{least} to {most}") };
            return Err(place.error(format!("{name}() takes {wanted} arguments, not {}", arguments.len())));
        }
        let arguments =
            arguments.iter().map(|argument| self.compile(argument, scope)).collect::<Result<Vec<_>, _>>()?;
        let kind = match function.returns {
            Returns::Is(kind) => kind,
            Returns::Same(at) => arguments[at].kind,
        };
        let is_constant = arguments.iter().all(|argument| argument.as_constant().is_some());
        let arguments = arguments.into_iter().map(|argument| argument.expr).collect();
        let typed = TypedExpr::new(Compiled::Call(function, arguments), kind);
        Ok(if is_constant { fold(typed) } else { typed })
    }

    /// Functions that need more than the values of their arguments.
    fn special(&self, name: &str, arguments: &[Expr], place: Place, scope: &ColumnScope) -> Result<Option<TypedExpr>> {
        let count = arguments.len();
        let needs = |least: usize, most: usize| {
            let message = format!("{name}() takes {least} to {most} arguments, not {count}");
            if (least..=most).contains(&count) { Ok(()) } else { Err(place.error(message)) }
        };
        let compile = |at: usize| self.compile(&arguments[at], scope);
        let text = |at: usize| compile(at)?.constant_text(name, at, place);
        let typed = match name {
            "now" | "ago" => {
                needs(usize::from(name == "ago"), 1)?;
                let span = if count == 1 { self.span(&arguments[0], place, scope)? } else { 0 };
                let at = if name == "ago" { self.now.saturating_sub(span) } else { self.now.saturating_add(span) };
                TypedExpr::constant(Value::Time(at), Type::DateTime)
            }
            "iff" | "iif" | "case" => {
                needs(3, if name == "case" { 65 } else { 3 })?;
                if count.is_multiple_of(2) {
                    return Err(
                        place.error("case() takes pairs of a condition and a value, and a last value for all else")
                    );
                }
                let default = compile(count - 1)?;
                let mut kind = default.kind;
                let mut cases = Vec::new();
                for at in (0..count - 1).step_by(2) {
                    let value = compile(at + 1)?;
                    kind = common_type(kind, value.kind);
                    cases.push((compile(at)?.expr, value.expr));
                }
                TypedExpr::new(Compiled::Case(cases, default.expr.into()), kind)
            }
            "prev" | "next" | "row_number" => {
                if !scope.is_ordered {
                    return Err(
                        place.error(format!("{name}() needs an ordered table: put order by or serialize before it"))
                    );
                }
                if name == "row_number" {
                    let first = if count > 0 { compile(0)?.as_constant().and_then(Value::to_long) } else { None };
                    return Ok(Some(TypedExpr::new(Compiled::RowNumber(first.unwrap_or(1)), Type::Long)));
                }
                needs(1, 3)?;
                let value = compile(0)?;
                let distance = if count > 1 { text(1)?.parse::<isize>().ok() } else { Some(1) };
                let distance = distance.ok_or_else(|| place.error("the second argument is a number of rows"))?;
                let default =
                    if count > 2 { compile(2)?.as_constant().cloned().unwrap_or_default() } else { value.kind.empty() };
                let offset = if name == "prev" { distance.saturating_neg() } else { distance };
                TypedExpr::new(Compiled::Neighbour { offset, value: value.expr.into(), default }, value.kind)
            }
            "column_ifexists" | "columnifexists" => {
                needs(2, 2)?;
                column(scope, &text(0)?).map_or_else(|| compile(1), Ok)?
            }
            "extract" => {
                needs(3, 4)?;
                let regex = regex(compile(0)?.as_constant(), place)?;
                let group =
                    text(1)?.parse().map_err(|_| place.error("the second argument is the number of a group"))?;
                TypedExpr::new(Compiled::Extract { regex, group, text: compile(2)?.expr.into() }, Type::String)
            }
            "replace" | "replace_regex" | "trim" | "trim_start" | "trim_end" => {
                self.replacement(name, arguments, place, scope)?
            }
            "toscalar" | "materialize" => {
                needs(1, 1)?;
                compile(0)?
            }
            _ => return Ok(None),
        };
        Ok(Some(typed))
    }

    /// Functions that replace what a regular expression finds.
    fn replacement(&self, name: &str, arguments: &[Expr], place: Place, scope: &ColumnScope) -> Result<TypedExpr> {
        // replace(regex, rewrite, text) is the old order of replace_regex(text, regex, rewrite).
        let places = match (name, arguments.len()) {
            ("replace", 3) => (0, Some(1), 2),
            ("replace_regex", 3) => (1, Some(2), 0),
            ("trim" | "trim_start" | "trim_end", 2) => (0, None, 1),
            _ => return Err(place.error(format!("{name}() does not take {} arguments", arguments.len()))),
        };
        let constant = |at: usize| self.compile(&arguments[at], scope)?.constant_text(name, at, place);
        let pattern = constant(places.0)?;
        let pattern = match name {
            "trim" => format!("^(?:{pattern})|(?:{pattern})$"),
            "trim_start" => format!("^(?:{pattern})"),
            "trim_end" => format!("(?:{pattern})$"),
            _ => pattern,
        };
        let regex = regex(Some(&Value::text(pattern)), place)?;
        let rewrite = places.1.map(constant).transpose()?.unwrap_or_default();
        let text = self.compile(&arguments[places.2], scope)?.expr.into();
        Ok(TypedExpr::new(Compiled::Replace { regex, rewrite: to_rust_rewrite(&rewrite), text }, Type::String))
    }

    /// The constant time span of an argument.
    pub fn span(&self, expr: &Expr, place: Place, scope: &ColumnScope) -> Result<Ticks> {
        match self.compile(expr, scope)?.as_constant() {
            Some(Value::Span(span)) => Ok(*span),
            _ => Err(place.error("a time span such as 1h is needed")),
        }
    }

    /// Items with names: those given, or those that Kusto gives.
    pub fn items(&self, items: &[Item], scope: &ColumnScope) -> Result<Vec<(Column, Compiled)>> {
        let mut compiled: Vec<(Column, Compiled)> = Vec::new();
        for item in items {
            let typed = self.compile(&item.expr, scope)?;
            let name = item.name.clone().or_else(|| name_of(&item.expr));
            let name = name.unwrap_or_else(|| format!("Column{}", compiled.len() + 1));
            compiled.push((Column { name, kind: typed.kind }, typed.expr));
        }
        Ok(compiled)
    }
}

fn binary(operator: Binary, left: TypedExpr, right: TypedExpr, place: Place) -> Result<TypedExpr> {
    use Binary::{Add, Divide, Modulo, Multiply, Subtract};
    let is_arithmetic = matches!(operator, Add | Subtract | Multiply | Divide | Modulo);
    let kind = if is_arithmetic { arithmetic_type(operator, left.kind, right.kind) } else { Type::Bool };
    if is_arithmetic && [left.kind, right.kind].contains(&Type::String) {
        return Err(
            place.error("texts cannot be calculated with; join them with strcat(), convert them with todouble()")
        );
    }
    let is_constant = left.as_constant().is_some() && right.as_constant().is_some();
    let typed = TypedExpr::new(Compiled::Binary(operator, left.expr.into(), right.expr.into()), kind);
    Ok(if is_constant { fold(typed) } else { typed })
}

/// The column of this name.
fn column(scope: &ColumnScope, name: &str) -> Option<TypedExpr> {
    let at = scope.columns.iter().position(|column| column.name == name)?;
    Some(TypedExpr::new(Compiled::Column(at), scope.columns[at].kind))
}

/// Computes what is the same for all rows once.
fn fold(typed: TypedExpr) -> TypedExpr {
    let value = typed.expr.of(&Row::new());
    TypedExpr::constant(value, typed.kind)
}

fn type_of(value: &Value) -> Type {
    match value {
        Value::Bool(_) => Type::Bool,
        Value::Long(_) => Type::Long,
        Value::Real(_) => Type::Real,
        Value::Text(_) => Type::String,
        Value::Time(_) => Type::DateTime,
        Value::Span(_) => Type::TimeSpan,
        Value::Null | Value::Dynamic(_) => Type::Dynamic,
    }
}

fn regex(pattern: Option<&Value>, place: Place) -> Result<Regex> {
    let pattern = pattern.ok_or_else(|| place.error("the regular expression must be the same for all rows"))?;
    let built = RegexBuilder::new(&pattern.to_text()).size_limit(MAX_REGEX).build();
    built.map_err(|error| {
        let error = error.to_string();
        place.error(format!("regular expression: {}", error.lines().last().unwrap_or_default()))
    })
}

/// Kusto names groups `\1`, Rust `${1}`.
fn to_rust_rewrite(rewrite: &str) -> String {
    let mut converted = String::new();
    let mut letters = rewrite.chars().peekable();
    while let Some(letter) = letters.next() {
        match (letter, letters.peek()) {
            ('\\', Some(digit)) if digit.is_ascii_digit() => {
                converted.push_str(&format!("${{{digit}}}"));
                letters.next();
            }
            ('$', _) => converted.push_str("$$"),
            _ => converted.push(letter),
        }
    }
    converted
}
