//! ServiceCIDR: a range of IP addresses for Services.

use kelson_tree::Value;

use crate::defaults::edit::keep_metadata;
use crate::features::Gate;
use crate::strategy::{Beta, Strategy};
use crate::table::{Column, Table};
use crate::validate::read::{child, list};
use crate::validate::{Errors, Path, network};

pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[V1.in_beta("networking.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta = Beta::new(31, 34);

const V1: Strategy = Strategy {
    status_gate: Some(Gate::ServiceCIDRStatusFieldWiping),
    prepare_status: keep_metadata,
    validate_spec,
    ratchets: false,
    validate_update,
    table: Table::new(COLUMNS),
    ..Strategy::new("networking.k8s.io/v1", "ServiceCIDR")
};

/// A ServiceCIDR: one range, or one of each family.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let ranges = list(spec, "cidrs");
    let path = path.field("cidrs");
    match ranges.len() {
        0 => return errors.required(&path, "at least one CIDR required"),
        1 | 2 => {}
        _ => return errors.invalid_internal(&path, spec, "networking/ServiceCIDRSpec", "may only hold up to 2 values"),
    }
    let texts = || ranges.iter().filter_map(Value::as_str);
    texts().enumerate().for_each(|(at, range)| network::canonical_cidr(range, &path.index(at), errors));
    let families: Vec<bool> = texts().filter_map(network::sloppy_cidr).map(|range| range.addr().is_ipv4()).collect();
    if matches!(families[..], [first, second] if first == second) {
        let detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64";
        errors.invalid(&path, ranges.to_vec(), detail);
    }
}

/// A changed ServiceCIDR: a range of the other family may be added.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    const IMMUTABLE: &str = "field is immutable";
    let path = Path::ROOT.field("spec.cidrs");
    let new = list(child(object, "spec"), "cidrs");
    let old = list(child(old, "spec"), "cidrs");
    if new.len() != old.len() && (old.len(), new.len()) != (1, 2) {
        return errors.invalid(&path, object["spec"]["cidrs"].clone(), IMMUTABLE);
    }
    if new.len() > old.len() {
        validate_spec(child(object, "spec"), &Path::ROOT.field("spec"), errors);
    }
    for (at, (new, old)) in new.iter().zip(old).enumerate() {
        if new != old {
            errors.invalid(&path.index(at), new.clone(), IMMUTABLE);
        }
    }
}

const COLUMNS: &[Column] =
    &[Column::NAME, Column::string("CIDRs").with(|row| row.strings("/spec/cidrs", ",").into()), Column::AGE];

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn a_prefix_length_has_no_sign_and_no_leading_zero() {
        for (range, count) in [("10.0.0.0/8", 0), ("10.0.0.0/08", 1), ("10.0.0.0/+8", 1)] {
            let mut errors = Errors::default();
            validate_spec(&json!({"cidrs": [range]}), &Path::ROOT.field("spec"), &mut errors);
            assert_eq!(errors.0.len(), count, "{range}");
        }
    }
}
