//! The actions that requests ask for, and the patterns that match them.

/// An operation such as `Microsoft.ContainerService/managedClusters/read`, in lower case.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// On a resource, through Resource Manager.
    Management(&'a str),
    /// On the objects in a cluster. The `*` of an owner does not include these.
    Data(&'a str),
    /// A data action with two names: its own, and a general one with `customresources`. `kind` is the plural.
    CustomResource { name: &'a str, general: &'a str, group: &'a str, kind: &'a str },
}

impl<'a> Action<'a> {
    pub(super) fn names(self) -> impl Iterator<Item = &'a str> {
        let (name, general) = match self {
            Action::Management(name) | Action::Data(name) => (name, None),
            Action::CustomResource { name, general, .. } => (name, Some(general)),
        };
        std::iter::once(name).chain(general)
    }
}

/// `*` stands for any text, slashes included.
pub(crate) fn matches(pattern: &str, action: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else { return pattern == action };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let rest = action.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    rest.and_then(|rest| middle.split('*').try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))).is_some()
}
