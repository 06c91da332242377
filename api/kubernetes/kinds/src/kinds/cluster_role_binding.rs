//! ClusterRoleBinding: grants a ClusterRole in the whole cluster. It has the rules and columns of a RoleBinding.

use super::role_binding;
use crate::strategy::Strategy;
use crate::validate::format;

pub(crate) const STRATEGY: Strategy = Strategy {
    create_on_update: true,
    name_rule: format::path_segment,
    validate: role_binding::validate,
    validate_update: role_binding::validate_update,
    table: role_binding::STRATEGY.table,
    ..Strategy::new("rbac.authorization.k8s.io/v1", "ClusterRoleBinding")
};
