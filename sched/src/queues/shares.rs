//! Division of one resource among sibling queues, by weighted max-min fairness.

use std::cmp::Reverse;

use crate::queues::amounts::UNLIMITED;

/// Largest weight. Its product with an amount of up to 2^64 does not overflow.
const MAX_WEIGHT: i128 = 1 << 60;
/// Remainders count as equal within this part of a unit, because the division is not exact.
const REMAINDER_STEPS: i128 = 100;

/// One of the siblings. [`divide`] sets `share`.
#[derive(Debug, Default)]
pub(super) struct Sibling {
    pub demand: i128,
    pub quota: i128,
    pub weight: i128,
    pub priority: i32,
    pub share: i128,
}

/// Divides `total`. Each sibling gets its quota, even if the quotas exceed the total, and none more than its demand.
/// The surplus is given in multiples of `unit`, and earlier siblings win ties. Returns whether the quotas fit.
pub(super) fn divide(total: i128, unit: i128, siblings: &mut [Sibling]) -> bool {
    let total = total.clamp(0, u64::MAX.into());
    let mut all: Vec<&mut Sibling> = siblings.iter_mut().filter(|one| one.demand > 0).collect();
    for one in &mut all {
        one.share = one.demand.min(if one.quota < UNLIMITED { one.quota } else { total });
    }
    let mut left = total - all.iter().map(|one| one.share).sum::<i128>();
    if left < 0 {
        return false;
    }

    all.sort_by_key(|one| Reverse(one.priority));
    for equals in all.chunk_by_mut(|a, b| a.priority == b.priority) {
        fill_in_units(&mut left, unit, equals, |one| one.weight);
    }
    // Siblings without a weight get what no other one wants.
    fill_in_units(&mut left, unit, &mut all, |_| 1);
    true
}

/// Like [`fill`], but rounds what each sibling gets. The largest remainders are rounded up.
fn fill_in_units(left: &mut i128, unit: i128, siblings: &mut [&mut Sibling], weight: fn(&Sibling) -> i128) {
    let before: Vec<i128> = siblings.iter().map(|one| one.share).collect();
    fill(left, siblings, weight);
    let mut remainders = Vec::new();
    for (one, before) in siblings.iter_mut().zip(before) {
        let remainder = (one.share - before) % unit;
        if remainder > 0 && one.share < one.demand {
            one.share -= remainder;
            *left += remainder;
            remainders.push((remainder * REMAINDER_STEPS / unit, one));
        }
    }
    remainders.sort_by_key(|(remainder, _)| Reverse(*remainder));
    for (_, one) in remainders {
        let given = unit.min(*left).min(one.demand - one.share);
        one.share += given;
        *left -= given;
    }
}

/// Raises shares in proportion to weights, up to the demands.
fn fill(left: &mut i128, siblings: &mut [&mut Sibling], weight_of: fn(&Sibling) -> i128) {
    let mut open = Vec::new();
    for (at, sibling) in siblings.iter().enumerate() {
        let weight = weight_of(sibling);
        let wanted = (sibling.demand - sibling.share).min(*left);
        if wanted > 0 && weight > 0 {
            open.push((at, wanted, weight.min(MAX_WEIGHT)));
        }
    }
    // Siblings that reach their demand come first, so that the others get what they leave.
    open.sort_by(|(_, wanted, weight), (_, other, other_weight)| (wanted * other_weight).cmp(&(other * weight)));
    let mut weights: i128 = open.iter().map(|(_, _, weight)| weight).sum();
    for (at, wanted, weight) in open {
        let given = wanted.min(*left * weight / weights);
        siblings[at].share += given;
        *left -= given;
        weights -= weight;
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    /// Each row has demand, quota, weight and priority.
    fn shares(total: i128, rows: &[(i128, i128, i128, i32)]) -> Vec<i128> {
        rounded_shares(total, 1, rows)
    }

    fn rounded_shares(total: i128, unit: i128, rows: &[(i128, i128, i128, i32)]) -> Vec<i128> {
        let sibling =
            |&(demand, quota, weight, priority)| Sibling { demand, quota, weight, priority, ..Sibling::default() };
        let mut siblings: Vec<Sibling> = rows.iter().map(sibling).collect();
        divide(total, unit, &mut siblings);
        siblings.iter().map(|one| one.share).collect()
    }

    #[test]
    fn quotas_come_first_then_priorities_then_weights() {
        assert_eq!(shares(100, &[(99, 20, 1, 0), (99, 0, 3, 0)]), [40, 60]);
        assert_eq!(shares(100, &[(99, 0, 1, 0), (10, 50, 9, 0), (99, 0, 2, 0)]), [30, 10, 60]);
        assert_eq!(shares(100, &[(99, 20, 9, 0), (99, 0, 1, 1)]), [20, 80]);
        assert_eq!(shares(100, &[(99, 0, 0, 1), (70, 0, 1, 0)]), [30, 70]);
        assert_eq!(shares(100, &[(999, UNLIMITED, 1, 0), (99, 30, 1, 0)]), [100, 30]);
    }

    #[test]
    fn oversubscribed_quotas_do_not_shrink() {
        assert_eq!(shares(100, &[(999, 300, 1, 0), (50, 100, 9, 9)]), [300, 50]);
        assert_eq!(shares(-5, &[(9, 3, 1, 0)]), [3]);
        let huge = (UNLIMITED, 0, UNLIMITED, 0);
        assert_eq!(shares(UNLIMITED, &[huge, huge]).iter().sum::<i128>(), u64::MAX.into());
    }

    #[test]
    fn the_surplus_is_given_in_whole_units() {
        assert_eq!(rounded_shares(4000, 1000, &[(9000, 0, 1, 0); 3]), [2000, 1000, 1000]);
        assert_eq!(rounded_shares(4000, 1000, &[(9000, 0, 1, 0), (9000, 0, 2, 0)]), [1000, 3000]);
        assert_eq!(rounded_shares(2000, 1000, &[(500, 0, 1, 0), (9000, 0, 1, 0)]), [500, 1500]);
    }
}
