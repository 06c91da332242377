//! Types of expressions, and the names under which expressions see properties.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

pub const QUANTITY: &str = "kubernetes.Quantity";
pub const SEMVER: &str = "kubernetes.Semver";
pub const URL: &str = "kubernetes.URL";
pub const FORMAT: &str = "kubernetes.NamedFormat";
pub const IP: &str = "net.IP";
pub const CIDR: &str = "net.CIDR";
pub const AUTHORIZER: &str = "kubernetes.authorization.Authorizer";
pub const PATH_CHECK: &str = "kubernetes.authorization.PathCheck";
pub const GROUP_CHECK: &str = "kubernetes.authorization.GroupCheck";
pub const RESOURCE_CHECK: &str = "kubernetes.authorization.ResourceCheck";
pub const DECISION: &str = "kubernetes.authorization.Decision";

/// The fields of a structure.
pub trait Structure: Send + Sync {
    fn name(&self) -> &str;

    /// The type of a field; `None` if there is no such field.
    fn field(&self, name: &str) -> Option<Type>;
}

/// A type. Structures are equal if their names are.
#[derive(Clone)]
pub enum Type {
    /// The type of an expression with a mistake. It fits everywhere, so that one mistake is reported once.
    Unknown,
    /// Any value.
    Dyn,
    /// Any value, under the name that device attributes have.
    Any,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Duration,
    Timestamp,
    List(Arc<Type>),
    Map(Arc<Type>, Arc<Type>),
    Optional(Arc<Type>),
    /// The type of the value that stands for a type.
    TypeOf(Arc<Type>),
    Structure(Arc<dyn Structure>),
    /// A type without fields to look at: `kubernetes.Quantity`.
    Named(String),
    /// A type that the checker has yet to infer.
    Variable(usize),
}

impl Type {
    /// A list of elements of this type.
    #[must_use]
    pub fn list(self) -> Type {
        Type::List(Arc::new(self))
    }

    /// A map from strings to values of this type.
    #[must_use]
    pub fn by_name(self) -> Type {
        Type::Map(Arc::new(Type::String), Arc::new(self))
    }

    /// An optional value of this type.
    #[must_use]
    pub fn optional(self) -> Type {
        Type::Optional(Arc::new(self))
    }

    /// Whether any value may stand here.
    pub fn is_open(&self) -> bool {
        matches!(self, Type::Unknown | Type::Dyn | Type::Any)
    }

    /// Whether both are the same type, with everything in them.
    pub fn is(&self, other: &Type) -> bool {
        self.has_kind_of(other) && self.parameters().zip(other.parameters()).all(|(one, other)| one.is(other))
    }

    /// Whether both are the same type, apart from their parameters.
    pub(crate) fn has_kind_of(&self, other: &Type) -> bool {
        match (self, other) {
            (Type::Structure(_) | Type::Named(_), Type::Structure(_) | Type::Named(_)) => self.name() == other.name(),
            (Type::Variable(one), Type::Variable(other)) => one == other,
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    pub(crate) fn parameters(&self) -> impl Iterator<Item = &Type> {
        let parameters = match self {
            Type::List(inner) | Type::Optional(inner) | Type::TypeOf(inner) => [Some(&**inner), None],
            Type::Map(key, value) => [Some(&**key), Some(&**value)],
            _ => [None, None],
        };
        parameters.into_iter().flatten()
    }

    /// The type with other parameters.
    pub(crate) fn map_parameters(&self, mut change: impl FnMut(&Type) -> Type) -> Type {
        match self {
            Type::List(inner) => change(inner).list(),
            Type::Optional(inner) => change(inner).optional(),
            Type::TypeOf(inner) => Type::TypeOf(change(inner).into()),
            Type::Map(key, value) => Type::Map(change(key).into(), change(value).into()),
            other => other.clone(),
        }
    }

    /// The name without parameters, which values of the type have at run time.
    pub fn name(&self) -> &str {
        match self {
            Type::Unknown => "!error!",
            Type::Dyn | Type::Variable(_) => "dyn",
            Type::Any => "google.protobuf.Any",
            Type::Null => "null_type",
            Type::Bool => "bool",
            Type::Int => "int",
            Type::Uint => "uint",
            Type::Double => "double",
            Type::String => "string",
            Type::Bytes => "bytes",
            Type::Duration => "google.protobuf.Duration",
            Type::Timestamp => "google.protobuf.Timestamp",
            Type::List(_) => "list",
            Type::Map(..) => "map",
            Type::Optional(_) => "optional_type",
            Type::TypeOf(_) => "type",
            Type::Structure(structure) => structure.name(),
            Type::Named(name) => name,
        }
    }

    /// The type as the mistakes of the checker name it.
    pub(crate) fn short(&self) -> String {
        let mut parts_left = MAX_SHOWN_PARTS;
        self.shortened(&mut parts_left)
    }

    fn shortened(&self, parts_left: &mut usize) -> String {
        *parts_left = parts_left.saturating_sub(1);
        match self {
            _ if *parts_left == 0 => "...".into(),
            Type::Any => "any".into(),
            Type::Null => "null".into(),
            Type::Duration => "duration".into(),
            Type::Timestamp => "timestamp".into(),
            Type::Variable(number) => format!("_var{number}"),
            _ => self.with_parameters(|parameter| parameter.shortened(parts_left)),
        }
    }

    fn with_parameters(&self, show: impl FnMut(&Type) -> String) -> String {
        let name = &self.name()[..self.name().floor_char_boundary(MAX_SHOWN_NAME)];
        let parameters: Vec<String> = self.parameters().map(show).collect();
        if parameters.is_empty() { name.into() } else { format!("{name}({})", parameters.join(", ")) }
    }
}

/// Bounds of a type in a message: its parts, and the bytes of one name. Types share parts, so a short expression can
/// have one with millions of them.
const MAX_SHOWN_PARTS: usize = 64;
const MAX_SHOWN_NAME: usize = 512;

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.with_parameters(Type::to_string))
    }
}

impl fmt::Debug for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// A structure with a list of fields.
struct Listed {
    name: String,
    /// By the names that expressions write.
    fields: HashMap<String, Type>,
}

impl Structure for Listed {
    fn name(&self) -> &str {
        &self.name
    }

    /// A reserved word needs no escape behind a dot.
    fn field(&self, name: &str) -> Option<Type> {
        let escaped = || is_reserved(name).then(|| self.fields.get(&format!("__{name}__")))?;
        self.fields.get(name).or_else(escaped).cloned()
    }
}

/// A structure with these fields.
pub fn structure(name: &str, fields: Vec<(String, Type)>) -> Type {
    Type::Structure(Arc::new(Listed { name: name.to_string(), fields: fields.into_iter().collect() }))
}

/// Names that the language keeps for itself, sorted.
const RESERVED: [&str; 21] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "false",
    "for",
    "function",
    "if",
    "import",
    "in",
    "let",
    "loop",
    "namespace",
    "null",
    "package",
    "return",
    "true",
    "var",
    "void",
    "while",
];

/// What a name cannot contain in an expression, and the word that stands for it between double underscores.
const ESCAPES: [(&str, &str); 4] = [("__", "underscores"), (".", "dot"), ("-", "dash"), ("/", "slash")];

pub fn is_reserved(name: &str) -> bool {
    RESERVED.binary_search(&name).is_ok()
}

/// Whether a name can be a variable.
pub fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| first == '_' || first.is_ascii_alphabetic())
        && name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric())
        && !is_reserved(name)
}

/// The name of a property in expressions; `None` if they cannot name it.
pub fn escape(name: &str) -> Option<String> {
    if is_reserved(name) {
        return Some(format!("__{name}__"));
    }
    let escaped =
        ESCAPES.iter().fold(name.to_string(), |name, (text, word)| name.replace(text, &format!("__{word}__")));
    is_identifier(&escaped).then_some(escaped)
}

/// The property that a name in an expression stands for; `None` if it has an unknown escape.
pub fn unescape(name: &str) -> Option<Cow<'_, str>> {
    if !name.contains("__") {
        return Some(name.into());
    }
    let mut property = String::new();
    let mut rest = name;
    while let Some(start) = rest.find("__") {
        let (word, after) = rest[start + 2..].split_once("__").unwrap_or_default();
        if word.is_empty() || word.contains('_') {
            property.push_str(&rest[..=start]);
            rest = &rest[start + 1..];
            continue;
        }
        let reserved = (word.len() + 4 == name.len() && is_reserved(word)).then_some(word);
        property.push_str(&rest[..start]);
        property.push_str(reserved.or(ESCAPES.iter().find(|escape| escape.1 == word).map(|escape| escape.0))?);
        rest = after;
    }
    Some((property + rest).into())
}
