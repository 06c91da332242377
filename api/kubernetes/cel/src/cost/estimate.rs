//! The highest cost of an expression, as Kubernetes estimates it.
//!
//! The estimate decides whether a definition is accepted, so it has the flaws of the original. For example, a part of
//! a computed value has the sizes of the variables, as if it were one.

use super::call_estimate::{self, Operand, Size};
use super::formula::{LIST_COST, MAP_COST, STRUCTURE_COST};
use super::sizes::Sizes;
use crate::library;
use crate::syntax::{ACCUMULATOR, Call, Comprehension, Entry, Expr, ExprKind, Literal};
use crate::types::Type;

/// Where a value comes from.
#[derive(Clone, Copy, Default)]
enum Origin<'s> {
    #[default]
    Computed,
    /// A variable or a part of one, with its sizes if they are known.
    Variable(Option<&'s Sizes>),
}

/// The sizes in a list or map that an expression builds.
#[derive(Clone, Copy)]
struct Contents {
    is_list: bool,
    keys: Size,
    values: Size,
}

#[derive(Clone, Copy, Default)]
struct Estimate<'s> {
    cost: u64,
    size: Option<Size>,
    contents: Option<Contents>,
    origin: Origin<'s>,
}

struct Estimator<'s> {
    variables: &'s Sizes,
    locals: Vec<(&'s str, Estimate<'s>)>,
}

pub fn estimate(tree: &Expr, variables: &Sizes) -> u64 {
    Estimator { variables, locals: Vec::new() }.estimate(tree).cost
}

fn sum(costs: impl IntoIterator<Item = u64>) -> u64 {
    costs.into_iter().fold(0, u64::saturating_add)
}

fn is_scalar(ty: &Type) -> bool {
    match ty {
        Type::Optional(inner) => is_scalar(inner),
        _ => matches!(ty, Type::Bool | Type::Int | Type::Uint | Type::Double | Type::Duration | Type::Timestamp),
    }
}

impl Origin<'_> {
    /// The size of a value of a type from here.
    fn size(self, ty: &Type) -> Option<Size> {
        match self {
            Origin::Variable(Some(sizes)) => Some(Size::up_to(sizes.max)),
            _ => is_scalar(ty).then_some(Size::exactly(1)),
        }
    }
}

impl Estimate<'_> {
    fn size(&self) -> Size {
        self.size.unwrap_or(Size::UNKNOWN)
    }

    /// The contents of a value that has those of two others.
    fn contents_with(&self, other: &Estimate<'_>) -> Option<Contents> {
        let (ours, theirs) = self.contents.zip(other.contents)?;
        Some(Contents { keys: ours.keys.union(theirs.keys), values: ours.values.union(theirs.values), ..ours })
    }
}

impl<'s> Estimator<'s> {
    fn inner(&self, origin: Origin<'s>, step: impl FnOnce(&'s Sizes) -> Option<&'s Sizes>) -> Origin<'s> {
        Origin::Variable(match origin {
            Origin::Computed => Some(self.variables),
            Origin::Variable(sizes) => sizes.and_then(step),
        })
    }

    fn elements(&self, origin: Origin<'s>) -> Origin<'s> {
        self.inner(origin, |sizes| sizes.elements.as_deref())
    }

    fn estimate(&mut self, expr: &'s Expr) -> Estimate<'s> {
        let sized = |size: usize| Estimate { size: Some(Size::exactly(size as u64)), ..Estimate::default() };
        let mut estimate = match &expr.kind {
            ExprKind::Literal(Literal::String(text)) => sized(text.chars().count()),
            ExprKind::Literal(Literal::Bytes(bytes)) => sized(bytes.len()),
            ExprKind::Literal(_) => sized(1),
            ExprKind::Name(name) | ExprKind::TypeName(name) => {
                let global = Estimate { origin: Origin::Variable(Some(self.variables)), ..Estimate::default() };
                let known =
                    self.locals.iter().rev().find(|(local, _)| local == name).map_or(global, |(_, local)| *local);
                Estimate { cost: 1, size: known.origin.size(&expr.ty).or(known.size), ..known }
            }
            ExprKind::Has(operand, _) => Estimate { cost: self.estimate(operand).cost, ..Estimate::default() },
            ExprKind::Select(operand, field) => {
                let of = self.estimate(operand);
                let has_fields = matches!(operand.ty, Type::Map(..) | Type::Structure(_));
                let origin = self.inner(of.origin, |sizes| {
                    sizes.fields.get(field).or(sizes.elements.as_deref().filter(|_| sizes.has_selectable_values))
                });
                Estimate { cost: of.cost.saturating_add(has_fields.into()), origin, ..Estimate::default() }
            }
            ExprKind::Call(call) => self.call(call, &expr.ty),
            ExprKind::List(entries) => self.literal(entries, true),
            ExprKind::Map(entries) => self.literal(entries, false),
            ExprKind::Structure(_, fields) => {
                let cost = sum(fields.iter().map(|field| self.estimate(&field.value).cost));
                Estimate { cost: cost.saturating_add(STRUCTURE_COST), ..Estimate::default() }
            }
            ExprKind::Comprehension(comprehension) => self.comprehension(comprehension),
            ExprKind::Bind(name, value, body) => {
                let value = self.estimate(value);
                self.locals.push((name, value));
                let body = self.estimate(body);
                self.locals.pop();
                Estimate { cost: sum([LIST_COST, value.cost, body.cost]), origin: Origin::Computed, ..body }
            }
        };
        estimate.size = estimate.size.or_else(|| estimate.origin.size(&expr.ty));
        estimate
    }

    fn literal(&mut self, entries: &'s [Entry], is_list: bool) -> Estimate<'s> {
        let keys: Vec<Estimate<'s>> =
            entries.iter().flat_map(|entry| &entry.key).map(|key| self.estimate(key)).collect();
        let values: Vec<Estimate<'s>> = entries.iter().map(|entry| self.estimate(&entry.value)).collect();
        let union =
            |all: &[Estimate<'s>]| all.iter().map(Estimate::size).reduce(Size::union).unwrap_or(Size::exactly(0));
        let (base, key_size) = if is_list { (LIST_COST, Size::exactly(1)) } else { (MAP_COST, union(&keys)) };
        Estimate {
            cost: sum(keys.iter().chain(&values).map(|part| part.cost).chain([base])),
            size: Some(Size::exactly(entries.len() as u64)),
            contents: Some(Contents { is_list, keys: key_size, values: union(&values) }),
            origin: Origin::Computed,
        }
    }

    fn comprehension(&mut self, it: &'s Comprehension) -> Estimate<'s> {
        let range = self.estimate(&it.range);
        let initial = self.estimate(&it.initial);
        let outer = self.locals.len();
        let is_list = range.contents.map_or(matches!(it.range.ty, Type::List(_)), |contents| contents.is_list);
        let origin = self.inner(range.origin, |sizes| sizes.keys.as_deref().filter(|_| !is_list));
        let key = Estimate { size: range.contents.map(|contents| contents.keys), origin, ..Estimate::default() };
        let origin = self.elements(range.origin);
        let value = Estimate { size: range.contents.map(|contents| contents.values), origin, ..key };
        self.locals.push((ACCUMULATOR, initial));
        let variables = if is_list && it.variables.len() == 1 { [value, key] } else { [key, value] };
        self.locals.extend(it.variables.iter().map(String::as_str).zip(variables));
        let condition = self.estimate(&it.condition);
        let step = self.estimate(&it.step);
        let result = self.estimate(&it.result);
        self.locals.truncate(outer);
        let rounds = range.size().max.saturating_mul(sum([condition.cost, step.cost]));
        let cost = sum([range.cost, initial.cost, result.cost, rounds]);
        match it.initial.literal() {
            Some(_) => Estimate { cost, ..initial },
            None => Estimate { cost, size: Some(range.size()), contents: step.contents, origin: Origin::Computed },
        }
    }

    fn call(&mut self, call: &'s Call, ty: &Type) -> Estimate<'s> {
        let arguments: Vec<Estimate<'s>> = call.arguments.iter().map(|argument| self.estimate(argument)).collect();
        let mut result = Estimate { cost: sum(arguments.iter().map(|argument| argument.cost)), ..Estimate::default() };
        let name = call.function.as_str();
        match (name, arguments.as_slice()) {
            ("_&&_" | "_||_", _) => return result,
            ("dyn", [value]) => {
                return Estimate { cost: value.cost.saturating_add(1), origin: Origin::Computed, ..*value };
            }
            ("_?_:_", [condition, one, other]) => {
                let cost = sum([condition.cost, one.cost.max(other.cost)]);
                let size = Some(one.size().union(other.size()));
                return Estimate { cost, size, contents: one.contents_with(other), ..result };
            }
            _ => {}
        }
        let operands = call.arguments.iter().zip(&arguments).map(|(expr, known)| {
            let elements =
                if let Origin::Variable(Some(sizes)) = known.origin { sizes.elements.as_ref() } else { None };
            Operand { expr, size: known.size, elements: elements.map_or(Size::UNKNOWN, |sizes| Size::up_to(sizes.max)) }
        });
        let operands: Vec<Operand<'_>> = operands.collect();
        let overloads = library::find(name).map_or(&[][..], |function| &function.overloads);
        let mut highest = None;
        for overload in call.overloads.iter().map(|index| &overloads[*index]) {
            let (cost, size) = call_estimate::call(name, overload, &operands);
            highest = highest.max(Some(cost));
            result.size = result.size.into_iter().chain(size).reduce(Size::union);
            match (name, overload.parameters.first()) {
                ("_[_]", Some(Type::List(_) | Type::Map(..))) => {
                    result.size = arguments[0].contents.map(|contents| contents.values);
                    result.origin = self.elements(arguments[0].origin);
                }
                ("_+_", _) if size.is_some() => result.contents = arguments[0].contents_with(&arguments[1]),
                _ => {}
            }
            result.size = result.size.or_else(|| result.origin.size(ty));
        }
        Estimate { cost: result.cost.saturating_add(highest.unwrap_or(1)), ..result }
    }
}
