//! Node selectors and node affinity terms, compiled against the current node labels.

use std::sync::Arc;

use crate::interner::{Interner, Symbol};

/// Operator of a label or field requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    /// The label is an integer greater than the requirement's only value.
    Gt,
    /// The label is an integer less than the requirement's only value.
    Lt,
}

impl Operator {
    /// Parses the API's name of an operator.
    pub fn parse(text: &str) -> Option<Operator> {
        match text {
            "In" => Some(Operator::In),
            "NotIn" => Some(Operator::NotIn),
            "Exists" => Some(Operator::Exists),
            "DoesNotExist" => Some(Operator::DoesNotExist),
            "Gt" => Some(Operator::Gt),
            "Lt" => Some(Operator::Lt),
            _ => None,
        }
    }
}

/// One entry of `matchExpressions` or `matchFields`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Requirement {
    pub key: Arc<str>,
    pub operator: Operator,
    pub values: Vec<Arc<str>>,
}

/// Term of node affinity. All requirements must match. An empty term matches no node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeSelectorTerm {
    /// Requirements on labels.
    pub expressions: Vec<Requirement>,
    /// Requirements on fields. The API supports `metadata.name` only.
    pub fields: Vec<Requirement>,
}

impl NodeSelectorTerm {
    /// Whether the term has no requirements.
    pub fn is_empty(&self) -> bool {
        self.expressions.is_empty() && self.fields.is_empty()
    }
}

/// Field that `matchFields` supports.
pub(crate) const NAME_FIELD: &str = "metadata.name";

/// Labels of a node: pairs of symbols, sorted by key.
pub(crate) type LabelSymbols = [(Symbol, Symbol)];

/// Returns the value of a label.
fn label(labels: &LabelSymbols, key: Symbol) -> Option<Symbol> {
    labels.binary_search_by_key(&key, |(have, _)| *have).ok().map(|at| labels[at].1)
}

/// Requirement with interned strings. Outdated after a change of any node's labels.
#[derive(Debug)]
enum CompiledRequirement {
    In(Symbol, Vec<Symbol>),
    NotIn(Symbol, Vec<Symbol>),
    Exists(Symbol),
    DoesNotExist(Symbol),
    Compare(Symbol, i64, bool),
    Name(Vec<Arc<str>>, bool),
    /// Result that is the same for all nodes.
    Constant(bool),
}

impl CompiledRequirement {
    fn compile(requirement: &Requirement, interner: &Interner) -> CompiledRequirement {
        let key = interner.find(&requirement.key);
        // A value that no node has is not interned and cannot match.
        let values = || requirement.values.iter().filter_map(|value| interner.find(value)).collect();
        match (requirement.operator, key) {
            (Operator::In, Some(key)) => CompiledRequirement::In(key, values()),
            (Operator::NotIn, Some(key)) => CompiledRequirement::NotIn(key, values()),
            (Operator::Exists, Some(key)) => CompiledRequirement::Exists(key),
            (Operator::DoesNotExist, Some(key)) => CompiledRequirement::DoesNotExist(key),
            (Operator::Gt | Operator::Lt, Some(key)) => match requirement.values.as_slice() {
                [bound] => bound.parse().map_or(CompiledRequirement::Constant(false), |bound| {
                    CompiledRequirement::Compare(key, bound, requirement.operator == Operator::Gt)
                }),
                _ => CompiledRequirement::Constant(false),
            },
            (operator, None) => {
                CompiledRequirement::Constant(matches!(operator, Operator::NotIn | Operator::DoesNotExist))
            }
        }
    }

    fn field(requirement: &Requirement) -> CompiledRequirement {
        match (&*requirement.key, requirement.operator) {
            (NAME_FIELD, Operator::In) => CompiledRequirement::Name(requirement.values.clone(), true),
            (NAME_FIELD, Operator::NotIn) => CompiledRequirement::Name(requirement.values.clone(), false),
            _ => CompiledRequirement::Constant(false),
        }
    }

    fn holds(&self, name: &str, labels: &LabelSymbols, interner: &Interner) -> bool {
        match self {
            CompiledRequirement::In(key, values) => label(labels, *key).is_some_and(|value| values.contains(&value)),
            CompiledRequirement::NotIn(key, values) => label(labels, *key).is_none_or(|value| !values.contains(&value)),
            CompiledRequirement::Exists(key) => label(labels, *key).is_some(),
            CompiledRequirement::DoesNotExist(key) => label(labels, *key).is_none(),
            CompiledRequirement::Compare(key, bound, greater) => label(labels, *key)
                .and_then(|value| interner.text(value).parse::<i64>().ok())
                .is_some_and(|value| if *greater { value > *bound } else { value < *bound }),
            CompiledRequirement::Name(names, wanted) => names.iter().any(|have| &**have == name) == *wanted,
            CompiledRequirement::Constant(holds) => *holds,
        }
    }
}

/// A compiled term.
#[derive(Debug)]
pub(crate) struct CompiledTerm(Vec<CompiledRequirement>);

impl CompiledTerm {
    pub fn compile(term: &NodeSelectorTerm, interner: &Interner) -> CompiledTerm {
        if term.is_empty() {
            return CompiledTerm(vec![CompiledRequirement::Constant(false)]);
        }
        let expressions =
            term.expressions.iter().map(|requirement| CompiledRequirement::compile(requirement, interner));
        CompiledTerm(expressions.chain(term.fields.iter().map(CompiledRequirement::field)).collect())
    }

    pub fn matches(&self, name: &str, labels: &LabelSymbols, interner: &Interner) -> bool {
        self.0.iter().all(|test| test.holds(name, labels, interner))
    }
}

/// A compiled `nodeSelector` and required node affinity.
#[derive(Debug)]
pub(crate) struct RequiredAffinity {
    pairs: Option<Vec<(Symbol, Symbol)>>,
    terms: Option<Vec<CompiledTerm>>,
}

impl RequiredAffinity {
    pub fn compile(
        selector: &[(Arc<str>, Arc<str>)],
        terms: Option<&[NodeSelectorTerm]>,
        interner: &Interner,
    ) -> RequiredAffinity {
        let pair = |(key, value): &(Arc<str>, Arc<str>)| Some((interner.find(key)?, interner.find(value)?));
        RequiredAffinity {
            pairs: selector.iter().map(pair).collect(),
            terms: terms.map(|terms| terms.iter().map(|term| CompiledTerm::compile(term, interner)).collect()),
        }
    }

    pub fn matches(&self, name: &str, labels: &LabelSymbols, interner: &Interner) -> bool {
        let Some(pairs) = &self.pairs else { return false };
        pairs.iter().all(|(key, value)| label(labels, *key) == Some(*value))
            && self.terms.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches(name, labels, interner)))
    }
}

/// Returns the node names to which required terms restrict a pod, sorted. This is the case for DaemonSet pods. Returns
/// `None` if a term does not restrict names, and an empty list if the terms contradict themselves.
pub(crate) fn named_nodes(terms: &[NodeSelectorTerm]) -> Option<Vec<Arc<str>>> {
    let mut names: Vec<Arc<str>> = Vec::new();
    if terms.is_empty() {
        return None;
    }
    for term in terms {
        let mut of_term: Option<Vec<Arc<str>>> = None;
        let named = term.fields.iter().filter(|field| &*field.key == NAME_FIELD && field.operator == Operator::In);
        for field in named {
            of_term = Some(match of_term {
                None => field.values.clone(),
                Some(before) => before.into_iter().filter(|name| field.values.contains(name)).collect(),
            });
        }
        names.extend(of_term?);
    }
    names.sort_unstable();
    names.dedup();
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requirement(key: &str, operator: Operator, values: &[&str]) -> Requirement {
        Requirement { key: key.into(), operator, values: values.iter().map(|value| (*value).into()).collect() }
    }

    #[test]
    fn every_operator_on_present_and_absent_labels() {
        let mut interner = Interner::<str>::default();
        let mut labels =
            [("zone", "a"), ("cores", "8")].map(|(key, value)| (interner.acquire(key), interner.acquire(value)));
        labels.sort_unstable();
        for (key, operator, values, want) in [
            ("zone", Operator::In, &["b", "a"][..], true),
            ("zone", Operator::In, &["b"], false),
            ("disk", Operator::In, &["b"], false),
            ("zone", Operator::NotIn, &["a"], false),
            ("zone", Operator::NotIn, &["b"], true),
            ("disk", Operator::NotIn, &["a"], true),
            ("zone", Operator::Exists, &[], true),
            ("disk", Operator::Exists, &[], false),
            ("zone", Operator::DoesNotExist, &[], false),
            ("disk", Operator::DoesNotExist, &[], true),
            ("cores", Operator::Gt, &["7"], true),
            ("cores", Operator::Gt, &["8"], false),
            ("cores", Operator::Lt, &["9"], true),
            ("zone", Operator::Lt, &["9"], false),
            ("cores", Operator::Lt, &["many"], false),
            ("disk", Operator::Gt, &["1"], false),
        ] {
            let term = NodeSelectorTerm { expressions: vec![requirement(key, operator, values)], fields: vec![] };
            let got = CompiledTerm::compile(&term, &interner).matches("n1", &labels, &interner);
            assert_eq!(got, want, "{key} {operator:?} {values:?}");
        }
        let nothing = CompiledTerm::compile(&NodeSelectorTerm::default(), &interner);
        assert!(!nothing.matches("n1", &labels, &interner), "an empty term matches no node");
    }

    #[test]
    fn terms_that_name_nodes_are_found() {
        let by_name = |names: &[&str]| NodeSelectorTerm {
            expressions: vec![],
            fields: vec![requirement(NAME_FIELD, Operator::In, names)],
        };
        assert_eq!(named_nodes(&[by_name(&["b"]), by_name(&["a"])]), Some(vec!["a".into(), "b".into()]));
        assert_eq!(named_nodes(&[by_name(&["b"]), NodeSelectorTerm::default()]), None);
        let mut contradiction = by_name(&["a"]);
        contradiction.fields.push(requirement(NAME_FIELD, Operator::In, &["b"]));
        assert_eq!(named_nodes(&[contradiction]), Some(vec![]));
    }
}
