//! From the claims of a verified token to a user.

use std::collections::BTreeSet;

use kelson_objects::Object;
use kelson_schema::cel::types::Type;
use kelson_schema::validate::format::dns_subdomain;
use kelson_schema::validate::{Errors, Path};
use serde_json::{Map, Value, json};

use super::config::{ClaimSource, ExtraMapping, JwtSpec};
use super::jwt::IdClaims;
use super::user::UserInfo;
use crate::expression::{ConfigExpression, Variable, record};

const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";
const BOTH: &str = "claim and expression can't both be set";
const NEITHER: &str = "claim or expression is required";
const ONLY_WITH_CLAIM: &str = "may not be specified when expression is set";

#[derive(Default)]
enum Source {
    #[default]
    None,
    Claim {
        name: String,
        prefix: String,
    },
    Expression(Box<ConfigExpression>),
}

struct Rule {
    condition: ConfigExpression,
    message: String,
}

/// The rules and mappings of one issuer.
#[derive(Default)]
pub(super) struct ClaimMapper {
    username: Source,
    groups: Source,
    uid: Source,
    extra: Vec<(String, ConfigExpression)>,
    /// Names and values.
    required_claims: Vec<(String, String)>,
    claim_rules: Vec<Rule>,
    user_rules: Vec<Rule>,
}

fn claims_variable() -> Variable {
    Variable { name: "claims", ty: Type::Dyn.by_name() }
}

impl ClaimMapper {
    /// Compiles the expressions. The result may be used only if no error was added.
    pub fn new(spec: &JwtSpec, path: &Path<'_>, errors: &mut Errors) -> ClaimMapper {
        let mut mapper = ClaimMapper::default();
        mapper.add_claim_rules(spec, &path.field("claimValidationRules"), errors);
        let mappings = &spec.claim_mappings;
        let within = path.field("claimMappings");
        if mappings.username.claim.is_empty() && mappings.username.expression.is_empty() {
            errors.required(&within.field("username"), NEITHER);
        }
        mapper.username = Source::new(&mappings.username, true, &within.field("username"), errors);
        mapper.groups = Source::new(&mappings.groups, true, &within.field("groups"), errors);
        mapper.uid = Source::new(&mappings.uid, false, &within.field("uid"), errors);
        mapper.add_extra(&mappings.extra, &within.field("extra"), errors);
        let others = mappings.extra.iter().map(|extra| &extra.value_expression);
        let mut all = others.chain(spec.claim_validation_rules.iter().map(|rule| &rule.expression));
        let username = &mappings.username.expression;
        let is_verifying = |one: &String| selects(one, "email_verified");
        if selects(username, "email") && !is_verifying(username) && !all.any(is_verifying) {
            let why = "claims.email_verified must be used in claimMappings.username.expression or \
                       claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when claims.email \
                       is used in claimMappings.username.expression";
            errors.invalid(&within.field("username.expression"), username.as_str(), why);
        }
        mapper.add_user_rules(spec, &path.field("userValidationRules"), errors);
        mapper
    }

    fn add_claim_rules(&mut self, spec: &JwtSpec, path: &Path<'_>, errors: &mut Errors) {
        let mut seen = BTreeSet::new();
        for (at, rule) in spec.claim_validation_rules.iter().enumerate() {
            let path = path.index(at);
            let is_new = seen.insert((&rule.claim, &rule.expression));
            match (rule.claim.as_str(), rule.expression.as_str()) {
                ("", "") => errors.required(&path, NEITHER),
                (claim, "") if !is_new => errors.duplicate(&path.field("claim"), claim),
                ("", expression) if !is_new => errors.duplicate(&path.field("expression"), expression),
                (_, "") if !rule.message.is_empty() => {
                    let why = "may not be specified when claim is set";
                    errors.invalid(&path.field("message"), rule.message.as_str(), why);
                }
                ("", _) if !rule.required_value.is_empty() => {
                    errors.invalid(&path.field("requiredValue"), rule.required_value.as_str(), ONLY_WITH_CLAIM);
                }
                (claim, "") => self.required_claims.push((claim.into(), rule.required_value.clone())),
                ("", expression) => {
                    let condition = claims_variable().compile_condition(expression, &path.field("expression"), errors);
                    self.claim_rules
                        .extend(condition.map(|condition| Rule { condition, message: rule.message.clone() }));
                }
                (claim, _) => errors.invalid(&path, claim, BOTH),
            }
        }
    }

    fn add_extra(&mut self, mappings: &[ExtraMapping], path: &Path<'_>, errors: &mut Errors) {
        for (at, ExtraMapping { key, value_expression }) in mappings.iter().enumerate() {
            let path = path.index(at);
            let key_path = path.field("key");
            let value_path = path.field("valueExpression");
            if let Some(why) = invalid_extra_key(key) {
                errors.invalid(&key_path, key.as_str(), why);
            }
            if mappings[..at].iter().any(|earlier| earlier.key == *key) {
                errors.duplicate(&key_path, key.as_str());
            } else if value_expression.is_empty() {
                errors.required(&value_path, "");
            } else if let Some(expression) = claims_variable().compile(value_expression, &value_path, errors) {
                self.extra.push((key.clone(), expression));
            }
        }
    }

    fn add_user_rules(&mut self, spec: &JwtSpec, path: &Path<'_>, errors: &mut Errors) {
        let lists = [("groups", Type::String.list()), ("extra", Type::String.list().by_name())];
        let user = Variable { name: "user", ty: record("UserInfo", &["username", "uid"], &lists) };
        let mut seen = BTreeSet::new();
        for (at, rule) in spec.user_validation_rules.iter().enumerate() {
            let path = path.index(at);
            let path = path.field("expression");
            if rule.expression.is_empty() {
                errors.required(&path, "");
            } else if !seen.insert(&rule.expression) {
                errors.duplicate(&path, rule.expression.as_str());
            } else if let Some(condition) = user.compile_condition(&rule.expression, &path, errors) {
                self.user_rules.push(Rule { condition, message: rule.message.clone() });
            }
        }
    }

    /// The claim with the groups, which another server may have.
    pub fn groups_claim(&self) -> Option<&str> {
        if let Source::Claim { name, .. } = &self.groups { Some(name) } else { None }
    }

    /// The user of a token, or why it is refused.
    pub fn user(&self, mut claims: Value) -> Result<UserInfo, String> {
        let has_escapes = self.expressions().any(|expression| expression.source().contains("__"));
        claims.as_object_mut().into_iter().flat_map(Map::values_mut).for_each(|claim| prepare(claim, has_escapes));
        let mut user = UserInfo { username: self.username(&claims)?, ..UserInfo::default() };
        user.groups = match &self.groups {
            Source::None => Vec::new(),
            Source::Claim { name, prefix } => {
                let groups =
                    strings(claims[name].clone()).map_err(|why| format!("parse groups claim {name:?}: {why}"))?;
                groups.into_iter().map(|group| format!("{prefix}{group}")).collect()
            }
            Source::Expression(expression) => values(expression, &claims, "group")?,
        };
        user.uid = self.uid.text(&claims, "uid")?;
        let id = IdClaims::of(&claims).jti();
        if !id.is_empty() {
            user.extra.insert(CREDENTIAL_ID.into(), vec![format!("JTI={id}")]);
        }
        for (key, expression) in &self.extra {
            let values = values(expression, &claims, "extra")?;
            user.extra.extend((!values.is_empty()).then(|| (key.clone(), values)));
        }
        for (name, wanted) in &self.required_claims {
            let found = claims.get(name).ok_or_else(|| format!("required claim {name} not present in ID token"))?;
            if found != wanted {
                let found = found.as_str().map_or_else(|| found.to_string(), String::from);
                return Err(format!("required claim {name} value does not match. Got = {found}, want = {wanted}"));
            }
        }
        check(&self.claim_rules, &claims)
            .map_err(|why| format!("error evaluating claim validation expression: {why}"))?;
        check(&self.user_rules, &json!(user))
            .map_err(|why| format!("error evaluating user info validation rule: {why}"))?;
        Ok(user)
    }

    fn username(&self, claims: &Value) -> Result<String, String> {
        let username = self.username.text(claims, "username")?;
        match &self.username {
            Source::Claim { name, .. }
                if name == "email" && claims.get("email_verified").is_some_and(|is| is != true) =>
            {
                Err("email not verified".into())
            }
            Source::Expression(_) if username.is_empty() => {
                Err("empty username via CEL expression is not allowed".into())
            }
            _ => Ok(username),
        }
    }

    /// All that read the claims.
    fn expressions(&self) -> impl Iterator<Item = &ConfigExpression> {
        let mapped = [&self.username, &self.groups, &self.uid].into_iter().filter_map(|source| match source {
            Source::Expression(expression) => Some(&**expression),
            _ => None,
        });
        let extra = self.extra.iter().map(|(_, expression)| expression);
        mapped.chain(extra).chain(self.claim_rules.iter().map(|rule| &rule.condition))
    }
}

impl Source {
    fn new(spec: &ClaimSource, has_prefix: bool, path: &Path<'_>, errors: &mut Errors) -> Source {
        let prefix = path.field("prefix");
        match (spec.claim.as_str(), spec.expression.as_str(), &spec.prefix) {
            (_, _, Some(_)) if !has_prefix => errors.forbidden(&prefix, "unknown field"),
            ("", "", _) => {}
            ("", _, Some(given)) => errors.invalid(&prefix, given.as_str(), ONLY_WITH_CLAIM),
            ("", expression, None) => {
                let compiled = claims_variable().compile(expression, &path.field("expression"), errors);
                return compiled.map(Box::new).map_or(Source::None, Source::Expression);
            }
            (_, "", None) if has_prefix => {
                let why = "prefix is required when claim is set. It can be set to an empty string to disable prefixing";
                errors.required(&prefix, why);
            }
            (name, "", given) => return Source::Claim { name: name.into(), prefix: given.clone().unwrap_or_default() },
            _ => errors.invalid(path, "", BOTH),
        }
        Source::None
    }

    fn text(&self, claims: &Value, what: &str) -> Result<String, String> {
        match self {
            Source::None => Ok(String::new()),
            Source::Claim { name, prefix } => match claims.get(name) {
                Some(Value::String(text)) => Ok(format!("{prefix}{text}")),
                Some(_) => Err(format!("parse {what} claims {name:?}: it is not a string")),
                None => Err(format!("parse {what} claims {name:?}: claim not present")),
            },
            Source::Expression(expression) => match expression.evaluate(claims) {
                Ok(Value::String(text)) => Ok(text),
                other => {
                    let why = other.err().unwrap_or_else(|| format!("{what} claim expression must return a string"));
                    Err(format!("error evaluating {what} claim expression: {why}"))
                }
            },
        }
    }
}

/// Makes a claim what Kubernetes' expressions see: numbers are doubles, and nested fields have escaped names, too.
fn prepare(claim: &mut Value, has_escapes: bool) {
    match claim {
        Value::Number(number) => *claim = number.as_f64().into(),
        Value::Array(items) => items.iter_mut().for_each(|item| prepare(item, has_escapes)),
        Value::Object(fields) => {
            fields.values_mut().for_each(|field| prepare(field, has_escapes));
            // Only values without further maps are repeated, so that nesting cannot multiply them.
            let names: Vec<String> = fields.keys().filter(|_| has_escapes).cloned().collect();
            for name in names {
                if let Some(escaped) = kelson_cel::types::escape(&name).filter(|escaped| *escaped != name) {
                    let is_flat = !fields[&name].to_string().contains('{');
                    let value = if is_flat { fields.get(&name).cloned() } else { fields.remove(&name) };
                    fields.insert(escaped, value.unwrap_or_default());
                }
            }
        }
        _ => {}
    }
}

/// Reads null, a string or a list of strings.
pub(super) fn strings(value: Value) -> Result<Vec<String>, String> {
    match value {
        Value::Null => Ok(Vec::new()),
        Value::String(one) => Ok(vec![one]),
        list => serde_json::from_value(list).map_err(|_| "it must be a string or a list of strings".into()),
    }
}

/// The strings of an expression that are not empty.
fn values(expression: &ConfigExpression, claims: &Value, what: &str) -> Result<Vec<String>, String> {
    let found = expression.evaluate(claims).and_then(strings);
    let found = found.map_err(|why| format!("error evaluating {what} claim expression: {why}"))?;
    Ok(found.into_iter().filter(|value| !value.is_empty()).collect())
}

fn check(rules: &[Rule], variable: &Value) -> Result<(), String> {
    rules.iter().try_for_each(|Rule { condition, message }| match condition.holds(variable)? {
        true => Ok(()),
        false => Err(format!("validation expression '{}' failed: {message}", condition.source())),
    })
}

/// Whether an expression has `claims.NAME` or `claims.?NAME`.
fn selects(source: &str, name: &str) -> bool {
    let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    source.match_indices("claims").any(|(at, word)| {
        let field = source[at + word.len()..].trim_start().strip_prefix('.');
        let rest = field.and_then(|field| field.trim_start_matches(['?', ' ', '\n']).strip_prefix(name));
        !source[..at].ends_with(is_word) && rest.is_some_and(|rest| !rest.starts_with(is_word))
    })
}

fn invalid_extra_key(key: &str) -> Option<&'static str> {
    let (domain, path) = key.split_once('/').unwrap_or_default();
    let is_path = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte));
    if key.chars().any(char::is_uppercase) {
        Some("must be lowercase")
    } else if path.is_empty() || !is_path || !dns_subdomain(domain).is_empty() {
        Some("must be a domain-prefixed path (such as \"acme.io/foo\")")
    } else {
        let is_reserved = [".k8s.io", ".kubernetes.io"].iter().any(|own| format!(".{domain}").ends_with(own));
        is_reserved.then_some("k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use")
    }
}
