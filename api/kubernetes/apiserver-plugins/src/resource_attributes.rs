//! The resource of a request, as authorizers and FlowSchemas see it.

/// The resource that a request names.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceAttributes<'a> {
    pub group: &'a str,
    pub version: &'a str,
    /// The plural name.
    pub resource: &'a str,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// Empty for cluster-scoped resources and for all namespaces. Namespaces are in themselves.
    pub namespace: &'a str,
    /// Empty for a collection, unless its field selector names one object.
    pub name: &'a str,
    /// The field selector of `list`, `watch` and `deletecollection`; empty if it is malformed.
    pub field_selector: &'a [FieldRequirement],
    /// Their label selector as it was sent. Only webhooks look at it.
    pub label_selector: &'a str,
}

/// One term of a field selector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldRequirement {
    pub field: String,
    /// Without escapes.
    pub value: String,
    /// False for `!=`.
    pub is_equal: bool,
}
