//! Declarations of parameters: their types, also those of `definitions`, and their constraints.

use serde_json::{Map, Value, json};

use super::evaluator::Template;
use super::fault::{Fault, Outcome, field, invalid, property};

/// Most parameters of a template, as in Azure.
const MAX_PARAMETERS: usize = 256;
/// Deepest nesting of types, references included.
const MAX_DEPTH: usize = 64;

fn kind_of(declaration: &Value) -> String {
    field(declaration, "type").as_str().unwrap_or_default().to_lowercase()
}

/// The name of a declared type in the documents of a deployment. A type of `definitions` may contain secure values.
pub(super) fn type_name(declaration: &Value) -> &'static str {
    let names = ["String", "SecureString", "Int", "Bool", "Array", "Object", "SecureObject"];
    let has_secure_part = || {
        let text = declaration.to_string().to_lowercase();
        ["\"securestring\"", "\"secureobject\"", "\"$ref\""].iter().any(|mark| text.contains(mark))
    };
    match names.into_iter().find(|name| name.eq_ignore_ascii_case(&kind_of(declaration))) {
        Some("Array" | "Object") if has_secure_part() => "SecureObject",
        found => found.unwrap_or("SecureObject"),
    }
}

impl Template {
    fn declarations(&self) -> Map<String, Value> {
        field(&self.source, "parameters").as_object().cloned().unwrap_or_default()
    }

    pub(super) fn check_parameters(&mut self) -> Outcome<()> {
        let declared = self.declarations();
        if declared.len() > MAX_PARAMETERS {
            return invalid(format!("a template has at most {MAX_PARAMETERS} parameters"));
        }
        let is_declared = |name: &str| declared.keys().any(|known| known.to_lowercase() == name);
        if let Some(name) = self.arguments.keys().find(|name| !is_declared(name)) {
            return invalid(format!("the parameter '{name}' is given, and the template does not declare it"));
        }
        declared.keys().try_for_each(|name| match self.parameter(name) {
            Ok(_) | Err(Fault::Unknown) => Ok(()),
            Err(fault) => Err(fault),
        })
    }

    /// The parameters as a deployment shows them: with their types, and without secure values.
    pub fn shown_parameters(&mut self) -> Value {
        let shown = self.declarations().into_iter().map(|(name, declaration)| {
            let shown = match type_name(&declaration) {
                kind if kind.starts_with("Secure") => json!({"type": kind}),
                kind => json!({"type": kind, "value": self.parameter(&name).unwrap_or_default()}),
            };
            (name, shown)
        });
        shown.collect()
    }

    /// Checks a value against the declaration of its type.
    pub(super) fn check_type(&self, declaration: &Value, value: &Value, depth: usize) -> Outcome<()> {
        // Each look-up of a key that is absent reads all keys.
        self.budget.spend(declaration.as_object().map_or(0, Map::len) * 16)?;
        if depth > MAX_DEPTH {
            return invalid(format!("a type is nested more than {MAX_DEPTH} times"));
        }
        if value.is_null() && *field(declaration, "nullable") == true {
            return Ok(());
        }
        if let Some(path) = field(declaration, "$ref").as_str() {
            let Some(target) = self.source.pointer(path.trim_start_matches('#')) else {
                return invalid(format!("the type '{path}' is not defined"));
            };
            self.check_type(target, value, depth + 1)?;
        }
        let fits = match kind_of(declaration).as_str() {
            _ if value.is_null() && property(declaration, "$ref").is_none() => {
                // A default of null is how templates of the first language version make a parameter optional.
                let is_optional = property(declaration, "defaultValue").is_some();
                return if is_optional { Ok(()) } else { invalid("no value is given") };
            }
            "" => true,
            "string" | "securestring" => value.is_string(),
            "int" => value.is_i64(),
            "bool" => value.is_boolean(),
            "array" => value.is_array(),
            "object" | "secureobject" => value.is_object(),
            other => return invalid(format!("the type '{other}' is not valid")),
        };
        if !fits {
            return invalid(format!("the value must have the type {}", kind_of(declaration)));
        }
        self.check_constraints(declaration, value)?;
        self.check_parts(declaration, value, depth + 1)
    }

    fn check_constraints(&self, declaration: &Value, value: &Value) -> Outcome<()> {
        if let Some(allowed) = field(declaration, "allowedValues").as_array() {
            let items = value.as_array().map(Vec::as_slice);
            self.budget.spend(allowed.len().saturating_mul(items.map_or(1, <[Value]>::len)))?;
            if !allowed.contains(value) && !items.is_some_and(|items| items.iter().all(|item| allowed.contains(item))) {
                return invalid(format!("the value is none of the allowed values {}", json!(allowed)));
            }
        }
        let length = value.as_str().map(|text| text.chars().count()).or(value.as_array().map(Vec::len));
        let length = length.and_then(|length| i64::try_from(length).ok());
        for (measure, number) in [("Value", value.as_i64()), ("Length", length)] {
            let bound = |side: &str| field(declaration, &format!("{side}{measure}")).as_i64().zip(number);
            if let Some((least, _)) = bound("min").filter(|(least, number)| number < least) {
                return invalid(format!("the value is below min{measure} {least}"));
            }
            if let Some((most, _)) = bound("max").filter(|(most, number)| number > most) {
                return invalid(format!("the value is above max{measure} {most}"));
            }
        }
        Ok(())
    }

    /// The items of a list and the properties of an object.
    fn check_parts(&self, declaration: &Value, value: &Value, depth: usize) -> Outcome<()> {
        let check = |declaration: &Value, part: &Value, name: &dyn std::fmt::Display| {
            let result = match declaration {
                Value::Bool(false) => invalid("it is not allowed"),
                Value::Object(_) => self.check_type(declaration, part, depth),
                _ => Ok(()),
            };
            result.map_err(|fault| fault.at(name))
        };
        for (at, item) in value.as_array().into_iter().flatten().enumerate() {
            check(field(declaration, "prefixItems").get(at).unwrap_or(field(declaration, "items")), item, &at)?;
        }
        let Some(fields) = value.as_object() else { return Ok(()) };
        let declared = field(declaration, "properties");
        self.budget.spend(fields.len().saturating_mul(declared.as_object().map_or(0, Map::len)))?;
        for (name, part) in declared.as_object().into_iter().flatten() {
            check(part, field(value, name), name)?;
        }
        for (name, part) in fields.iter().filter(|(name, _)| property(declared, name).is_none()) {
            check(field(declaration, "additionalProperties"), part, name)?;
        }
        let discriminator = field(declaration, "discriminator");
        let Some(name) = field(discriminator, "propertyName").as_str() else { return Ok(()) };
        let variant = field(value, name).as_str().and_then(|tag| property(field(discriminator, "mapping"), tag));
        check(variant.unwrap_or(&Value::Bool(false)), value, &name)
    }
}
