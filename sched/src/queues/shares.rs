//! Division of one resource among sibling queues, by weighted max-min fairness.

use std::cmp::Reverse;

use crate::queues::amounts::UNLIMITED;

/// Largest weight. Its product with an amount of up to 2^64 does not overflow.
const MAX_WEIGHT: i128 = 1 << 60;

/// One of the siblings. [`divide`] sets `guarantee` and `share`.
#[derive(Debug, Default)]
pub(super) struct Sibling {
    pub demand: i128,
    pub quota: i128,
    pub weight: i128,
    pub priority: i32,
    pub guarantee: i128,
    pub share: i128,
}

/// Divides `total`. No sibling gets more than its demand, and quotas that exceed the total shrink in proportion.
pub(super) fn divide(total: i128, siblings: &mut [Sibling]) {
    let mut left = total.clamp(0, u64::MAX.into());
    let mut all: Vec<&mut Sibling> = siblings.iter_mut().filter(|one| one.demand > 0).collect();
    fill(&mut left, &mut all, |one| (one.demand.min(one.quota), if one.quota < UNLIMITED { one.quota } else { 0 }));
    fill(&mut left, &mut all, |one| (one.demand, if one.quota < UNLIMITED { 0 } else { one.weight.max(1) }));
    all.iter_mut().for_each(|one| one.guarantee = one.share);

    all.sort_by_key(|one| Reverse(one.priority));
    for equals in all.chunk_by_mut(|a, b| a.priority == b.priority) {
        fill(&mut left, equals, |one| (one.demand, one.weight));
    }
    // Siblings without a weight get what no other one wants.
    fill(&mut left, &mut all, |one| (one.demand, 1));
}

/// Raises shares in proportion to weights. `terms` returns the ceiling and the weight of a sibling.
fn fill(left: &mut i128, siblings: &mut [&mut Sibling], terms: fn(&Sibling) -> (i128, i128)) {
    let mut open = Vec::new();
    for (at, sibling) in siblings.iter().enumerate() {
        let (ceiling, weight) = terms(sibling);
        let wanted = (ceiling - sibling.share).min(*left);
        if wanted > 0 && weight > 0 {
            open.push((at, wanted, weight.min(MAX_WEIGHT)));
        }
    }
    // Siblings that reach their ceiling come first, so that the others get what they leave.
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
        let sibling =
            |&(demand, quota, weight, priority)| Sibling { demand, quota, weight, priority, ..Sibling::default() };
        let mut siblings: Vec<Sibling> = rows.iter().map(sibling).collect();
        divide(total, &mut siblings);
        siblings.iter().map(|one| one.share).collect()
    }

    #[test]
    fn quotas_come_first_then_priorities_then_weights() {
        assert_eq!(shares(100, &[(99, 20, 1, 0), (99, 0, 3, 0)]), [40, 60]);
        assert_eq!(shares(100, &[(99, 0, 1, 0), (10, 50, 9, 0), (99, 0, 2, 0)]), [30, 10, 60]);
        assert_eq!(shares(100, &[(99, 20, 9, 0), (99, 0, 1, 1)]), [20, 80]);
        assert_eq!(shares(100, &[(99, 0, 0, 1), (70, 0, 1, 0)]), [30, 70]);
        assert_eq!(shares(100, &[(999, UNLIMITED, 1, 0), (99, 30, 1, 0)]), [70, 30]);
    }

    #[test]
    fn oversubscribed_quotas_shrink_in_proportion() {
        assert_eq!(shares(100, &[(999, 300, 1, 0), (999, 100, 9, 9)]), [75, 25]);
        assert_eq!(shares(-5, &[(9, 3, 1, 0)]), [0]);
        let huge = (UNLIMITED, UNLIMITED - 1, UNLIMITED, 0);
        assert_eq!(shares(UNLIMITED, &[huge, huge]).iter().sum::<i128>(), u64::MAX.into());
    }
}
