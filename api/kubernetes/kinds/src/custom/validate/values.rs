//! The walk over a value and its schema: lists, objects, combinations of schemas, and ratcheting.

use std::collections::HashSet;

use kelson_tree::{Map, Value};

use super::findings::{Findings, Subject};
use super::scalars;
use crate::custom::correlation::{OldElements, is_unchanged};
use crate::custom::schema::{Combinations, Kind, Schema};
use crate::long_work;
use crate::validate::error::quote;
use crate::validate::{Errors, Path};

/// Steps of one validation at most. A step is a visit of a value, a comparison, or 16 bytes of a string. Combinations
/// and enumerations multiply the size of an object by that of its schema; objects without them stay far below.
const MAX_STEPS: usize = 30_000_000;
/// Steps that may be taken on a thread of the runtime.
const SHORT_STEPS: usize = 100_000;
/// Steps that the text of an error counts as.
const ERROR_STEPS: usize = 10;

/// Checks a value and everything below it. Values that are the same in `old` may keep their errors.
pub(crate) fn validate(value: &Value, old: Option<&Value>, schema: &Schema, subject: Subject<'_>, errors: &mut Errors) {
    let attempt = |limit: usize| {
        let mut validator = Validator { steps: 0, limit };
        let mut found = Findings::new(subject);
        validator.ratcheted(value, Site { old, schema, path: &Path::ROOT }, &mut found);
        (validator.steps <= limit).then_some(found)
    };
    let found = attempt(SHORT_STEPS).or_else(|| long_work::run(|| attempt(MAX_STEPS))).unwrap_or_else(|| {
        let mut found = Findings::new(subject);
        let detail = "the object is too expensive to validate: make it smaller, or simplify the schema";
        found.at(&Path::ROOT, |errors, field| errors.forbidden(field, detail));
        found
    });
    // Several schemas of a combination can find the same error.
    let mut seen = HashSet::new();
    errors.0.extend(found.errors.0.into_iter().filter(|error| seen.insert(error.to_string())));
}

/// Its methods return a score: how many groups of rules applied and held. If no alternative of `anyOf` or `oneOf` fits,
/// the errors of the one with the highest score are reported. The scores are those of kube-apiserver.
struct Validator {
    steps: usize,
    limit: usize,
}

/// Where a value is in the object: its stored counterpart, its schema and its path.
#[derive(Clone, Copy)]
struct Site<'s> {
    old: Option<&'s Value>,
    schema: &'s Schema,
    path: &'s Path<'s>,
}

impl Validator {
    /// Counts steps; returns whether the validation may go on.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= self.limit
    }

    /// [`Validator::check`] without the errors of a value that has not changed.
    fn ratcheted(&mut self, value: &Value, site: Site<'_>, found: &mut Findings<'_>) -> usize {
        let before = found.errors.0.len();
        let score = self.check(value, site, found);
        if let Some(old) = site.old.filter(|_| found.errors.0.len() > before)
            && self.spend(size(value))
            && is_unchanged(value, old, site.schema)
        {
            found.errors.0.truncate(before);
        }
        score
    }

    fn check(&mut self, value: &Value, site: Site<'_>, found: &mut Findings<'_>) -> usize {
        let Site { schema, path, .. } = site;
        let rules = schema.rules.as_deref();
        let allowed = rules.map_or(&[][..], |rules| &rules.values);
        if found.errors.is_full() || !self.spend(1 + allowed.len()) {
            return 0;
        }
        if value.is_null() {
            let fits = scalars::check_type(value, schema, path, found);
            scalars::check_enum(value, allowed, path, found);
            return usize::from(fits);
        }
        let before = found.errors.0.len();
        let mut score = 0;
        if schema.kind != Kind::Any
            || found.subject.is_int_or_string(schema)
            || !found.subject.format(schema).is_empty()
        {
            score += 1 + usize::from(scalars::check_type(value, schema, path, found));
        }
        if let Some(combinations) = rules.and_then(|rules| rules.combinations.as_deref()) {
            score += self.combinations(value, combinations, path, found);
        }
        score += match value {
            Value::String(text) => {
                if let Some(rules) = rules.filter(|_| self.spend(text.len() / 16)) {
                    scalars::check_string(text, rules, path, found);
                }
                1 + usize::from(rules.is_some_and(|rules| rules.format_check.is_some()))
            }
            Value::Number(number) => {
                scalars::check_number(number, schema, path, found);
                2
            }
            Value::Array(elements) => 2 + self.list(elements, site, found),
            _ => 0,
        };
        scalars::check_enum(value, allowed, path, found);
        if let Value::Object(fields) = value {
            score += 1 + self.object(fields, site, found);
        }
        let bytes = found.errors.0[before..].iter().map(|error| error.field.len() + error.detail.len());
        self.spend(bytes.map(|bytes| ERROR_STEPS + bytes / 16).sum());
        score + 4
    }

    fn list(&mut self, elements: &[Value], site: Site<'_>, found: &mut Findings<'_>) -> usize {
        let Site { old, schema, path } = site;
        let mut score = 0;
        let old_length = old.and_then(Value::as_array).map_or(0, Vec::len);
        if let Some(items) = schema.items.as_deref().filter(|_| self.spend(elements.len() + old_length)) {
            let before = OldElements::new(old, schema);
            for (at, element) in elements.iter().enumerate() {
                let site = Site { old: before.get(element), schema: items, path: &path.index(at) };
                score += self.ratcheted(element, site, found);
            }
        }
        let Some(rules) = &schema.rules else { return score };
        if elements.len() < rules.min_items {
            found.invalid(path, elements.len(), format_args!("should have at least {} items", rules.min_items));
        }
        if let Some(max) = rules.max_items.filter(|max| elements.len() > *max) {
            found.at(path, |errors, field| errors.too_many(field, elements.len(), max));
        }
        score
    }

    fn object(&mut self, fields: &Map, site: Site<'_>, found: &mut Findings<'_>) -> usize {
        let Site { old, schema, path } = site;
        let rules = schema.rules.as_deref();
        let required = rules.map_or(&[][..], |rules| &rules.required);
        if !self.spend(fields.len() + required.len()) {
            return 0;
        }
        if let Some(min) = rules.map(|rules| rules.min_properties).filter(|min| fields.len() < *min) {
            found.invalid(path, fields.len(), format_args!("should have at least {min} properties"));
        }
        if let Some(max) = rules.and_then(|rules| rules.max_properties).filter(|max| fields.len() > *max) {
            found.at(path, |errors, field| errors.too_many(field, fields.len(), max));
        }
        let is_root = path.is_root();
        // Messages have a dot before each key of a map, also at the root.
        let dotted = if is_root { path.field("") } else { *path };
        let mut score = 0;
        for (name, value) in fields {
            // The type of an object is always checked.
            let old = old.filter(|_| !(is_root && matches!(name.as_str(), "apiVersion" | "kind")));
            let old = old.and_then(|old| old.get(name));
            if let Some(property) = schema.properties.get(name) {
                score += self.ratcheted(value, Site { old, schema: property, path: &path.field(name) }, found);
            } else if let Some(values) = schema.field(name) {
                score += self.ratcheted(value, Site { old, schema: values, path: &dotted.field(name) }, found);
            } else if schema.allows_additional == Some(false) && !found.errors.is_full() {
                let detail = format!("{path}.{name} in body is a forbidden property");
                found.at(path, |errors, field| errors.invalid(field, name.as_str(), detail));
            }
        }
        for name in required.iter().filter(|name| !fields.contains_key(*name)) {
            if !found.errors.is_full() {
                found.at(&path.field(name), |errors, field| errors.required(field, ""));
            }
        }
        score
    }

    /// Nothing inside a combination is ratcheted.
    fn combinations(
        &mut self,
        value: &Value,
        rules: &Combinations,
        path: &Path<'_>,
        found: &mut Findings<'_>,
    ) -> usize {
        let subject = found.subject;
        let mut attempt = |schema: &Schema| {
            let mut found = Findings::new(subject);
            let score = self.check(value, Site { old: None, schema, path }, &mut found);
            Attempt { found, score }
        };
        let refuse =
            |found: &mut Findings<'_>, rule: &str| found.general(format!("{} {rule}", quote(&path.to_string())));
        let mut score = 0;
        let (valid, best) = choose(rules.any_of.iter().map(&mut attempt), 1);
        if let Some(best) = best {
            if valid == 0 {
                refuse(found, "must validate at least one schema (anyOf)");
            }
            score += best.score;
            found.append(best.found);
        }
        let (valid, best) = choose(rules.one_of.iter().map(&mut attempt), usize::MAX);
        if let Some(best) = best {
            let rule = "must validate one and only one schema (oneOf). Found";
            match valid {
                0 => refuse(found, &format!("{rule} none valid")),
                1 => {}
                _ => refuse(found, &format!("{rule} {valid} valid alternatives")),
            }
            score += if valid > 1 { 0 } else { best.score };
            found.append(best.found);
        }
        let mut valid = 0;
        for one in rules.all_of.iter().map(&mut attempt) {
            valid += usize::from(one.found.is_empty());
            score += one.score;
            found.append(one.found);
        }
        if valid < rules.all_of.len() {
            let none = if valid == 0 { ". None validated" } else { "" };
            refuse(found, &format!("must validate all the schemas (allOf){none}"));
        }
        if rules.not.as_ref().is_some_and(|not| attempt(not).found.is_empty()) {
            refuse(found, "must not validate the schema (not)");
        }
        self.spend(rules.any_of.len() + rules.one_of.len() + rules.all_of.len());
        score
    }
}

/// The result of one schema of a combination.
struct Attempt<'b> {
    found: Findings<'b>,
    score: usize,
}

/// Counts valid alternatives up to `enough`. Also returns the first valid one, or else the first of the highest score.
fn choose<'b>(alternatives: impl Iterator<Item = Attempt<'b>>, enough: usize) -> (usize, Option<Attempt<'b>>) {
    let mut valid = 0;
    let mut best = None::<Attempt<'b>>;
    for one in alternatives {
        let is_valid = one.found.is_empty();
        if valid == 0 && (is_valid || best.as_ref().is_none_or(|best| one.score > best.score)) {
            best = Some(one);
        }
        valid += usize::from(is_valid);
        if valid == enough {
            break;
        }
    }
    (valid, best)
}

/// The steps of a comparison with a value.
fn size(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / 256,
        Value::Array(elements) => elements.iter().map(size).sum(),
        Value::Object(fields) => fields.values().map(size).sum(),
        _ => 0,
    }
}
