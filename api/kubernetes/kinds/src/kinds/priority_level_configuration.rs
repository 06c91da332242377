//! PriorityLevelConfiguration: bounds the concurrency of the requests of a priority level.

use kelson_tree::{Map, Value, json};

use crate::defaults::edit::{keep_all_metadata, set_default, set_if_zero};
use crate::strategy::{Generation, Revalidation, Strategy};
use crate::table::{Column, Row, Table};
use crate::validate::check::{absent, at_least, between, optional, required, within};
use crate::validate::read::{child, int, text};
use crate::validate::{Errors, Path, conditions};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    defaults: &[
        ("ExemptPriorityLevelConfiguration", |level| default_shares(level, 0)),
        ("LimitedPriorityLevelConfiguration", |level| default_shares(level, 30)),
        ("QueuingConfiguration", default_queuing),
    ],
    prepare_status: keep_all_metadata,
    validate,
    revalidation: Revalidation::ContentOrAnnotations,
    validate_status: conditions::distinct_types,
    table: Table::new(COLUMNS),
    ..Strategy::new("flowcontrol.apiserver.k8s.io/v1", "PriorityLevelConfiguration")
};

/// An annotation that only carries a value between versions of the API.
const ZERO_SHARES: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";

/// Most queues of a level.
const MAX_QUEUES: i64 = 10_000_000;

/// Bits of the hash that deals hands of queues.
const HASH_BITS: u32 = 60;

fn default_shares(level: &mut Map, shares: i64) {
    set_default(level, "nominalConcurrencyShares", shares);
    set_default(level, "lendablePercent", 0);
}

fn default_queuing(queuing: &mut Map) {
    for (name, value) in [("handSize", 8), ("queues", 64), ("queueLengthLimit", 50)] {
        set_if_zero(queuing, name, value);
    }
}

/// The rules of a PriorityLevelConfiguration.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let path = Path::ROOT.field("spec");
    let name = text(child(object, "metadata"), "name");
    let kind = text(spec, "type");
    if (name == "exempt") != (kind == "Exempt") {
        errors.invalid(&path.field("type"), kind, "must be 'Exempt' if and only if `name` is 'exempt'");
    }
    match kind {
        "Exempt" => {
            absent(spec, &["limited"], "must be nil if the type is not Limited", &path, errors);
            optional(spec, "exempt", shares, &path, errors);
        }
        "Limited" => {
            absent(spec, &["exempt"], "must be nil if the type is Limited", &path, errors);
            required(spec, "limited", "must not be empty when type is Limited", &path, errors);
            optional(spec, "limited", limited, &path, errors);
        }
        "" => errors.required(&path.field("type"), ""),
        other => errors.not_supported(&path.field("type"), other, &["Exempt", "Limited"]),
    }
    without_type(spec, &["Exempt", "Limited"], &["exempt", "limited"], &path, errors);
    mandatory(name, spec, &path, errors);
    if object["metadata"]["annotations"].get(ZERO_SHARES).is_some() {
        errors.forbidden(&Path::ROOT.field("metadata.annotations"), format!("annotation '{ZERO_SHARES}' is forbidden"));
    }
}

/// The levels of the mandatory FlowSchemas.
fn mandatory(name: &str, spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let catch_all = || {
        let limited = json!({"nominalConcurrencyShares": 5, "limitResponse": {"type": "Reject"}, "lendablePercent": 0});
        json!({"type": "Limited", "limited": limited})
    };
    let exception = match name {
        "exempt" if spec["type"] != "Exempt" || spec.get("limited").is_some() => " except the 'spec.exempt' field",
        "catch-all" if *spec != catch_all() => "",
        _ => return,
    };
    let detail = format!("spec of '{name}'{exception} must equal the fixed value");
    errors.invalid_internal(path, spec, "flowcontrol/PriorityLevelConfigurationSpec", &detail);
}

fn shares(level: &Value, path: &Path<'_>, errors: &mut Errors) {
    at_least(level, "nominalConcurrencyShares", 0, "must be a non-negative integer", path, errors);
    between(level, "lendablePercent", 0..=100, path, errors);
}

fn limited(limited: &Value, path: &Path<'_>, errors: &mut Errors) {
    shares(limited, path, errors);
    at_least(limited, "borrowingLimitPercent", 0, "if specified, must be a non-negative integer", path, errors);
    let response = child(limited, "limitResponse");
    let path = path.field("limitResponse");
    without_type(response, &["Queue", "Reject"], &["queuing"], &path, errors);
    match (text(response, "type"), response.get("queuing")) {
        ("Reject", None) => {}
        ("Reject", Some(_)) => {
            errors.forbidden(&path.field("queuing"), "must be nil if limited.limitResponse.type is not Limited");
        }
        ("Queue", None) => {
            errors.required(&path.field("queuing"), "must not be empty if limited.limitResponse.type is Limited");
        }
        ("Queue", Some(queuing)) => self::queuing(queuing, &path.field("queuing"), errors),
        ("", _) => errors.required(&path.field("type"), ""),
        (other, _) => errors.not_supported(&path.field("type"), other, &["Queue", "Reject"]),
    }
}

fn queuing(queuing: &Value, path: &Path<'_>, errors: &mut Errors) {
    let number = |name: &str| int(queuing, name).unwrap_or_default();
    let queues = number("queues");
    let hand = number("handSize");
    within(queuing, "queueLengthLimit", 1..=i64::MAX, "must be positive", path, errors);
    if queues <= 0 {
        errors.invalid(&path.field("queues"), queues, "must be positive");
    } else if queues > MAX_QUEUES {
        errors.invalid(&path.field("queues"), queues, format!("must not be greater than {MAX_QUEUES}"));
    }
    let at = path.field("handSize");
    if hand <= 0 {
        errors.invalid(&at, hand, "must be positive");
    } else if hand > queues {
        errors.invalid(&at, hand, format!("should not be greater than queues ({queues})"));
    } else if entropy_bits(queues, hand) > HASH_BITS {
        let detail = format!(
            "required entropy bits of deckSize {queues} and handSize {hand} should not be greater than {HASH_BITS}"
        );
        errors.invalid(&at, hand, detail);
    }
}

/// Bits of the hash that deals a hand of so many queues.
fn entropy_bits(queues: i64, hand: i64) -> u32 {
    ((queues as f64).log2() * hand as f64).ceil() as u32
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Type").with(|row| row.text("/spec/type")),
    Column::string("NominalConcurrencyShares").with(|row| limit_cell(row, "nominalConcurrencyShares")),
    Column::string("Queues").with(|row| limit_cell(row, "limitResponse/queuing/queues")),
    Column::string("HandSize").with(|row| limit_cell(row, "limitResponse/queuing/handSize")),
    Column::string("QueueLengthLimit").with(|row| limit_cell(row, "limitResponse/queuing/queueLengthLimit")),
    Column::AGE,
];

/// From 1.37, a structure of an unknown type may not have the members of the known ones.
fn without_type(parent: &Value, types: &[&str], members: &[&str], path: &Path<'_>, errors: &mut Errors) {
    if !types.contains(&text(parent, "type")) && since(37) {
        absent(parent, members, "", path, errors);
    }
}

fn limit_cell(row: &Row<'_>, field: &str) -> Value {
    row.object.pointer(&format!("/spec/limited/{field}")).cloned().unwrap_or("<none>".into())
}
