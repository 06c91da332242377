//! Default topology spread constraints of the cluster. They apply to pods without constraints that a Service, or the
//! pod's ReplicaSet, ReplicationController or StatefulSet, selects ("Pod Topology Spread Constraints", cluster-level
//! defaults).

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_common::sort;
use kelson_sched::{LabelSelector, Labels, Operator, PodTemplate, Requirement, SpreadDefaults};
use kelson_wire::kube::{Delta, Keyed, ObjectMeta};
use rustc_hash::FxHashMap;

use crate::view::{OwnerKind, PodView};
use crate::{convert, raw};

/// A Service or ReplicationController, which selects pods by label values.
#[derive(Debug)]
pub struct PairsView {
    meta: ObjectMeta,
    pub selector: Labels,
}

/// A ReplicaSet or StatefulSet, which selects pods by a label selector.
#[derive(Debug)]
pub struct SelectorView {
    meta: ObjectMeta,
    pub selector: LabelSelector,
}

convert::keyed!(PairsView from raw::PairsOwner<'_>, SelectorView from raw::SelectorOwner<'_>);

impl From<raw::PairsOwner<'_>> for PairsView {
    fn from(raw: raw::PairsOwner<'_>) -> PairsView {
        PairsView { meta: convert::meta(&raw.metadata), selector: convert::pairs(&raw.spec.selector) }
    }
}

impl From<raw::SelectorOwner<'_>> for SelectorView {
    fn from(raw: raw::SelectorOwner<'_>) -> SelectorView {
        let selector = convert::selector(&raw.spec.selector).unwrap_or_default();
        SelectorView { meta: convert::meta(&raw.metadata), selector }
    }
}

/// Namespace, key and value.
type NamespacedLabel = (Arc<str>, Arc<str>, Arc<str>);

/// Selectors of Services and controllers.
#[derive(Debug, Default)]
pub struct DefaultSpread {
    /// Services by the first label of their selector, and by name.
    services: FxHashMap<NamespacedLabel, BTreeMap<Arc<str>, Labels>>,
    /// That label, by the namespace and name of its Service.
    first_labels: FxHashMap<(Arc<str>, Arc<str>), NamespacedLabel>,
    owners: FxHashMap<(OwnerKind, Arc<str>), BTreeMap<Box<str>, LabelSelector>>,
}

/// Returns one `In` requirement per label.
fn equal_requirements(pairs: &Labels) -> Vec<Requirement> {
    let equal = |(key, value): &(Arc<str>, Arc<str>)| Requirement {
        key: key.clone(),
        operator: Operator::In,
        values: vec![value.clone()],
    };
    pairs.iter().map(equal).collect()
}

impl DefaultSpread {
    /// Applies an update of a Service.
    pub fn service_changed(&mut self, delta: &Delta<PairsView>) {
        let meta = delta.latest().meta();
        let service = (meta.namespace.clone(), meta.name.clone());
        if let Some(label) = self.first_labels.remove(&service)
            && let Some(with_label) = self.services.get_mut(&label)
        {
            with_label.remove(&meta.name);
            if with_label.is_empty() {
                self.services.remove(&label);
            }
        }
        // A Service without a selector selects no pods.
        if let Some(view) = &delta.new
            && let Some((key, value)) = view.selector.first()
        {
            let label = (meta.namespace.clone(), key.clone(), value.clone());
            self.services.entry(label.clone()).or_default().insert(meta.name.clone(), view.selector.clone());
            self.first_labels.insert(service, label);
        }
    }

    /// Applies an update of a ReplicationController.
    pub fn pairs_owner_changed(&mut self, kind: OwnerKind, delta: &Delta<PairsView>) {
        let selector =
            delta.new.as_ref().map(|view| LabelSelector { requirements: equal_requirements(&view.selector) });
        self.owner_changed(kind, delta.latest().meta(), selector);
    }

    /// Applies an update of a ReplicaSet or StatefulSet.
    pub fn selector_owner_changed(&mut self, kind: OwnerKind, delta: &Delta<SelectorView>) {
        let selector = delta.new.as_ref().map(|view| view.selector.clone());
        self.owner_changed(kind, delta.latest().meta(), selector);
    }

    fn owner_changed(&mut self, kind: OwnerKind, meta: &ObjectMeta, selector: Option<LabelSelector>) {
        let of_namespace = self.owners.entry((kind, meta.namespace.clone())).or_default();
        match selector {
            Some(selector) => of_namespace.insert((&*meta.name).into(), selector),
            None => of_namespace.remove(&*meta.name),
        };
        if of_namespace.is_empty() {
            self.owners.remove(&(kind, meta.namespace.clone()));
        }
    }

    /// Returns the template of a pod with the default constraints. `None` if they do not apply.
    pub fn apply(&self, pod: &PodView, defaults: &SpreadDefaults) -> Option<PodTemplate> {
        if !pod.template.spread.is_empty() {
            return None;
        }
        let (spread, spread_defaulted) = defaults.constraints(&self.selector(pod)?);
        let with = || PodTemplate { spread, spread_defaulted, ..(*pod.template).clone() };
        (!matches!(defaults, SpreadDefaults::List(list) if list.is_empty())).then(with)
    }

    /// Combines the selectors of the pod's Services and its controller. `None` if there are none.
    fn selector(&self, pod: &PodView) -> Option<LabelSelector> {
        let namespace = &pod.template.namespace;
        let labels = &pod.template.labels;
        let holds = |selector: &Labels| selector.iter().all(|pair| labels.contains(pair));
        let mut pairs: Labels = Vec::new();
        let with_label =
            |(key, value): &(Arc<str>, Arc<str>)| self.services.get(&(namespace.clone(), key.clone(), value.clone()));
        let candidates = labels.iter().filter_map(with_label).flat_map(BTreeMap::values);
        for selector in candidates.filter(|selector| holds(selector)) {
            pairs.extend(selector.iter().filter(|pair| !pairs.contains(pair)).cloned().collect::<Labels>());
        }
        let mut requirements = equal_requirements(&pairs);
        if let Some(owner) = &pod.owner
            && let Some(selector) =
                self.owners.get(&(owner.kind, namespace.clone())).and_then(|owners| owners.get(&owner.name))
        {
            let new = selector.requirements.iter().filter(|requirement| !requirements.contains(requirement));
            let new: Vec<Requirement> = new.cloned().collect();
            requirements.extend(new);
        }
        // Sorted, so that equivalent selectors compare as equal.
        sort::by(&mut requirements, |a, b| (&a.key, &a.values).cmp(&(&b.key, &b.values)));
        (!requirements.is_empty()).then_some(LabelSelector { requirements })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(labels: &str, rest: &str) -> PodView {
        let json = format!(
            r#"{{"metadata":{{"name":"p","namespace":"d","uid":"p","labels":{labels},
                "ownerReferences":[{{"apiVersion":"apps/v1","kind":"ReplicaSet","name":"rs","controller":true}}]}},"spec":{{{rest}}}}}"#
        );
        serde_json::from_str(&json).unwrap_or_else(|error| panic!("{error}: {json}"))
    }

    fn service(name: &str, namespace: &str, selector: &str) -> Delta<PairsView> {
        let json =
            format!(r#"{{"metadata":{{"name":"{name}","namespace":"{namespace}"}},"spec":{{"selector":{selector}}}}}"#);
        Delta { old: None, new: Some(Arc::new(serde_json::from_str(&json).unwrap())) }
    }

    fn selector(template: Option<PodTemplate>) -> Option<Vec<(String, usize)>> {
        let template = template?;
        assert!(template.spread_defaulted);
        let [host, zone] = template.spread.as_slice() else { panic!("two constraints") };
        assert_eq!((host.max_skew, zone.max_skew, host.hard, zone.hard), (3, 5, false, false));
        assert_eq!(host.selector, zone.selector);
        let requirements = &host.selector.as_ref().unwrap().requirements;
        Some(requirements.iter().map(|one| (one.key.to_string(), one.values.len())).collect())
    }

    #[test]
    fn services_and_the_controller_select_together() {
        let mut default_spread = DefaultSpread::default();
        let web = pod(r#"{"app":"web","tier":"front"}"#, "");
        assert_eq!(selector(default_spread.apply(&web, &SpreadDefaults::System)), None, "nothing selects it");
        default_spread.service_changed(&service("a", "d", r#"{"tier":"front"}"#));
        default_spread.service_changed(&service("b", "d", r#"{"app":"other"}"#));
        default_spread.service_changed(&service("c", "elsewhere", r#"{"app":"web"}"#));
        default_spread.service_changed(&service("e", "d", "null"));
        default_spread.service_changed(&service("changed", "d", r#"{"app":"web"}"#));
        default_spread.service_changed(&service("changed", "d", r#"{"tier":"front","zone":"a"}"#));
        let one = |key: &str| (key.to_string(), 1);
        assert_eq!(selector(default_spread.apply(&web, &SpreadDefaults::System)), Some(vec![one("tier")]));
        let set: SelectorView = serde_json::from_str(
            r#"{"metadata":{"name":"rs","namespace":"d"},"spec":{"selector":{"matchLabels":{"app":"web","tier":"front"}}}}"#,
        )
        .unwrap();
        let set = Some(Arc::new(set));
        default_spread.selector_owner_changed(OwnerKind::ReplicaSet, &Delta { old: None, new: set.clone() });
        assert_eq!(selector(default_spread.apply(&web, &SpreadDefaults::System)), Some(vec![one("app"), one("tier")]));
        let own =
            r#""topologySpreadConstraints":[{"maxSkew":1,"topologyKey":"zone","whenUnsatisfiable":"DoNotSchedule"}]"#;
        assert_eq!(
            selector(default_spread.apply(&pod(r#"{"app":"web"}"#, own), &SpreadDefaults::System)),
            None,
            "it has its own"
        );
        default_spread.selector_owner_changed(OwnerKind::ReplicaSet, &Delta { old: set, new: None });
        default_spread.service_changed(&Delta { old: service("a", "d", r#"{"tier":"front"}"#).new, new: None });
        assert_eq!(selector(default_spread.apply(&web, &SpreadDefaults::System)), None);
    }
}
