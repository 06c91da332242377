//! The groups and versions that clients discover: those of the catalog, joined with aggregated APIs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{AggregatedApi, priorities};
use crate::custom::priority;
use crate::registry::{Catalog, GroupVersion};

/// A version of a group, by what serves it.
pub(crate) enum ServedVersion<'a> {
    Own(&'a GroupVersion),
    Aggregated(&'a AggregatedApi),
}

impl<'a> ServedVersion<'a> {
    pub fn name(&self) -> &'a str {
        match self {
            ServedVersion::Own(entry) => &entry.version,
            ServedVersion::Aggregated(api) => &api.version,
        }
    }

    /// Priorities of its group and of itself.
    fn priorities(&self) -> (i64, i64) {
        match self {
            ServedVersion::Own(entry) => {
                let builtin = priorities::builtin(&entry.group, &entry.version).filter(|_| entry.is_builtin());
                (priorities::group_priority(&entry.group), builtin.unwrap_or(priorities::CUSTOM).1)
            }
            ServedVersion::Aggregated(api) => api.priorities,
        }
    }
}

/// A group with its versions, the preferred one first.
pub(crate) struct ServedGroup<'a> {
    pub name: &'a str,
    pub versions: Vec<ServedVersion<'a>>,
}

/// The groups other than the core group, by their priority and then by name. Clients take the first group that has a
/// resource's name. A built-in version comes before an aggregated API of its name, and that before custom resources.
pub(crate) fn groups<'a>(catalog: &'a Catalog, apis: &'a [Arc<AggregatedApi>]) -> Vec<ServedGroup<'a>> {
    let mut by_name: BTreeMap<&str, Vec<ServedVersion<'_>>> = BTreeMap::new();
    for entry in catalog.versions() {
        by_name.entry(&entry.group).or_default().push(ServedVersion::Own(entry));
    }
    for api in apis {
        let versions = by_name.entry(&api.group).or_default();
        match versions.iter_mut().find(|known| known.name() == api.version) {
            Some(ServedVersion::Own(entry)) if entry.is_builtin() || !api.is_remote() => continue,
            Some(known) => *known = ServedVersion::Aggregated(api),
            None => versions.push(ServedVersion::Aggregated(api)),
        }
        versions.sort_by_key(|version| Reverse((version.priorities().1, priority(version.name()))));
    }
    by_name.remove("");
    let mut groups: Vec<_> = by_name.into_iter().map(|(name, versions)| ServedGroup { name, versions }).collect();
    groups.sort_by_cached_key(|group| Reverse(group.versions.iter().map(|version| version.priorities().0).max()));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::aggregator::resource_metrics;

    #[test]
    fn a_group_is_listed_once_with_the_versions_of_all_servers() {
        let api = |group: &str, version: &str, priority: i64| {
            let group = group.into();
            let version = version.into();
            Arc::new(AggregatedApi { group, version, priorities: (1, priority), ..resource_metrics::api() })
        };
        let apis = [api("apps", "v9", 1), api("apps", "v1", 1), api("wardle", "v2", 1), api("wardle", "v1", 2)];
        let catalog = Catalog::idle();
        let groups = groups(&catalog, &apis);
        let versions = |name: &str| -> Vec<&str> {
            let found = groups.iter().filter(|group| group.name == name);
            found.flat_map(|group| &group.versions).map(ServedVersion::name).collect()
        };
        assert_eq!((versions("apps"), versions("wardle")), (vec!["v1", "v9"], vec!["v1", "v2"]));
        assert_eq!((groups[1].name, groups[groups.len() - 1].name), ("apps", "wardle"));
    }
}
