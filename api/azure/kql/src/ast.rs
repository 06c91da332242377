//! What a query says, before its names are resolved.

use crate::error::Place;
use crate::value::{Type, Value};

/// `let NAME = VALUE;`, or the query itself.
pub enum Statement {
    Let { name: String, value: LetValue },
    Query(Query),
}

pub enum LetValue {
    Scalar(Expr),
    Query(Query),
}

/// A table and the operators behind its pipes.
pub struct Query {
    pub origin: Origin,
    pub operators: Vec<(Operator, Place)>,
}

/// Where the rows come from.
pub enum Origin {
    /// A table, or a `let` that holds one.
    Name(String, Place),
    Nested(Box<Query>),
    Union(Vec<Query>),
    Print(Vec<Item>),
    DataTable {
        columns: Vec<(String, Type)>,
        values: Vec<Value>,
    },
    Range {
        name: String,
        from: Expr,
        to: Expr,
        step: Expr,
    },
}

/// `name = expression`, or the expression alone.
pub struct Item {
    pub name: Option<String>,
    pub expr: Expr,
}

pub struct SortKey {
    pub item: Item,
    pub is_descending: bool,
    pub nulls_first: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    InnerUnique,
    Inner,
    LeftOuter,
    RightOuter,
    FullOuter,
    LeftAnti,
    RightAnti,
    LeftSemi,
    RightSemi,
    /// `lookup`: a left outer join without the right side's keys.
    Lookup,
}

/// Columns by name, where `*` stands for any letters.
pub type Patterns = Vec<(String, Place)>;

pub struct Series {
    pub aggregates: Vec<Item>,
    /// For each aggregate, the value of steps without rows.
    pub defaults: Vec<Option<Expr>>,
    pub on: Item,
    pub from: Option<Expr>,
    pub to: Option<Expr>,
    pub step: Expr,
    pub by: Vec<Item>,
}

/// One part of the pattern of `parse`.
pub enum ParsePart {
    Text(String),
    Skip,
    Column(String, Type),
}

pub struct Expand {
    pub item: Item,
    pub to: Option<Type>,
}

pub enum Operator {
    Where(Expr),
    Extend(Vec<Item>),
    Project(Vec<Item>),
    ProjectAway(Patterns),
    ProjectKeep(Patterns),
    ProjectReorder(Patterns),
    ProjectRename(Vec<(String, String, Place)>),
    Summarize { aggregates: Vec<Item>, by: Vec<Item> },
    Sort(Vec<SortKey>),
    Take(Expr),
    Top(Expr, Vec<SortKey>),
    Distinct(Vec<Item>),
    Count,
    Render(String),
    Join { kind: JoinKind, right: Query, on: Vec<(Expr, Expr)> },
    Union(Vec<Query>),
    MvExpand { columns: Vec<Expand>, index: Option<String>, limit: Option<Expr> },
    Serialize(Vec<Item>),
    MakeSeries(Series),
    Parse { expr: Expr, parts: Vec<ParsePart>, keeps_all: bool },
    As,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binary {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

/// How two texts are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    Contains,
    Has,
    HasPrefix,
    HasSuffix,
    StartsWith,
    EndsWith,
    Equals,
    Regex,
}

pub enum Step {
    Key(String),
    Index(Expr),
}

pub enum Expr {
    Literal(Value),
    Name(String, Place),
    Path(Box<Expr>, Vec<Step>),
    Call {
        name: String,
        arguments: Vec<Expr>,
        place: Place,
    },
    Negate(Box<Expr>),
    Binary(Binary, Box<Expr>, Box<Expr>, Place),
    Match {
        how: Match,
        is_negated: bool,
        ignores_case: bool,
        value: Box<Expr>,
        pattern: Box<Expr>,
        place: Place,
    },
    /// `has_any` and `has_all`.
    HasEach {
        needs_all: bool,
        value: Box<Expr>,
        list: Vec<Expr>,
    },
    In {
        is_negated: bool,
        ignores_case: bool,
        value: Box<Expr>,
        list: Vec<Expr>,
    },
    Between {
        is_negated: bool,
        value: Box<Expr>,
        from: Box<Expr>,
        to: Box<Expr>,
    },
    /// A query in parentheses, as an argument or a list.
    Query(Box<Query>),
    Star(Place),
}

/// The name that Kusto gives to a column without one.
pub fn name_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Name(name, _) => Some(name.clone()),
        Expr::Path(base, steps) => {
            let mut name = name_of(base)?;
            for step in steps {
                match step {
                    Step::Key(key) => name = format!("{name}_{key}"),
                    Step::Index(Expr::Literal(index)) => name = format!("{name}_{}", index.to_text()),
                    Step::Index(_) => return None,
                }
            }
            Some(name)
        }
        Expr::Call { name, arguments, .. } => {
            let keeps_name = name.starts_with("to") && !matches!(name.as_str(), "tolower" | "toupper" | "toscalar")
                || name.starts_with("startof")
                || name.starts_with("endof")
                || matches!(name.as_str(), "bin" | "floor" | "round" | "parse_json");
            arguments.first().filter(|_| keeps_name).and_then(name_of)
        }
        _ => None,
    }
}
