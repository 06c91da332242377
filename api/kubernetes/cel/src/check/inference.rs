//! Type variables, and whether one type fits another.

use crate::types::Type;

/// Parts of a type at most; further ones become `dyn`. Each `map` of a chain can double a type.
const MAX_PARTS: usize = 256;
/// Steps of one comparison at most. Variables can make small types stand for large ones.
const MAX_STEPS: usize = 1000;

#[derive(Default)]
pub struct Inference {
    /// What is known of each variable.
    bindings: Vec<Option<Type>>,
    /// The bindings that the current comparison has replaced.
    replaced: Vec<(usize, Option<Type>)>,
    steps: usize,
}

/// Whether the first type admits all values of the second.
fn is_as_general(one: &Type, other: &Type) -> bool {
    let is_free = |ty: &Type| matches!(ty, Type::Dyn | Type::Any | Type::Variable(_));
    let parameters = || one.parameters().zip(other.parameters()).all(|(one, other)| is_as_general(one, other));
    is_free(one) || one.has_kind_of(other) && (matches!(one, Type::TypeOf(_)) || parameters())
}

pub fn more_general(one: &Type, other: &Type) -> Type {
    if is_as_general(one, other) { one.clone() } else { other.clone() }
}

fn is_nullable(ty: &Type) -> bool {
    matches!(
        ty,
        Type::Null | Type::Structure(_) | Type::Named(_) | Type::Optional(_) | Type::Duration | Type::Timestamp
    )
}

impl Inference {
    /// Creates `count` variables, and returns the number of the first.
    pub fn reserve(&mut self, count: usize) -> usize {
        self.bindings.extend(std::iter::repeat_n(None, count));
        self.bindings.len() - count
    }

    /// Whether the types of each pair fit each other. If all do, the variables keep what that shows.
    pub fn fit_all<'t>(&mut self, pairs: impl IntoIterator<Item = (&'t Type, &'t Type)>) -> bool {
        self.steps = 0;
        let all_fit = pairs.into_iter().all(|(one, other)| self.unify(one, other));
        while let Some((variable, before)) = self.replaced.pop() {
            if !all_fit {
                self.bindings[variable] = before;
            }
        }
        all_fit
    }

    pub fn fits(&mut self, one: &Type, other: &Type) -> bool {
        self.fit_all([(one, other)])
    }

    fn unify(&mut self, one: &Type, other: &Type) -> bool {
        self.steps += 1;
        if self.steps > MAX_STEPS {
            return true;
        }
        if let Type::Variable(variable) = *other {
            if self.bind(variable, one) {
                return true;
            }
            if self.bindings[variable].is_some() {
                return false;
            }
        }
        match (one, other) {
            (Type::Variable(variable), _) => self.bind(*variable, other),
            _ if one.is_open() || other.is_open() => true,
            (Type::Null, ty) | (ty, Type::Null) => is_nullable(ty),
            (Type::TypeOf(_), Type::TypeOf(_)) => true,
            _ => one.has_kind_of(other) && one.parameters().zip(other.parameters()).all(|(a, b)| self.unify(a, b)),
        }
    }

    /// Lets a variable stand for a type as well. A bound variable becomes as general as both.
    fn bind(&mut self, variable: usize, ty: &Type) -> bool {
        let known = self.bindings[variable].clone();
        let widened = match &known {
            _ if ty.is(&Type::Variable(variable)) => return true,
            Some(known) if ty.is(known) => return true,
            Some(known) if self.unify(ty, known) => more_general(ty, known),
            Some(_) => return false,
            None => ty.clone(),
        };
        if self.contains(&widened, variable, &mut { MAX_STEPS }) {
            return known.is_some();
        }
        self.replaced.push((variable, self.bindings[variable].replace(widened)));
        true
    }

    /// Whether a type has the variable in it, or is too large to find out.
    fn contains(&self, ty: &Type, variable: usize, steps: &mut usize) -> bool {
        *steps = steps.saturating_sub(1);
        match ty {
            _ if *steps == 0 => true,
            Type::Variable(other) if *other == variable => true,
            Type::Variable(other) => {
                self.bindings[*other].as_ref().is_some_and(|ty| self.contains(ty, variable, steps))
            }
            _ => ty.parameters().any(|parameter| self.contains(parameter, variable, steps)),
        }
    }

    /// The type with what is known of its variables.
    pub fn resolve(&self, ty: &Type) -> Type {
        self.substitute(ty, false, &mut { MAX_PARTS })
    }

    /// [`Inference::resolve`] with `dyn` for the other variables.
    pub fn finish(&self, ty: &Type) -> Type {
        self.substitute(ty, true, &mut { MAX_PARTS })
    }

    fn substitute(&self, ty: &Type, is_final: bool, parts: &mut usize) -> Type {
        *parts = parts.saturating_sub(1);
        match ty {
            _ if *parts == 0 => Type::Dyn,
            Type::Variable(variable) => match &self.bindings[*variable] {
                Some(known) => self.substitute(known, is_final, parts),
                None if is_final => Type::Dyn,
                None => ty.clone(),
            },
            _ => ty.map_parameters(|parameter| self.substitute(parameter, is_final, parts)),
        }
    }
}
