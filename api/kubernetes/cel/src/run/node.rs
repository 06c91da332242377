//! The tree that the interpreter walks.

use std::sync::Arc;

use kelson_common::regexp::Regexp;

use crate::cost::Formula;
use crate::error::EvaluationError;
use crate::library::Declared;
use crate::value::Value;

/// A number is the slot of a variable. No two variables of an expression share one.
pub enum Node {
    Constant(Value<'static>),
    Failure(EvaluationError),
    Variable(String),
    Local(usize),
    Path(Box<Path>),
    Conditional(Box<[Node; 3]>),
    /// `||` with true, `&&` with false: the operand that decides the result.
    Logical(bool, Box<[Node; 2]>),
    /// True unless the operand is false.
    NotFalse(Box<Node>),
    /// `orValue` with true, `or` with false.
    Fallback(bool, Box<[Node; 2]>),
    Call(Box<CallNode>),
    /// Appends to the list or inserts into the map in a slot, without a copy.
    Accumulate(usize, Vec<Node>),
    List(Vec<Element>),
    /// A map, or a structure with the name of its type.
    Map(Option<Arc<str>>, Vec<(Node, Element)>),
    Loop(Box<Loop>),
    /// The value of a slot, and the expression that may use it.
    Bind(usize, Box<[Node; 2]>),
}

/// A chain of selections and indexes. Each step costs one unit.
pub struct Path {
    pub root: Node,
    pub steps: Vec<Element>,
    /// What it costs beside its steps: one unit, or none as a branch, as an index, or in `has`.
    pub cost: u64,
    /// Whether the result is the presence of the last step.
    pub is_test: bool,
}

pub struct Element {
    pub node: Node,
    pub is_optional: bool,
}

pub struct CallNode {
    pub function: &'static Declared,
    pub candidates: Vec<usize>,
    pub formula: Formula,
    pub arguments: Vec<Node>,
    pub pattern: Option<Regexp>,
}

pub struct Loop {
    pub range: Node,
    /// The slot of the accumulator. Those of the variables follow it.
    pub slot: usize,
    pub has_two_variables: bool,
    pub initial: Node,
    pub condition: Node,
    pub step: Node,
    pub result: Node,
}
