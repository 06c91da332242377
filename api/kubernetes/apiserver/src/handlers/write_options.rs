//! The query parameters of a create, an update or a patch.

use http::Method;

use crate::field_manager;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};
use crate::validate::{Errors, Path};

/// The values of `fieldValidation`.
const VALIDATIONS: [&str; 4] = ["", "Ignore", "Strict", "Warn"];

/// Checks `fieldManager`, `force`, `dryRun` and `fieldValidation`.
///
/// # Errors
/// 422 with all problems.
pub(crate) fn check_options(request: &ApiRequest<'_>) -> ApiResult<()> {
    let query = &request.query;
    let method = &request.parts.method;
    let mut errors = Errors::default();
    let manager = query.get("fieldManager");
    let manager_path = Path::ROOT.field("fieldManager");
    if field_manager::is_apply(request) {
        if manager.is_empty() {
            errors.required(&manager_path, "is required for apply patch");
        }
    } else if method == Method::PATCH && query.has("force") {
        errors.forbidden(&Path::ROOT.field("force"), "may not be specified for non-apply patch");
    }
    field_manager::check_manager_name(manager, &manager_path, &mut errors);
    if query.all("dryRun").any(|value| value != "All") {
        errors.not_supported(&Path::ROOT.field("dryRun"), query.all("dryRun").collect::<Vec<_>>(), &["All"]);
    }
    let validation = query.get("fieldValidation");
    if !VALIDATIONS.contains(&validation) {
        errors.not_supported(&Path::ROOT.field("fieldValidation"), validation, &VALIDATIONS);
    }
    let kind = match *method {
        Method::PATCH => "PatchOptions",
        Method::PUT => "UpdateOptions",
        _ => "CreateOptions",
    };
    StatusError::of_options(kind, &errors)
}
