//! Parses an expression and checks its types.

mod checker;
mod inference;
mod literals;

use crate::cost::{self, Sizes};
use crate::stack;
use crate::syntax::{self, Expr, ExprKind, Issue, Literal};
use crate::types::Type;

pub use checker::Declarations;

/// What an environment has beside Kubernetes' base environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Base,
    /// Mutating admission policies: `jsonpatch.escapeKey`.
    Mutation,
    /// Device selectors: `cel.bind`.
    Device,
    /// Expressions that were accepted once. They have both additions, and mistakes of types show at run time.
    Stored,
}

/// An expression with its types.
#[derive(Debug)]
pub struct Checked {
    pub(crate) tree: Expr,
    /// The type of its value.
    pub ty: Type,
    /// Whether it has mistakes of types, which only [`Dialect::Stored`] allows.
    pub has_mistakes: bool,
}

impl Checked {
    /// Parses and checks an expression.
    ///
    /// # Errors
    /// Its mistakes, in the words and the layout of cel-go.
    pub fn new(source: &str, declarations: &Declarations<'_>, dialect: Dialect) -> Result<Checked, String> {
        Checked::in_version(source, declarations, dialect, u32::MAX)
    }

    /// [`Checked::new`] with only the functions that Kubernetes 1.`minor` allows in new expressions.
    ///
    /// # Errors
    /// Also for a later function, as for an unknown one.
    pub fn in_version(
        source: &str,
        declarations: &Declarations<'_>,
        dialect: Dialect,
        minor: u32,
    ) -> Result<Checked, String> {
        let analyze = || {
            let has_bind = matches!(dialect, Dialect::Device | Dialect::Stored);
            let mut tree = syntax::parse(source, has_bind)?;
            let has_patches = matches!(dialect, Dialect::Mutation | Dialect::Stored);
            let mut issues = checker::check(&mut tree, declarations, has_patches, minor);
            if issues.is_empty() {
                literals::check(&tree, false, &mut issues);
            }
            let ty = tree.ty.clone();
            let has_mistakes = !issues.is_empty();
            if has_mistakes && dialect != Dialect::Stored {
                Err(issues)
            } else {
                Ok(Checked { tree, ty, has_mistakes })
            }
        };
        let no_thread =
            |error| Err(vec![Issue::general(format!("no thread to parse the expression, try again: {error}"))]);
        let checked = stack::with_levels(syntax::levels(source), analyze).unwrap_or_else(no_thread);
        checked.map_err(|issues| syntax::report(source, issues))
    }

    /// Whether the expression has this name in it.
    pub fn uses(&self, variable: &str) -> bool {
        self.tree.descendants().any(|expr| matches!(&expr.kind, ExprKind::Name(name) if name == variable))
    }

    /// The fields that the expression selects from a variable. `None` if it uses the variable in another way as well.
    pub fn fields_of(&self, variable: &str) -> Option<Vec<String>> {
        let is_variable = |expr: &Expr| matches!(&expr.kind, ExprKind::Name(name) if name == variable);
        let fields = self.tree.descendants().filter_map(|expr| match &expr.kind {
            ExprKind::Select(operand, field) | ExprKind::Has(operand, field) if is_variable(operand) => {
                Some(field.clone())
            }
            _ => None,
        });
        let fields: Vec<String> = fields.collect();
        (fields.len() == self.tree.descendants().filter(|expr| is_variable(expr)).count()).then_some(fields)
    }

    /// Whether the result can depend on the value at a path of fields below a variable. It cannot if each use of the
    /// variable selects another field on the way there.
    pub fn may_read(&self, variable: &str, path: &[&str]) -> bool {
        let is_variable =
            |expr: &Expr| matches!(&expr.kind, ExprKind::Name(name) if name.trim_start_matches('.') == variable);
        let is_at = |expr: &Expr, depth: usize| {
            let above = |expr, wanted: &&str| selection(expr).filter(|(_, field)| field == wanted).map(|found| found.0);
            path[..depth].iter().rev().try_fold(expr, above).is_some_and(is_variable)
        };
        let leaves_path = |(operand, field): &(&Expr, &str)| {
            path.iter().enumerate().any(|(depth, wanted)| field != wanted && is_at(operand, depth))
        };
        let harmless = self.tree.descendants().filter_map(selection).filter(leaves_path).count();
        harmless < self.tree.descendants().filter(|expr| is_variable(expr)).count()
    }

    /// What Kubernetes estimates that an evaluation costs at most, if each variable has these sizes.
    pub fn highest_cost(&self, sizes: &Sizes) -> u64 {
        stack::with_levels(self.tree.height, || cost::estimate(&self.tree, sizes)).unwrap_or(u64::MAX)
    }
}

/// Operand and field of `a.b`, `a.?b` or `has(a.b)`.
fn selection(expr: &Expr) -> Option<(&Expr, &str)> {
    match &expr.kind {
        ExprKind::Select(operand, field) | ExprKind::Has(operand, field) => Some((operand, field)),
        ExprKind::Call(call) if call.function == "_?._" => match call.arguments.get(1)?.literal()? {
            Literal::String(field) => Some((call.arguments.first()?, field)),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_selections_of_other_fields_rule_out_a_path() {
        let may_read = |source| Checked::new(source, &|_| None, Dialect::Stored).unwrap().may_read("o", &["m", "f"]);
        for source in ["1", "p.m.f", "o.s.m.f", "has(o.m.n)", "o.?m.?n", "o.s.all(c, c.f) && 'a' in o.m.l"] {
            assert!(!may_read(source), "{source}");
        }
        for source in ["o", "o.m", "o.m.f", "o.m.f.x", "has(o.m.f)", "o.m.?f", "o['m'].n", "o.s == o.m", "[o][0].s"] {
            assert!(may_read(source), "{source}");
        }
    }
}
