//! The estimated cost of one overload, and the size of its result.

use super::formula::{self, Formula, LIST_COST, read, scaled};
use crate::library::Overload;
use crate::syntax::{Expr, Literal};
use crate::types::{FORMAT, Type, URL};

/// Bounds of the result of `size()`.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub min: u64,
    pub max: u64,
}

impl Size {
    pub const UNKNOWN: Size = Size::up_to(u64::MAX);

    pub const fn up_to(max: u64) -> Size {
        Size { min: 0, max }
    }

    pub const fn exactly(size: u64) -> Size {
        Size { min: size, max: size }
    }

    pub fn union(self, other: Size) -> Size {
        Size { min: self.min.min(other.min), max: self.max.max(other.max) }
    }

    fn plus(self, other: Size) -> Size {
        Size { min: self.min.saturating_add(other.min), max: self.max.saturating_add(other.max) }
    }

    fn times(self, other: Size) -> Size {
        Size { min: self.min.saturating_mul(other.min), max: self.max.saturating_mul(other.max) }
    }
}

/// What is known of an argument.
pub struct Operand<'e> {
    pub expr: &'e Expr,
    pub size: Option<Size>,
    /// The size that the schema gives its elements.
    pub elements: Size,
}

/// The value of an integer literal, with 0 for a negative one.
fn count(operand: Option<&Operand<'_>>) -> Option<u64> {
    if let Literal::Int(number) = operand?.expr.literal()? { Some(u64::try_from(*number).unwrap_or(0)) } else { None }
}

/// The size of a text in which `old` is replaced by `new`.
fn replaced(text: Size, old: Size, new: Size) -> Size {
    let bound = |text: u64, old: u64, new: u64, keeps: bool| match old {
        0 => text.saturating_add(1).saturating_mul(new).saturating_add(text),
        _ if keeps => text,
        _ => ((text as f64 / old as f64).ceil() as u64).saturating_mul(new),
    };
    Size {
        min: bound(text.min, old.max, new.min, old.max <= new.min),
        max: bound(text.max, old.min, new.max, new.max <= old.min),
    }
}

fn equality(one: &Operand<'_>, other: &Operand<'_>) -> Option<u64> {
    let Type::Named(name) = &one.expr.ty else { return None };
    one.expr.ty.is(&other.expr.ty).then(|| match name.as_str() {
        FORMAT => read(64),
        URL => read(other.size.map_or(1, |size| size.max)),
        _ => 1,
    })
}

/// The cost without that of the arguments, and the size of the result if the overload determines it.
pub fn call(name: &str, overload: &Overload, operands: &[Operand<'_>]) -> (u64, Option<Size>) {
    let size = |at: usize| operands.get(at).and_then(|operand| operand.size).unwrap_or(Size::UNKNOWN);
    let first = size(0);
    let second = size(1);
    let element_type = operands.first().and_then(|first| first.expr.ty.parameters().next());
    let is_text = |ty: &Type| matches!(ty, Type::String | Type::Bytes);
    let new_list = |size: Size, factor: f64| (scaled(size.max, factor).saturating_add(1 + LIST_COST), Some(size));
    let cost = match Formula::of(name, Some(overload)) {
        Formula::Fixed(1) if name == "_+_" && matches!(overload.result, Type::List(_)) => {
            return (1, Some(first.plus(second)));
        }
        Formula::Fixed(cost) => cost,
        Formula::Read(times) => return (scaled(first.max, times * 0.1), text_size(name, operands, size)),
        Formula::Affix => read(second.max),
        Formula::Equality => equality(&operands[0], &operands[1]).unwrap_or(read(first.max.min(second.max))),
        Formula::Comparison => read(first.max.min(second.max)),
        Formula::Concatenation => return (read(first.plus(second).max), Some(first.plus(second))),
        Formula::Membership => scaled(second.max, 1.0),
        Formula::Containment => read(first.max).saturating_mul(read(second.max)),
        Formula::Search => {
            return (formula::search(first.max, second.max), (name != "matches").then_some(Size::up_to(first.max)));
        }
        Formula::Traversal => match element_type {
            Some(ty) if is_text(ty) => first.max.saturating_mul(read(operands[0].elements.max).saturating_add(1)),
            Some(_) => first.max,
            None => read(first.max),
        },
        Formula::Join => {
            let texts = element_type.map_or(Size::exactly(0), |_| first.times(operands[0].elements));
            let gaps = Size { min: first.min.saturating_sub(1), max: first.max.saturating_sub(1) };
            let joined = if operands.len() > 1 { texts.plus(second.times(gaps)) } else { texts };
            return (read(joined.max), Some(joined));
        }
        Formula::Selector => formula::selector(second.max),
        Formula::Validation => scaled(read(second.max), 32.0),
        Formula::Network { is_network, is_text } => {
            formula::network(16, is_network, if is_text { second.max } else { 0 })
        }
        Formula::NewList => {
            let sliced =
                || count(operands.get(2)).unwrap_or(first.max).wrapping_sub(count(operands.get(1)).unwrap_or(0));
            let size = match name {
                "slice" => Size::exactly(sliced()),
                "reverse" => first,
                _ => Size::exactly(count(operands.first()).unwrap_or(u64::MAX)),
            };
            return new_list(size, 1.0);
        }
        Formula::Flatten => {
            let levels = if operands.len() > 1 { count(operands.get(1)).unwrap_or(u64::MAX) as f64 } else { 1.0 };
            return new_list(first, levels);
        }
        Formula::Sort(at) => {
            let factor = if overload.parameters[at].parameters().any(is_text) { 2.1 } else { 2.0 };
            return new_list(size(at).times(size(at)), factor);
        }
        Formula::Pairs(times) => scaled(first.times(second).max, times as f64).saturating_add(1),
    };
    (cost, None)
}

/// The size of the result of a function that reads a text.
fn text_size(name: &str, operands: &[Operand<'_>], size: impl Fn(usize) -> Size) -> Option<Size> {
    let text = size(0);
    Some(match name {
        "url" | "lowerAscii" | "upperAscii" | "substring" | "trim" | "jsonpatch.escapeKey" => text,
        "bytes" => Size { max: text.max.wrapping_mul(4), ..text },
        "string" => Size { min: text.min / 4, ..text },
        "strings.quote" => Size { min: text.min.wrapping_add(2), max: text.max.wrapping_mul(2).wrapping_add(2) },
        "replace" => replaced(text, size(1), size(2)),
        "split" => match operands.get(2).and_then(|limit| limit.expr.literal()) {
            Some(Literal::Int(limit)) => Size::up_to(*limit as u64),
            _ => Size::up_to(text.max),
        },
        _ => return None,
    })
}
