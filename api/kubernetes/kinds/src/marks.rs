//! The marks by which a shared part of an object remembers that a step of a write has nothing to do in it.
//!
//! Such a result depends on the part, on its type, and on the version and the feature gates of the server. Several
//! servers can run in one process, so a mark names all of these.

use kelson_tree::{Fact, Mark};
use parking_lot::RwLock;

use crate::features::FeatureGates;
use crate::schema::{Shape, Type};

/// Bits of a mark's context for the subject; the other 12 have the number of the gates.
const SUBJECT_BITS: u32 = 16;
/// Settings of gates that get a number. Servers with further ones remember nothing.
const MAX_SETTINGS: usize = (1 << 12) - 1;
/// Structures at most. Higher subjects are lists and maps.
const MAX_TYPES: usize = 1 << 12;

/// The settings other than the default one, whose numbers begin at 1.
static SETTINGS: RwLock<Vec<FeatureGates>> = RwLock::new(Vec::new());

/// Makes the marks of one fact for the request that this task handles.
#[derive(Clone, Copy)]
pub(crate) struct Marks {
    fact: Fact,
    setting: Option<u32>,
}

impl Marks {
    pub fn new(fact: Fact) -> Marks {
        Marks { fact, setting: number_of(FeatureGates::current()) }
    }

    /// `subject` stands for the type of the part, or for the rule.
    pub fn of(self, subject: usize) -> Mark {
        let context = self.setting.zip(u16::try_from(subject).ok());
        context.map_or(Mark::NONE, |(setting, subject)| {
            Mark::new(self.fact, (setting << SUBJECT_BITS) | u32::from(subject))
        })
    }

    pub fn of_type(self, ty: &Type) -> Mark {
        if ty.index < MAX_TYPES { self.of(ty.index) } else { Mark::NONE }
    }

    /// The mark of a structure, or of a list or map of structures, strings or quantities.
    pub fn of_shape(self, shape: &Shape) -> Mark {
        let (group, item) = match shape {
            Shape::List(item) => (1, &**item),
            Shape::Map(item) => (2, &**item),
            _ => return shape.structure().map_or(Mark::NONE, |ty| self.of_type(ty)),
        };
        match (item, item.structure()) {
            (_, Some(ty)) if ty.index < MAX_TYPES => self.of(group * MAX_TYPES + ty.index),
            (Shape::String(_), _) => self.of(3 * MAX_TYPES + group),
            (Shape::Quantity, _) => self.of(4 * MAX_TYPES + group),
            _ => Mark::NONE,
        }
    }
}

fn number_of(gates: FeatureGates) -> Option<u32> {
    if gates == FeatureGates::DEFAULT {
        return Some(0);
    }
    let find = |settings: &[FeatureGates]| settings.iter().position(|known| *known == gates);
    let known = find(&SETTINGS.read());
    let position = known.or_else(|| {
        let mut settings = SETTINGS.write();
        if find(&settings).is_none() && settings.len() < MAX_SETTINGS {
            settings.push(gates);
        }
        find(&settings)
    });
    position.map(|position| position as u32 + 1)
}

#[cfg(test)]
#[path = "marks_tests.rs"]
mod tests;
