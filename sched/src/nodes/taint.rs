//! Taints and tolerations ("Taints and Tolerations" of the Kubernetes documentation).

/// Effect of a taint on pods that do not tolerate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TaintEffect {
    NoSchedule,
    PreferNoSchedule,
    NoExecute,
}

impl TaintEffect {
    /// Parses the API's name of an effect.
    pub fn parse(text: &str) -> Option<TaintEffect> {
        match text {
            "NoSchedule" => Some(TaintEffect::NoSchedule),
            "PreferNoSchedule" => Some(TaintEffect::PreferNoSchedule),
            "NoExecute" => Some(TaintEffect::NoExecute),
            _ => None,
        }
    }
}

/// A taint of a node or device.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Taint {
    pub key: String,
    pub value: String,
    pub effect: TaintEffect,
}

/// Operator of a toleration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TolerationOperator {
    /// The value must be equal.
    Equal,
    /// Any value matches.
    Exists,
    /// Any other operator. It tolerates nothing, unless the value is `<` (`Lt`) or `>` (`Gt`) and an integer.
    Unknown,
}

/// A toleration of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Toleration {
    /// Empty for all keys.
    pub key: String,
    pub operator: TolerationOperator,
    pub value: String,
    /// `None` for all effects.
    pub effect: Option<TaintEffect>,
}

impl Toleration {
    /// Whether the toleration matches a taint.
    pub fn tolerates(&self, taint: &Taint) -> bool {
        self.effect.is_none_or(|effect| effect == taint.effect)
            && (self.key.is_empty() || self.key == taint.key)
            && match self.operator {
                TolerationOperator::Equal => self.value == taint.value,
                TolerationOperator::Exists => true,
                TolerationOperator::Unknown => self.compares_with(&taint.value).unwrap_or(false),
            }
    }

    fn compares_with(&self, value: &str) -> Option<bool> {
        // Plus signs and leading zeros are invalid.
        let integer = |text: &str| text.parse::<i64>().ok().filter(|number| number.to_string() == text);
        match self.value.split_at_checked(1)? {
            ("<", bound) => Some(integer(value)? < integer(bound)?),
            (">", bound) => Some(integer(value)? > integer(bound)?),
            _ => None,
        }
    }
}

/// Result of checking a set of taints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaintVerdict {
    /// Tolerated, with the number of untolerated `PreferNoSchedule` taints.
    Tolerated { soft_taints: u32 },
    /// Rejected because of a `NoSchedule` or `NoExecute` taint.
    Untolerated,
}

/// Filter `TaintToleration`.
pub(crate) fn check(taints: &[Taint], tolerations: &[Toleration]) -> TaintVerdict {
    let mut soft_taints = 0;
    for taint in taints {
        if tolerations.iter().any(|toleration| toleration.tolerates(taint)) {
            continue;
        }
        match taint.effect {
            TaintEffect::PreferNoSchedule => soft_taints += 1,
            TaintEffect::NoSchedule | TaintEffect::NoExecute => return TaintVerdict::Untolerated,
        }
    }
    TaintVerdict::Tolerated { soft_taints }
}

/// Counts the untolerated `PreferNoSchedule` taints of a node, ignoring all others.
pub(crate) fn count_soft_taints(taints: &[Taint], tolerations: &[Toleration]) -> u32 {
    let soft = taints.iter().filter(|taint| taint.effect == TaintEffect::PreferNoSchedule);
    soft.filter(|taint| !tolerations.iter().any(|toleration| toleration.tolerates(taint))).count() as u32
}

/// Whether a pod tolerates cordoned nodes.
pub(crate) fn tolerates_cordon(tolerations: &[Toleration]) -> bool {
    let cordon = Taint {
        key: "node.kubernetes.io/unschedulable".to_string(),
        value: String::new(),
        effect: TaintEffect::NoSchedule,
    };
    tolerations.iter().any(|toleration| toleration.tolerates(&cordon))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taint(key: &str, value: &str, effect: TaintEffect) -> Taint {
        Taint { key: key.into(), value: value.into(), effect }
    }

    fn toleration(key: &str, operator: TolerationOperator, value: &str, effect: Option<TaintEffect>) -> Toleration {
        Toleration { key: key.into(), operator, value: value.into(), effect }
    }

    #[test]
    fn comparisons_need_plain_integers() {
        let cases =
            [(">9", "10", true), (">9", "9", false), ("<0", "-1", true), ("<9", "01", false), ("9", "9", false)];
        for (bound, value, expected) in cases {
            let operator = TolerationOperator::Unknown;
            let toleration = Toleration { key: "k".into(), operator, value: bound.into(), effect: None };
            let taint = Taint { key: "k".into(), value: value.into(), effect: TaintEffect::NoSchedule };
            assert_eq!(toleration.tolerates(&taint), expected, "{value} {bound}");
        }
    }

    #[test]
    fn tolerations_match_by_key_value_and_effect() {
        use TolerationOperator::{Equal, Exists, Unknown};
        let gpu = taint("gpu", "yes", TaintEffect::NoSchedule);
        for (key, operator, value, effect, want) in [
            ("gpu", Equal, "yes", None, true),
            ("gpu", Equal, "no", None, false),
            ("gpu", Exists, "", Some(TaintEffect::NoSchedule), true),
            ("gpu", Exists, "", Some(TaintEffect::NoExecute), false),
            ("", Exists, "", None, true),
            ("disk", Exists, "", None, false),
            ("gpu", Unknown, "yes", None, false),
        ] {
            assert_eq!(toleration(key, operator, value, effect).tolerates(&gpu), want, "{key} {operator:?} {value}");
        }
    }

    #[test]
    fn preferences_count_and_hard_taints_keep_away() {
        let taints = [
            taint("a", "", TaintEffect::PreferNoSchedule),
            taint("b", "", TaintEffect::NoExecute),
            taint("c", "", TaintEffect::NoSchedule),
        ];
        assert_eq!(check(&taints, &[]), TaintVerdict::Untolerated);
        let all_hard = [
            toleration("b", TolerationOperator::Exists, "", None),
            toleration("c", TolerationOperator::Exists, "", None),
        ];
        assert_eq!(check(&taints, &all_hard), TaintVerdict::Tolerated { soft_taints: 1 });
    }
}
