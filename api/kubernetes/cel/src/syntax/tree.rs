//! The tree of an expression. Operators are calls with the names of cel-go, such as `_+_`, and macros are expanded.

use crate::types::Type;

#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(String),
    Bytes(Vec<u8>),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub function: String,
    /// Whether the first argument stands before the name.
    pub is_member: bool,
    pub arguments: Vec<Expr>,
    /// From the checker: the indexes of the overloads that fit.
    pub overloads: Vec<usize>,
}

/// An element of a list, an entry of a map, or a field of a structure, whose key is a string.
#[derive(Clone, Debug)]
pub struct Entry {
    pub key: Option<Expr>,
    pub value: Expr,
    /// Whether it has the prefix `?`, and is left out if its optional value is absent.
    pub is_optional: bool,
}

/// A loop that computes `step` for each element as long as `condition` holds.
#[derive(Clone, Debug)]
pub struct Comprehension {
    pub range: Expr,
    /// The element or key; or the index or key, and the value.
    pub variables: Vec<String>,
    pub initial: Expr,
    pub condition: Expr,
    pub step: Expr,
    pub result: Expr,
}

#[derive(Clone, Debug)]
pub enum ExprKind {
    Literal(Literal),
    Name(String),
    /// From the checker: a name that stands for a type.
    TypeName(String),
    Select(Box<Expr>, String),
    /// `has(operand.field)`.
    Has(Box<Expr>, String),
    Call(Call),
    List(Vec<Entry>),
    Map(Vec<Entry>),
    Structure(String, Vec<Entry>),
    Comprehension(Box<Comprehension>),
    /// A name, its value, and the expression that may use it.
    Bind(String, Box<Expr>, Box<Expr>),
}

#[derive(Clone, Debug)]
pub struct Expr {
    pub kind: ExprKind,
    /// The place in the source that a mistake points to, in bytes.
    pub offset: usize,
    /// Levels and nodes of the tree. Long texts count as further nodes, because macros copy them too.
    pub height: usize,
    pub nodes: usize,
    /// Levels of the operators that cel-go limits: selections, member calls, comparisons, arithmetic and conditions.
    pub links: usize,
    /// From the checker.
    pub ty: Type,
}

impl ExprKind {
    /// Returns the number of nodes that the node's own text counts as: one for each byte of a literal, and for every
    /// eight bytes of names.
    fn text_weight(&self) -> usize {
        let names = match self {
            ExprKind::Literal(Literal::String(text)) => return text.len(),
            ExprKind::Literal(Literal::Bytes(bytes)) => return bytes.len(),
            ExprKind::Name(name)
            | ExprKind::TypeName(name)
            | ExprKind::Select(_, name)
            | ExprKind::Has(_, name)
            | ExprKind::Structure(name, _)
            | ExprKind::Bind(name, ..) => name.len(),
            ExprKind::Call(call) => call.function.len(),
            ExprKind::Comprehension(comprehension) => comprehension.variables.iter().map(String::len).sum(),
            ExprKind::Literal(_) | ExprKind::List(_) | ExprKind::Map(_) => 0,
        };
        names / 8
    }
}

impl Expr {
    pub fn new(kind: ExprKind, offset: usize) -> Expr {
        let mut expr = Expr { kind, offset, height: 0, nodes: 0, links: 0, ty: Type::Unknown };
        let measure = |(height, nodes, links): (usize, usize, usize), child: &Expr| {
            (height.max(child.height + 1), nodes + child.nodes, links.max(child.links))
        };
        (expr.height, expr.nodes, expr.links) = expr.children().into_iter().fold((1, 1, 0), measure);
        expr.nodes += expr.kind.text_weight();
        expr
    }

    pub fn call(function: &str, is_member: bool, arguments: Vec<Expr>, offset: usize) -> Expr {
        let call = Call { function: function.into(), is_member, arguments, overloads: Vec::new() };
        Expr::new(ExprKind::Call(call), offset)
    }

    pub fn literal(&self) -> Option<&Literal> {
        if let ExprKind::Literal(literal) = &self.kind { Some(literal) } else { None }
    }

    /// `a.b.c`, if the expression consists of names and dots.
    pub fn qualified_name(&self) -> Option<String> {
        match &self.kind {
            ExprKind::Name(name) => Some(name.clone()),
            ExprKind::Select(operand, field) => Some(operand.qualified_name()? + "." + field),
            _ => None,
        }
    }

    pub fn children(&self) -> Vec<&Expr> {
        match &self.kind {
            ExprKind::Literal(_) | ExprKind::Name(_) | ExprKind::TypeName(_) => Vec::new(),
            ExprKind::Select(operand, _) | ExprKind::Has(operand, _) => vec![operand],
            ExprKind::Call(call) => call.arguments.iter().collect(),
            ExprKind::List(entries) | ExprKind::Map(entries) | ExprKind::Structure(_, entries) => {
                entries.iter().flat_map(|entry| entry.key.iter().chain([&entry.value])).collect()
            }
            ExprKind::Comprehension(it) => vec![&it.range, &it.initial, &it.condition, &it.step, &it.result],
            ExprKind::Bind(_, value, body) => vec![value, body],
        }
    }

    pub fn children_mut(&mut self) -> Vec<&mut Expr> {
        match &mut self.kind {
            ExprKind::Literal(_) | ExprKind::Name(_) | ExprKind::TypeName(_) => Vec::new(),
            ExprKind::Select(operand, _) | ExprKind::Has(operand, _) => vec![operand],
            ExprKind::Call(call) => call.arguments.iter_mut().collect(),
            ExprKind::List(entries) | ExprKind::Map(entries) | ExprKind::Structure(_, entries) => {
                entries.iter_mut().flat_map(|entry| entry.key.iter_mut().chain([&mut entry.value])).collect()
            }
            ExprKind::Comprehension(it) => {
                vec![&mut it.range, &mut it.initial, &mut it.condition, &mut it.step, &mut it.result]
            }
            ExprKind::Bind(_, value, body) => vec![value, body],
        }
    }

    /// The expression and all in it.
    pub fn descendants(&self) -> impl Iterator<Item = &Expr> {
        let mut waiting = vec![self];
        std::iter::from_fn(move || {
            let next = waiting.pop()?;
            waiting.extend(next.children().into_iter().rev());
            Some(next)
        })
    }
}
