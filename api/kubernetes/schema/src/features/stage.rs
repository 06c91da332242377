//! The stages that a feature goes through, and the form of the table of features.

/// How far a feature has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Maturity {
    Alpha,
    Beta,
    Stable,
    Deprecated,
}

/// The value of a gate that no flag names. A locked gate cannot have another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DefaultValue {
    Off,
    On,
    LockedOff,
    LockedOn,
}

/// The state of a feature from one minor version of Kubernetes on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stage {
    pub since: u32,
    pub maturity: Maturity,
    pub default: DefaultValue,
}

impl Stage {
    pub const fn is_on(self) -> bool {
        matches!(self.default, DefaultValue::On | DefaultValue::LockedOn)
    }

    pub const fn is_locked(self) -> bool {
        matches!(self.default, DefaultValue::LockedOff | DefaultValue::LockedOn)
    }
}

/// Defines `Feature` from the lines of the table.
macro_rules! features {
    ($($name:ident [$(($since:literal, $maturity:ident, $default:ident)),+] $(needs [$($needed:ident),+])?;)+) => {
        /// A feature gate, by its name in `--feature-gates`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature {
            $($name),+
        }

        impl Feature {
            /// All gates, in the order of their names.
            pub const ALL: &[Feature] = &[$(Feature::$name),+];

            /// The name in `--feature-gates`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Feature::$name => stringify!($name)),+
                }
            }

            /// The stages, oldest first.
            pub(super) const fn stages(self) -> &'static [Stage] {
                match self {
                    $(Feature::$name => &[$(Stage { since: $since, maturity: $maturity, default: $default }),+]),+
                }
            }

            /// The gates that must be on while this one is.
            pub(super) const fn dependencies(self) -> &'static [Feature] {
                match self {
                    $(Feature::$name => &[$($(Feature::$needed),+)?]),+
                }
            }
        }
    };
}

pub(super) use features;
