//! The members of an object that a patch does not need to read. It is otherwise handled like any other.

use serde_json::Value;

use super::FastPath;
use crate::admission::{Attributes, Operation, Steps};
use crate::cluster::MemberPath;
use crate::kinds;
use crate::request::ApiRequest;

/// The [independent members](kinds::KindHooks::independent_members) that a merge patch or a strategic one leaves alone.
pub(crate) fn unread(request: &ApiRequest<'_>, patch: &Value) -> Vec<MemberPath> {
    let groups = kinds::hooks(request.resource()).independent_members;
    if groups.is_empty() || !request.fast_paths.is_on(FastPath::Members) {
        return Vec::new();
    }
    let attributes = Attributes::new(request, Operation::Update, false);
    if !Steps::of(&attributes).on_outline(&attributes).is_some_and(|checks| checks.is_empty()) {
        return Vec::new();
    }

    let untouched = groups.iter().filter(|group| !group.iter().any(|path| touches(patch, *path)));
    untouched.flat_map(|group| group.iter().copied()).collect()
}

fn touches(patch: &Value, (parent, name): MemberPath) -> bool {
    // A directive concerns the list after its slash, or else all members.
    let concerns = |key: &String| match key.strip_prefix('$') {
        Some(directive) => directive.split_once('/').is_none_or(|(_, list)| list == name),
        None => key == name,
    };
    patch.get(parent).is_some_and(|part| part.as_object().is_none_or(|members| members.keys().any(concerns)))
}
