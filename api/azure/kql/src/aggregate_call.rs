//! Compiles calls of aggregates: their names, arguments and result columns.

use crate::aggregate::{Aggregate, AggregateKind};
use crate::ast::{Expr, name_of};
use crate::error::{Place, Result};
use crate::eval::Compiled;
use crate::run::QueryRun;
use crate::scope::ColumnScope;
use crate::source::Column;
use crate::value::{Type, Value};

/// Name, kind, prefix of the column's name, whether the last argument is a condition.
const AGGREGATES: &[(&str, AggregateKind, &str, bool)] = &[
    ("count", AggregateKind::Count, "count_", false),
    ("countif", AggregateKind::Count, "countif_", true),
    ("sum", AggregateKind::Sum, "sum_", false),
    ("sumif", AggregateKind::Sum, "sumif_", true),
    ("avg", AggregateKind::Average, "avg_", false),
    ("avgif", AggregateKind::Average, "avgif_", true),
    ("min", AggregateKind::Least, "min_", false),
    ("minif", AggregateKind::Least, "minif_", true),
    ("max", AggregateKind::Greatest, "max_", false),
    ("maxif", AggregateKind::Greatest, "maxif_", true),
    ("arg_min", AggregateKind::ArgLeast, "", false),
    ("arg_max", AggregateKind::ArgGreatest, "", false),
    ("argmin", AggregateKind::ArgLeast, "", false),
    ("argmax", AggregateKind::ArgGreatest, "", false),
    ("dcount", AggregateKind::Distinct, "dcount_", false),
    ("dcountif", AggregateKind::Distinct, "dcountif_", true),
    ("count_distinct", AggregateKind::Distinct, "count_distinct_", false),
    ("make_set", AggregateKind::Set, "set_", false),
    ("makeset", AggregateKind::Set, "set_", false),
    ("make_set_if", AggregateKind::Set, "set_", true),
    ("make_list", AggregateKind::List, "list_", false),
    ("makelist", AggregateKind::List, "list_", false),
    ("make_list_if", AggregateKind::List, "list_", true),
    ("any", AggregateKind::Any, "any_", false),
    ("take_any", AggregateKind::Any, "", false),
    ("anyif", AggregateKind::Any, "anyif_", true),
    ("take_anyif", AggregateKind::Any, "", true),
    ("percentile", AggregateKind::Percentiles, "percentile_", false),
    ("percentiles", AggregateKind::Percentiles, "percentile_", false),
    ("stdev", AggregateKind::Deviation, "stdev_", false),
    ("variance", AggregateKind::Variance, "variance_", false),
];

/// Most members of a set or list, as in Kusto.
const MAX_MEMBERS: usize = 1_048_576;

/// Whether a function is one.
pub fn is_aggregate(name: &str) -> bool {
    AGGREGATES.iter().any(|(known, ..)| *known == name)
}

impl<'a> QueryRun<'a> {
    /// Resolves a call.
    pub fn aggregate(&self, name: &str, arguments: &[Expr], place: Place, scope: &ColumnScope) -> Result<Aggregate> {
        let found = AGGREGATES.iter().find(|(known, ..)| *known == name);
        let &(_, kind, prefix, has_condition) =
            found.ok_or_else(|| place.error(format!("{name}() is not an aggregate, and summarize needs one")))?;
        let takes = |least: usize| {
            let message = format!("{name}() takes at least {least} arguments");
            if arguments.len() >= least { Ok(()) } else { Err(place.error(message)) }
        };
        let needs_value = usize::from(kind != AggregateKind::Count);
        takes(needs_value + usize::from(has_condition))?;
        let (arguments, condition): (Vec<&Expr>, Option<&Expr>) = match (has_condition, arguments) {
            (true, [condition, ..]) if kind == AggregateKind::Count => (Vec::new(), Some(condition)),
            (true, [first, condition, rest @ ..]) => (std::iter::once(first).chain(rest).collect(), Some(condition)),
            _ => (arguments.iter().collect(), None),
        };
        let condition = condition.map(|condition| self.compile(condition, scope)).transpose()?;
        let mut aggregate = Aggregate {
            kind,
            arguments: Vec::new(),
            condition: condition.map(|condition| condition.expr),
            percentiles: Vec::new(),
            most: MAX_MEMBERS,
            columns: Vec::new(),
        };
        if kind == AggregateKind::Count {
            // `count(*)` is SQL's way to write it.
            aggregate.columns.push(Column { name: prefix.into(), kind: Type::Long });
            return Ok(aggregate);
        }
        if matches!(kind, AggregateKind::ArgLeast | AggregateKind::ArgGreatest | AggregateKind::Any)
            && prefix.is_empty()
        {
            self.whole_rows(&mut aggregate, &arguments, scope)?;
            return Ok(aggregate);
        }
        let value = self.compile(arguments[0], scope)?;
        let column = name_of(arguments[0]).unwrap_or_default();
        aggregate.arguments.push(value.expr);
        let mut numbers = Vec::new();
        for argument in &arguments[1..] {
            let number = self.compile(argument, scope)?.as_constant().and_then(Value::to_real);
            numbers.push(
                number.ok_or_else(|| place.error(format!("{name}() takes plain numbers behind its first argument")))?,
            );
        }
        let result = match kind {
            AggregateKind::Distinct => Type::Long,
            AggregateKind::Average | AggregateKind::Deviation | AggregateKind::Variance => Type::Real,
            AggregateKind::Set | AggregateKind::List => Type::Dynamic,
            _ => value.kind,
        };
        if kind == AggregateKind::Percentiles {
            if numbers.is_empty() || numbers.iter().any(|number| !(0.0..=100.0).contains(number)) {
                return Err(place.error(format!("{name}() takes percentiles from 0 to 100 behind its first argument")));
            }
            let names =
                numbers.iter().map(|number| Column { name: format!("{prefix}{column}_{number}"), kind: result });
            aggregate.columns.extend(names);
            aggregate.percentiles = numbers;
            return Ok(aggregate);
        }
        if let (AggregateKind::Set | AggregateKind::List, Some(most)) = (kind, numbers.first()) {
            aggregate.most = (*most as usize).min(MAX_MEMBERS);
        }
        aggregate.columns.push(Column { name: format!("{prefix}{column}"), kind: result });
        Ok(aggregate)
    }

    /// `arg_max(T, *)`, `arg_max(T, A, B)`, `take_any(*)`: results are columns of the row.
    fn whole_rows(&self, aggregate: &mut Aggregate, arguments: &[&Expr], scope: &ColumnScope) -> Result<()> {
        for (at, argument) in arguments.iter().enumerate() {
            if let Expr::Star(_) = argument {
                for (at, column) in scope.columns.iter().enumerate() {
                    if !aggregate.columns.iter().any(|known| known.name == column.name) {
                        aggregate.columns.push(column.clone());
                        aggregate.arguments.push(Compiled::Column(at));
                    }
                }
                continue;
            }
            let typed = self.compile(argument, scope)?;
            let name = name_of(argument).unwrap_or_else(|| format!("arg{at}"));
            aggregate.columns.push(Column { name, kind: typed.kind });
            aggregate.arguments.push(typed.expr);
        }
        Ok(())
    }
}
