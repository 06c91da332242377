//! Macros. Each expands to the operators that the language defines for it, because they decide its type and its cost.

use super::issues::Issue;
use super::tree::{Comprehension, Entry, Expr, ExprKind, Literal};

/// The variable of a comprehension that collects its result. An expression cannot name it.
pub const ACCUMULATOR: &str = "@result";
const SORTED: &str = "@__sortBy_input__";

/// Makes nodes at the place of a macro.
#[derive(Clone, Copy)]
struct Builder(usize);

/// A call, or what it expands to if it is a macro. The target of a member call is the first argument.
pub fn expand(
    name: &str,
    is_member: bool,
    mut arguments: Vec<Expr>,
    offset: usize,
    has_bind: bool,
) -> Result<Expr, Issue> {
    let build = Builder(offset);
    match (name, is_member, arguments.len()) {
        ("has", false, 1) => match arguments.remove(0) {
            Expr { kind: ExprKind::Select(operand, field), .. } => Ok(build.node(ExprKind::Has(operand, field))),
            other => Err(Issue::at(other.offset, "invalid argument to has() macro")),
        },
        ("all" | "exists" | "exists_one" | "filter", true, 3) | ("map", true, 3 | 4) => {
            build.looped(name, arguments, 1)
        }
        ("all" | "exists" | "exists_one" | "existsOne", true, 4)
        | ("transformList" | "transformMap" | "transformMapEntry", true, 4 | 5) => build.looped(name, arguments, 2),
        ("sortBy", true, 3) => {
            let target = std::mem::replace(&mut arguments[0], build.name(SORTED));
            if matches!(target.kind, ExprKind::Literal(_) | ExprKind::Map(_) | ExprKind::Structure(..)) {
                let message =
                    "sortBy can only be applied to a list, identifier, comprehension, call or select expression";
                return Err(Issue::at(target.offset, message));
            }
            let keys = build.looped("map", arguments, 1)?;
            Ok(build.bind(SORTED.into(), target, build.member("@sortByAssociatedKeys", vec![build.name(SORTED), keys])))
        }
        ("optMap" | "optFlatMap", true, 3) => {
            let variable = variable(&arguments[1], &format!("{name}() variable name must be a simple identifier"))?;
            let body = arguments.remove(2);
            let target = arguments.remove(0);
            let present = build.bind(variable, build.member("value", vec![target.clone()]), body);
            let present = if name == "optMap" { build.call("optional.of", vec![present]) } else { present };
            let choices =
                vec![build.member("hasValue", vec![target]), present, build.call("optional.none", Vec::new())];
            Ok(build.call("_?_:_", choices))
        }
        ("bind", true, 4) if has_bind && matches!(&arguments[0].kind, ExprKind::Name(name) if name == "cel") => {
            let variable = variable(&arguments[1], "bind() variable names must be simple identifiers")?;
            let body = arguments.remove(3);
            Ok(build.bind(variable, arguments.remove(2), body))
        }
        _ => Ok(Expr::call(name, is_member, arguments, offset)),
    }
}

fn variable(argument: &Expr, mistake: &str) -> Result<String, Issue> {
    if let ExprKind::Name(name) = &argument.kind { Ok(name.clone()) } else { Err(Issue::at(argument.offset, mistake)) }
}

fn loop_variables(name: &str, arguments: &[Expr]) -> Result<Vec<String>, Issue> {
    let mistake = if matches!(name, "map" | "filter") {
        "argument is not an identifier"
    } else {
        "argument must be a simple name"
    };
    let mut variables = Vec::new();
    for argument in arguments {
        let variable = variable(argument, mistake)?;
        if variables.contains(&variable) {
            return Err(Issue::at(argument.offset, format!("duplicate variable name: {variable}")));
        }
        if variable == "__result__" {
            return Err(Issue::at(argument.offset, "iteration variable overwrites accumulator variable"));
        }
        variables.push(variable);
    }
    Ok(variables)
}

impl Builder {
    fn node(self, kind: ExprKind) -> Expr {
        Expr::new(kind, self.0)
    }

    fn name(self, name: &str) -> Expr {
        self.node(ExprKind::Name(name.into()))
    }

    fn literal(self, literal: Literal) -> Expr {
        self.node(ExprKind::Literal(literal))
    }

    fn call(self, function: &str, arguments: Vec<Expr>) -> Expr {
        Expr::call(function, false, arguments, self.0)
    }

    fn member(self, function: &str, arguments: Vec<Expr>) -> Expr {
        Expr::call(function, true, arguments, self.0)
    }

    fn bind(self, name: String, value: Expr, body: Expr) -> Expr {
        self.node(ExprKind::Bind(name, Box::new(value), Box::new(body)))
    }

    /// A comprehension. The arguments are the range, `count` variables, a filter if there is one, and the body.
    fn looped(self, name: &str, mut arguments: Vec<Expr>, count: usize) -> Result<Expr, Issue> {
        let variables = loop_variables(name, &arguments[1..=count])?;
        let body = arguments.remove(arguments.len() - 1);
        let mut filter = arguments.drain(count + 1..).next();
        let so_far = || self.name(ACCUMULATOR);
        let mut condition = self.literal(Literal::Bool(true));
        let mut result = so_far();
        let append = |value| {
            let last = self.node(ExprKind::List(vec![Entry { key: None, value, is_optional: false }]));
            (ExprKind::List(Vec::new()), self.call("_+_", vec![so_far(), last]))
        };
        let (initial, mut step) = match name {
            "all" => {
                condition = self.call("@not_strictly_false", vec![so_far()]);
                (ExprKind::Literal(Literal::Bool(true)), self.call("_&&_", vec![so_far(), body]))
            }
            "exists" => {
                condition = self.call("@not_strictly_false", vec![self.call("!_", vec![so_far()])]);
                (ExprKind::Literal(Literal::Bool(false)), self.call("_||_", vec![so_far(), body]))
            }
            "exists_one" | "existsOne" => {
                filter = Some(body);
                result = self.call("_==_", vec![so_far(), self.literal(Literal::Int(1))]);
                (ExprKind::Literal(Literal::Int(0)), self.call("_+_", vec![so_far(), self.literal(Literal::Int(1))]))
            }
            "filter" => {
                filter = Some(body);
                append(arguments.remove(1))
            }
            "transformMap" => {
                (ExprKind::Map(Vec::new()), self.call("cel.@mapInsert", vec![so_far(), self.name(&variables[0]), body]))
            }
            "transformMapEntry" => (ExprKind::Map(Vec::new()), self.call("cel.@mapInsert", vec![so_far(), body])),
            _ => append(body),
        };
        if let Some(filter) = filter {
            step = self.call("_?_:_", vec![filter, step, so_far()]);
        }
        let range = arguments.remove(0);
        let initial = self.node(initial);
        let comprehension = Comprehension { range, variables, initial, condition, step, result };
        Ok(self.node(ExprKind::Comprehension(Box::new(comprehension))))
    }
}
