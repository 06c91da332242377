//! Job: by default, its deletion leaves its pods behind.

use super::hooks::KindHooks;

pub(super) const HOOKS: KindHooks = KindHooks {
    orphan_warning: Some(
        "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them \
         or set propagationPolicy=Orphan to suppress this warning",
    ),
    ..KindHooks::NONE
};
