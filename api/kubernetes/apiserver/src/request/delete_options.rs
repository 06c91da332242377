//! The options of a deletion, from body and query.

use bytes::Bytes;
use http::HeaderMap;
use kelson_kinds::features::{self, Gate};
use kelson_kinds::validate::{Errors, Path};
use kelson_objects::json_view;
use kelson_tree::{Value, json};

use super::negotiation::{self, Encoding};
use super::query::{Query, check_dry_run};
use crate::status::{ApiResult, StatusError};

/// Longest body that is read without a tree, in bytes.
const MAX_PLAIN_BODY: usize = 250;
const UNSAFE: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

/// `DeleteOptions`.
#[json_view]
#[derive(Clone, Debug)]
pub struct DeleteOptions {
    kind: String,
    pub grace_period_seconds: Option<i64>,
    pub preconditions: Option<Preconditions>,
    pub orphan_dependents: Option<bool>,
    pub propagation_policy: Option<String>,
    dry_run: Option<Vec<String>>,
    ignore_store_read_error_with_cluster_breaking_potential: Option<bool>,
}

#[json_view]
#[derive(Clone, Debug)]
pub struct Preconditions {
    pub uid: Option<String>,
    pub resource_version: Option<String>,
}

impl DeleteOptions {
    /// Reads the body, or the query if there is none. Also returns whether it is a dry run.
    ///
    /// # Errors
    /// 400 if the body is malformed or lacks the `dryRun` of the query, 422 for options that contradict each other.
    pub(super) fn read(
        query: &Query,
        headers: &HeaderMap,
        body: &Bytes,
        is_collection: bool,
    ) -> ApiResult<(DeleteOptions, bool)> {
        let text = |name: &str| query.has(name).then(|| query.get(name).to_string());
        let mut options = if body.is_empty() {
            // For a collection, the version is that of its list.
            let preconditions = Preconditions { uid: text("uid"), resource_version: text("resourceVersion") };
            let has_preconditions = !is_collection && (query.has("uid") || query.has("resourceVersion"));
            DeleteOptions {
                grace_period_seconds: query.number("gracePeriodSeconds")?,
                preconditions: has_preconditions.then_some(preconditions),
                orphan_dependents: query.has("orphanDependents").then(|| query.flag("orphanDependents")),
                propagation_policy: text("propagationPolicy"),
                ignore_store_read_error_with_cluster_breaking_potential: query.has(UNSAFE).then(|| query.flag(UNSAFE)),
                ..DeleteOptions::default()
            }
        } else {
            DeleteOptions::parse(headers, body)?
        };
        if query.has("dryRun") && options.dry_run.as_ref().is_none_or(Vec::is_empty) {
            // kube-apiserver ignores all of the query next to a body, and deletes. A dry run here would hide that.
            if !body.is_empty() {
                return Err(StatusError::bad_request(
                    "put dryRun into the DeleteOptions of the body: Kubernetes ignores the query of a deletion that \
                     has a body, and would delete the object",
                ));
            }
            options.dry_run = Some(query.all("dryRun").map(String::from).collect());
        }
        options.check()?;
        if options.is_unsafe() {
            options.check_unsafe(is_collection)?;
        }
        let dry_run = options.is_dry_run()?;
        Ok((options, dry_run))
    }

    /// Whether the deletion is meant for an object that cannot be read.
    pub fn is_unsafe(&self) -> bool {
        self.ignore_store_read_error_with_cluster_breaking_potential == Some(true)
            && features::enabled(Gate::AllowUnsafeMalformedObjectDeletion)
    }

    /// Refuses the options that need the content of the object.
    fn check_unsafe(&self, is_collection: bool) -> ApiResult<()> {
        let mut errors = Errors::default();
        let path = Path::ROOT.field(UNSAFE);
        let set = self.to_value();
        for name in ["propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions"] {
            if set.get(name).is_some() {
                errors.invalid(&path, true, format!("cannot be set together with .{name}"));
            }
        }
        if is_collection && errors.0.is_empty() {
            errors.invalid(&path, true, "is not allowed with DELETECOLLECTION, try again after removing the option");
        }
        StatusError::of_options("DeleteOptions", &errors)
    }

    /// The options as an object, as far as they are set.
    pub fn to_value(&self) -> Value {
        let preconditions = self.preconditions.as_ref().map(|preconditions| {
            let fields = [("uid", &preconditions.uid), ("resourceVersion", &preconditions.resource_version)];
            let set = fields.into_iter().filter_map(|(name, value)| Some((name.to_string(), json!(value.as_ref()?))));
            Value::Object(set.collect())
        });
        let fields = [
            ("gracePeriodSeconds", self.grace_period_seconds.map(Value::from)),
            ("preconditions", preconditions),
            ("orphanDependents", self.orphan_dependents.map(Value::from)),
            ("propagationPolicy", self.propagation_policy.clone().map(Value::from)),
            ("dryRun", self.dry_run.as_ref().map(|values| json!(values))),
        ];
        let set = fields.into_iter().filter_map(|(name, value)| Some((name.to_string(), value?)));
        Value::Object(set.collect())
    }

    /// Whether the body asks for a dry run.
    ///
    /// # Errors
    /// 422 for a value other than `All`.
    pub fn is_dry_run(&self) -> ApiResult<bool> {
        self.dry_run.iter().flatten().try_fold(false, |found, value| Ok(found | check_dry_run(value)?))
    }

    /// Reads `DeleteOptions` from a body (also the part of an `Eviction`).
    ///
    /// # Errors
    /// 400 for anything else.
    pub fn parse(headers: &HeaderMap, body: &Bytes) -> ApiResult<DeleteOptions> {
        // The tree words each refusal, and checks the escapes and the depth of unknown members.
        let is_plain = body.len() <= MAX_PLAIN_BODY && body.is_ascii() && !body.contains(&b'\\');
        if is_plain
            && matches!(negotiation::encoding(headers), Ok(Encoding::Json))
            && let Ok(options) = serde_json::from_slice::<DeleteOptions>(body)
        {
            return options.checked();
        }
        DeleteOptions::from_value(negotiation::decode(headers, body)?)
    }

    /// [`DeleteOptions::parse`] of a parsed value.
    ///
    /// # Errors
    /// 400 for a value of another shape, 422 for options that contradict each other.
    pub fn from_value(value: Value) -> ApiResult<DeleteOptions> {
        let options: DeleteOptions = kelson_tree::from_value(value).map_err(|error| {
            let why = format!("DeleteOptions in version \"v1\" cannot be handled as a DeleteOptions: {error}");
            StatusError::bad_request(why)
        })?;
        options.checked()
    }

    fn checked(self) -> ApiResult<DeleteOptions> {
        if !self.kind.is_empty() && self.kind != "DeleteOptions" {
            return Err(StatusError::bad_request(format!("{} cannot be handled as a DeleteOptions", self.kind)));
        }
        self.check()?;
        Ok(self)
    }

    fn check(&self) -> ApiResult<()> {
        const POLICIES: [&str; 4] = ["Foreground", "Background", "Orphan", "nil"];
        let mut errors = Errors::default();
        let path = Path::ROOT.field("propagationPolicy");
        if let Some(policy) = self.propagation_policy.as_deref() {
            if self.orphan_dependents.is_some() {
                errors.invalid(&path, policy, "orphanDependents and deletionPropagation cannot be both set");
            }
            if !POLICIES[..3].contains(&policy) {
                errors.not_supported(&path, policy, &POLICIES);
            }
        }
        if let Some(values) = self.dry_run.as_ref().filter(|values| values.iter().any(|value| value != "All")) {
            errors.not_supported(&Path::ROOT.field("dryRun"), values.clone(), &["All"]);
        }
        StatusError::of_options("DeleteOptions", &errors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_without_a_tree_as_with_one() {
        for body in [
            r#"{"apiVersion":"v1","kind":"DeleteOptions","gracePeriodSeconds":0,"preconditions":{"uid":"u"}}"#,
            r#"{"propagationPolicy":"Orphan","propagationPolicy":"Foreground","dryRun":null}"#,
            r#"{"propagationPolicy":"Orphan","orphanDependents":true}"#,
            r#"{"gracePeriodSeconds":1.5}"#,
            r#"{"kind":"Pod"}"#,
            r#"{"other":"\ud800"}"#,
            "{} x",
            "null",
        ] {
            let headers = HeaderMap::new();
            let body = Bytes::from(body);
            let of_tree = negotiation::decode(&headers, &body).and_then(DeleteOptions::from_value);
            assert_eq!(format!("{:?}", DeleteOptions::parse(&headers, &body)), format!("{of_tree:?}"));
        }
    }
}
