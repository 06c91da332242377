//! Checks of literals: the elements of a list or map have one type, and patterns, times and format strings are valid.

use kelson_common::regexp::Regexp;

use crate::library::format::{self, Piece};
use crate::syntax::{Call, Entry, Expr, ExprKind, Issue, Literal};
use crate::types::Type;
use crate::value::time;

/// Checks a tree with types. `is_in_format`: it is a part of a call of `format`, whose arguments may differ in type.
pub fn check(expr: &Expr, mut is_in_format: bool, issues: &mut Vec<Issue>) {
    match &expr.kind {
        ExprKind::List(entries) if !is_in_format => issues.extend(mismatches(entries.iter().map(value)).next()),
        ExprKind::Map(entries) if !is_in_format => {
            issues.extend(mismatches(entries.iter().flat_map(|entry| &entry.key).map(|key| (key.offset, &key.ty))));
            issues.extend(mismatches(entries.iter().map(value)));
        }
        ExprKind::Call(call) if call.function == "format" => {
            is_in_format = true;
            issues.extend(format_call(call, expr.offset).err());
        }
        ExprKind::Call(call) => issues.extend(first_argument(call)),
        _ => {}
    }
    for child in expr.children() {
        check(child, is_in_format, issues);
    }
}

fn value(entry: &Entry) -> (usize, &Type) {
    match &entry.value.ty {
        Type::Optional(inner) if entry.is_optional => (entry.value.offset, inner),
        ty => (entry.value.offset, ty),
    }
}

/// The mistakes of all types that differ from the first.
fn mismatches<'t>(mut types: impl Iterator<Item = (usize, &'t Type)>) -> impl Iterator<Item = Issue> {
    let first = types.next().map_or(&Type::Dyn, |(_, first)| first);
    types.filter(move |(_, ty)| !first.is(ty)).map(move |(offset, ty)| {
        Issue::at(offset, format!("expected type '{}' but found '{}'", first.short(), ty.short()))
    })
}

fn first_argument(call: &Call) -> Option<Issue> {
    let argument = call.arguments.get(usize::from(call.is_member))?;
    let is_valid = match (call.function.as_str(), argument.literal()?) {
        ("duration", Literal::String(text)) => time::parse_duration(text).is_some(),
        ("timestamp", Literal::String(text)) => time::parse(text).is_some_and(|time| time::in_range(time).is_ok()),
        ("timestamp", Literal::Int(seconds)) => time::from_seconds(*seconds).is_ok(),
        ("matches", Literal::String(pattern)) => Regexp::is_valid(pattern),
        _ => true,
    };
    (!is_valid).then(|| Issue::at(argument.offset, format!("invalid {} argument", call.function)))
}

fn format_call(call: &Call, offset: usize) -> Result<(), Issue> {
    let [Expr { kind: ExprKind::Literal(Literal::String(text)), .. }, Expr { kind: ExprKind::List(entries), .. }] =
        call.arguments.as_slice()
    else {
        return Ok(());
    };
    let mut used = 0;
    for piece in format::pieces(text, entries.len()) {
        let Piece::Clause(clause) = piece.map_err(|message| Issue::at(offset, message))? else { continue };
        let argument = &entries[clause.argument].value;
        let is_refused = |expr: &&Expr| !matches!(expr.ty, Type::Dyn) && !clause.accepts(expr.ty.name());
        // `%s` also prints what a list or map contains.
        let mut waiting = vec![argument];
        while let Some(expr) = waiting.pop() {
            if is_refused(&expr) {
                return Err(Issue::at(expr.offset, clause.refusal(expr.ty.name())));
            }
            if matches!(expr.kind, ExprKind::List(_) | ExprKind::Map(_)) {
                waiting.extend(expr.children().into_iter().rev());
            }
        }
        used += 1;
    }
    if used < entries.len() {
        let counts = format!("expected {used}, got {}", entries.len());
        return Err(Issue::at(offset, format!("too many arguments supplied to string.format ({counts})")));
    }
    Ok(())
}
