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

/// Defines `Gate` from the lines of the table.
macro_rules! features {
    ($($name:ident [$(($since:literal, $maturity:ident, $default:ident)),+] $(removed $removed:literal)?
        $(needs($needed:ident, $versions:expr))*;)+) => {
        /// A feature gate, by its name in `--feature-gates`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Gate {
            $($name),+
        }

        impl Gate {
            /// All gates, in the order of their names.
            pub const ALL: &[Gate] = &[$(Gate::$name),+];

            /// The name in `--feature-gates`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Gate::$name => stringify!($name)),+
                }
            }

            /// The stages, oldest first.
            pub(super) const fn stages(self) -> &'static [Stage] {
                match self {
                    $(Gate::$name => &[$(Stage { since: $since, maturity: $maturity, default: $default }),+]),+
                }
            }

            /// The first minor version without this gate, or `u32::MAX`.
            pub(super) const fn removed(self) -> u32 {
                match self {
                    $($(Gate::$name => $removed,)?)+
                    _ => u32::MAX,
                }
            }

            /// The gates that must be on while this one is, each with the minor versions that demand it.
            pub(super) const fn dependencies(self) -> &'static [(Gate, std::ops::RangeInclusive<u32>)] {
                match self {
                    $(Gate::$name => const { &[$((Gate::$needed, $versions)),*] }),+
                }
            }
        }
    };
}

pub(super) use features;
