//! Walks an object and adds its defaults. The computed ones of a structure come before its constant ones, and before
//! those of the structures below.

use std::sync::LazyLock;

use kelson_tree::{Fact, Map, Value};

use crate::marks::Marks;
use crate::resources::strategies;
use crate::schema::{self, Field, Shape, Type};
use crate::strategy::ComputeDefaults;

/// What defaulting does to one structure.
struct DefaultingPlan {
    hook: Option<ComputeDefaults>,
    /// Whether defaulting may change the structure or something below it.
    has_defaults: bool,
    /// Positions of the fields that have a default, or hold a structure that has one.
    fields: Vec<usize>,
}

/// The plan of each structure, in the order of [`schema::types`].
static PLANS: LazyLock<Vec<DefaultingPlan>> = LazyLock::new(|| {
    let types = schema::types();
    let constants = |ty: &Type| ty.fields.iter().any(|field| field.default.is_some());
    let mut plans: Vec<_> =
        types.iter().map(|ty| DefaultingPlan { hook: None, has_defaults: constants(ty), fields: Vec::new() }).collect();
    for (strategy, kind) in strategies() {
        for (name, hook) in strategy.defaults {
            if let Some(ty) = schema::structure(kind.package().alias, name) {
                plans[ty.index] = DefaultingPlan { hook: Some(*hook), has_defaults: true, fields: Vec::new() };
            }
        }
    }
    // A structure takes part in defaulting if something that it holds does.
    loop {
        let holds_defaults =
            |ty: &&Type| ty.fields.iter().filter_map(|field| field.shape.held()).any(|at| plans[at].has_defaults);
        let changed: Vec<&Type> =
            types.iter().filter(|ty| !plans[ty.index].has_defaults).filter(holds_defaults).collect();
        if changed.is_empty() {
            break;
        }
        changed.iter().for_each(|ty| plans[ty.index].has_defaults = true);
    }
    for ty in types {
        let counts =
            |field: &Field| field.default.is_some() || field.shape.held().is_some_and(|at| plans[at].has_defaults);
        let fields = (0..ty.fields.len()).filter(|at| counts(&ty.fields[*at])).collect();
        plans[ty.index].fields = fields;
    }
    plans
});

/// Adds the defaults of its kind to a decoded object. Applying them twice changes nothing more.
pub fn apply(object: &mut Value, ty: &'static Type) {
    Defaulter { plans: &PLANS, marks: Marks::new(Fact::Defaulted) }.structure(object, ty);
}

#[derive(Clone, Copy)]
struct Defaulter {
    plans: &'static [DefaultingPlan],
    marks: Marks,
}

impl Defaulter {
    fn structure(self, value: &mut Value, ty: &Type) {
        let plan = &self.plans[ty.index];
        if plan.has_defaults {
            value.normalize_once(self.marks.of_type(ty), |value| {
                value.as_object_mut().map(|map| self.members(map, ty, plan)).is_some()
            });
        }
    }

    fn members(self, map: &mut Map, ty: &Type, plan: &DefaultingPlan) {
        if let Some(hook) = plan.hook {
            hook(map);
        }
        for field in plan.fields.iter().map(|at| &ty.fields[*at]) {
            // The zero of a field that is not optional counts as absent; decoding leaves it only in fields that are
            // kept.
            match map.get(field.name).filter(|value| field.optional || value.as_str() != Some("")) {
                Some(value) if self.may_change(value, &field.shape) => self.below(&mut map[field.name], &field.shape),
                Some(_) => {}
                None => {
                    if let Some(default) = &field.default {
                        let mut value = default.into();
                        self.below(&mut value, &field.shape);
                        map.insert(field.name.into(), value);
                    }
                }
            }
        }
    }

    fn may_change(self, value: &Value, shape: &Shape) -> bool {
        (value.is_object() || value.is_array()) && !value.has_mark(self.marks.of_shape(shape))
    }

    fn below(self, value: &mut Value, shape: &Shape) {
        let (Shape::List(item) | Shape::Map(item)) = shape else {
            return shape.structure().into_iter().for_each(|ty| self.structure(value, ty));
        };
        let Some(ty) = item.structure() else { return };
        value.normalize_once(self.marks.of_shape(shape), |value| {
            match (shape, value) {
                (Shape::List(_), Value::Array(values)) => values.iter_mut().for_each(|one| self.structure(one, ty)),
                (Shape::Map(_), Value::Object(values)) => values.values_mut().for_each(|one| self.structure(one, ty)),
                _ => {}
            }
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn only_structures_with_defaults_are_walked() {
        let has_defaults = |alias, name| PLANS[schema::structure(alias, name).unwrap().index].has_defaults;
        assert!(has_defaults("core", "PodSpec") && !has_defaults("meta", "ObjectMeta"));
    }

    #[test]
    fn computed_defaults_name_structures_that_exist_and_each_one_once() {
        let mut seen = HashSet::new();
        for (strategy, kind) in strategies() {
            for (name, _) in strategy.defaults {
                let ty = schema::structure(kind.package().alias, name);
                assert!(ty.is_some_and(|ty| seen.insert(ty.index)), "{}: {name}", strategy.kind);
            }
        }
    }
}
