//! What the kinds of storage share: names of drivers, and parameters of classes.

use kelson_tree::Value;

use super::check::problems;
use super::error::Errors;
use super::format;
use super::path::Path;
use super::read::map;

/// Longest name of a driver.
const MAX_DRIVER_NAME: usize = 63;

/// Most parameters of a class, and the bytes of all names and values.
const MAX_PARAMETERS: usize = 512;

const MAX_PARAMETER_BYTES: usize = 256 << 10;

/// The name of a CSI driver or of a driver of devices.
pub(crate) fn driver_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.is_empty() {
        return errors.required(path, "");
    }
    if name.len() > MAX_DRIVER_NAME {
        errors.too_long(path, MAX_DRIVER_NAME);
    }
    problems(format::dns_subdomain(&name.to_lowercase()), name, path, errors);
}

/// The parameters of a class.
pub(crate) fn parameters(object: &Value, may_be_empty: bool, errors: &mut Errors) {
    let path = Path::ROOT.field("parameters");
    let parameters = map(object, "parameters");
    let count = parameters.map_or(0, kelson_tree::Map::len);
    if count > MAX_PARAMETERS {
        return errors.too_long(&path, MAX_PARAMETERS);
    }
    let mut bytes = 0;
    for (name, value) in parameters.into_iter().flatten() {
        if name.is_empty() {
            errors.invalid(&path, "", "field can not be empty.");
        }
        bytes += name.len() + value.as_str().map_or(0, str::len);
    }
    if bytes > MAX_PARAMETER_BYTES {
        errors.too_long(&path, MAX_PARAMETER_BYTES);
    }
    if count == 0 && !may_be_empty {
        errors.required(&path, "must contain at least one key/value pair");
    }
}
