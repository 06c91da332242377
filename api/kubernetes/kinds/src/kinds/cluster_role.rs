//! ClusterRole: a set of permissions, for the cluster or for any namespace. It has the rules of a Role.

use super::role;
use crate::strategy::Strategy;
use crate::validate::format;

pub(crate) const STRATEGY: Strategy = Strategy {
    create_on_update: true,
    name_rule: format::path_segment,
    validate: role::validate,
    ..Strategy::new("rbac.authorization.k8s.io/v1", "ClusterRole")
};
