//! Signatures of functions, and the choice of an overload at run time.
//!
//! A signature is `name(types) result`, or `type . name(types) result` for a member function. `A` and `B` are type
//! variables, and `{a|b}` repeats the signature for each word; all `$` then stand for the word of the first braces.

use std::collections::HashMap;

use kelson_common::regexp::Regexp;

use crate::error::{EvaluationError, Outcome};
use crate::meter::Meter;
use crate::types::{self, Type};
use crate::value::Value;

type Run = for<'a, 'v> fn(&Invocation<'a, 'v>) -> Outcome<Value<'v>>;

pub struct Library {
    /// Separated by line breaks or semicolons.
    pub signatures: &'static str,
    pub run: Run,
}

pub struct Overload {
    pub is_member: bool,
    pub parameters: Vec<Type>,
    pub result: Type,
    /// The number of its type variables.
    pub variables: usize,
    run: Run,
}

/// All overloads of a name.
pub struct Declared {
    pub name: String,
    pub overloads: Vec<Overload>,
    /// Whether the function itself reports arguments of the wrong type.
    takes_anything: bool,
}

/// A call with its values.
pub struct Invocation<'a, 'v> {
    pub name: &'a str,
    pub arguments: &'a [Value<'v>],
    /// The pattern of a search, if it is a constant.
    pub pattern: Option<&'a Regexp>,
    pub meter: &'a Meter,
    /// The type that the chosen overload returns.
    pub result: &'a Type,
}

impl Invocation<'_, '_> {
    /// The error for arguments that fit no overload.
    pub fn mismatch<T>(&self) -> Outcome<T> {
        let types: Vec<&str> = self.arguments.iter().map(Value::type_name).collect();
        Err(EvaluationError::NoOverload(format!(": {}({})", self.name, types.join(", ")).into()))
    }

    /// A new string, which counts as effort.
    pub fn text(&self, text: impl Into<String>) -> Outcome<Value<'static>> {
        let text: String = text.into();
        self.meter.work(text.len()).map(|()| text.into())
    }
}

/// Whether a value has a type. Of a list, the first element counts.
fn has_type(value: &Value<'_>, ty: &Type, meter: &Meter) -> bool {
    match (value, ty) {
        (_, Type::Dyn | Type::Variable(_)) => true,
        (Value::List(list), Type::List(element)) => {
            !matches!(list.iter(meter).next(), Some(Ok(first)) if !has_type(&first, element, meter))
        }
        _ => value.type_name() == ty.name(),
    }
}

impl Declared {
    /// Runs the first of the overloads with these indexes that fits the values.
    pub fn run<'v>(&self, candidates: &[usize], call: Invocation<'_, 'v>) -> Outcome<Value<'v>> {
        let fits = |overload: &&Overload| {
            let mut pairs = call.arguments.iter().zip(&overload.parameters);
            self.takes_anything || pairs.all(|(value, ty)| has_type(value, ty, call.meter))
        };
        match candidates.iter().map(|index| &self.overloads[*index]).find(fits) {
            Some(overload) => (overload.run)(&Invocation { result: &overload.result, ..call }),
            None => call.mismatch(),
        }
    }
}

/// Reads the type at the start of a text, and the separator behind it.
fn read_type(rest: &mut &str) -> Type {
    let (name, after) = rest.split_at(rest.find(|next: char| !next.is_ascii_alphabetic()).unwrap_or(rest.len()));
    *rest = after;
    let parameters = if rest.starts_with('(') { read_types(rest) } else { Vec::new() };
    *rest = rest.trim_start_matches([',', ' ']);
    let parameter = |at: usize| parameters.get(at).cloned().unwrap_or(Type::Dyn).into();
    let named = |name: &str| Type::Named(name.into());
    match name {
        "A" => Type::Variable(0),
        "B" => Type::Variable(1),
        "dyn" => Type::Dyn,
        "bool" => Type::Bool,
        "int" => Type::Int,
        "uint" => Type::Uint,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "duration" => Type::Duration,
        "timestamp" => Type::Timestamp,
        "list" => Type::List(parameter(0)),
        "map" => Type::Map(parameter(0), parameter(1)),
        "optional" => Type::Optional(parameter(0)),
        "type" => Type::TypeOf(parameter(0)),
        "Format" => named(types::FORMAT),
        "IP" | "CIDR" => named(&format!("net.{name}")),
        "Quantity" | "Semver" | "URL" => named(&format!("kubernetes.{name}")),
        _ => named(&format!("kubernetes.authorization.{name}")),
    }
}

/// Reads types in brackets.
fn read_types(rest: &mut &str) -> Vec<Type> {
    *rest = &rest[1..];
    let types = std::iter::from_fn(|| (!rest.starts_with(')')).then(|| read_type(rest))).collect();
    *rest = &rest[1..];
    types
}

fn variables(ty: &Type) -> usize {
    if let Type::Variable(number) = ty { number + 1 } else { ty.parameters().map(variables).max().unwrap_or(0) }
}

fn alternatives(signature: &str) -> Vec<String> {
    let Some((before, (words, after))) = signature.split_once('{').and_then(|(a, b)| Some((a, b.split_once('}')?)))
    else {
        return vec![signature.into()];
    };
    words.split('|').flat_map(|word| alternatives(&[before, word, after].concat().replace('$', word))).collect()
}

pub fn declare(libraries: &[Library]) -> HashMap<String, Declared> {
    let mut functions = HashMap::new();
    for library in libraries {
        for signature in library.signatures.split(['\n', ';']).map(str::trim).flat_map(alternatives) {
            let (mut receiver, rest) = signature.split_once(" . ").unwrap_or(("", &signature));
            let Some((name, mut rest)) = rest.find('(').map(|bracket| rest.split_at(bracket)) else { continue };
            let is_member = !receiver.is_empty();
            let receiver = is_member.then(|| read_type(&mut receiver));
            let parameters: Vec<Type> = receiver.into_iter().chain(read_types(&mut rest)).collect();
            let result = read_type(&mut rest.trim_start());
            let variables = parameters.iter().chain([&result]).map(variables).max().unwrap_or(0);
            let takes_anything = name.contains(['_', '@'])
                || matches!(name, "size" | "matches" | "contains" | "startsWith" | "endsWith" | "flatten" | "sort");
            let new = || Declared { name: name.into(), overloads: Vec::new(), takes_anything };
            let overload = Overload { is_member, parameters, result, variables, run: library.run };
            functions.entry(name.to_string()).or_insert_with(new).overloads.push(overload);
        }
    }
    functions
}
