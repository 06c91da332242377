//! Amounts of the resources that queues share.

use std::ops::{Add, AddAssign, Neg, Sub, SubAssign};

/// Index of GPUs, in thousandths.
pub const GPU: usize = 0;
/// Index of CPU, in thousandths.
pub const CPU: usize = 1;
/// Index of memory, in bytes.
pub const MEMORY: usize = 2;
/// The indexes of all resources.
pub const RESOURCES: [usize; 3] = [GPU, CPU, MEMORY];
/// A quota or limit that no sum of requests reaches.
pub const UNLIMITED: i128 = 1 << 100;
/// The whole of which [`Amounts::part_of`] returns a part.
pub(super) const MILLION: i128 = 1_000_000;

/// An amount of each resource. Requests have 64 bits, so their sums do not overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Amounts(pub [i128; 3]);

impl Amounts {
    /// Returns the resources with an amount above 0, GPUs first.
    pub(super) fn resources(self) -> impl Iterator<Item = usize> {
        RESOURCES.into_iter().filter(move |resource| self.0[*resource] > 0)
    }

    /// Returns the amounts, each at most that of `limit`.
    pub(super) fn capped_at(self, limit: Amounts) -> Amounts {
        Amounts(RESOURCES.map(|resource| self.0[resource].min(limit.0[resource])))
    }

    /// Returns the part of a request by which it competes with another one. Two jobs with GPUs compete only for GPUs.
    pub(super) fn against(self, other: Amounts) -> Amounts {
        if self.0[GPU] > 0 && other.0[GPU] > 0 { Amounts([self.0[GPU], 0, 0]) } else { self }
    }

    /// Returns the GPUs of a request that has some, else the whole request.
    pub(super) fn leading(self) -> Amounts {
        self.against(self)
    }

    /// Whether each resource of a request is available.
    pub(super) fn covers(self, request: Amounts) -> bool {
        request.resources().all(|resource| request.0[resource] <= self.0[resource])
    }

    /// Returns the largest part of `whole` in millionths, among the leading resources of `request`.
    pub(super) fn part_of(self, whole: Amounts, request: Amounts) -> i128 {
        let part = |resource: usize| self.0[resource] * MILLION / whole.0[resource].max(1);
        request.leading().resources().map(part).max().unwrap_or(0)
    }
}

impl Neg for Amounts {
    type Output = Amounts;

    fn neg(self) -> Amounts {
        Amounts::default() - self
    }
}

impl Add for Amounts {
    type Output = Amounts;

    fn add(self, other: Amounts) -> Amounts {
        Amounts([self.0[GPU] + other.0[GPU], self.0[CPU] + other.0[CPU], self.0[MEMORY] + other.0[MEMORY]])
    }
}

impl Sub for Amounts {
    type Output = Amounts;

    fn sub(self, other: Amounts) -> Amounts {
        Amounts([self.0[GPU] - other.0[GPU], self.0[CPU] - other.0[CPU], self.0[MEMORY] - other.0[MEMORY]])
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Amounts) {
        *self = *self + other;
    }
}

impl SubAssign for Amounts {
    fn sub_assign(&mut self, other: Amounts) {
        *self = *self - other;
    }
}
