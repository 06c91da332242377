//! Divides the seats of a server among its priority levels. A level lends seats that it does not need, and gets them
//! back in the first adjustment after it has asked for them.

use kelson_objects::flowcontrol::PriorityLevelConfiguration;

use super::statistics::Demand;

/// Queues that a flow may use at most. Validation allows fewer.
pub(super) const MAX_HAND: usize = 32;
/// The target of a level without demand, so that it gets seats that no other may take.
const MIN_TARGET: f64 = 0.001;
/// The share of a level's seats that one request may take.
const WIDEST_SHARE: f64 = 0.15;

/// A PriorityLevelConfiguration.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LevelSpec {
    pub is_exempt: bool,
    pub shares: u32,
    pub lendable_percent: u32,
    /// `None`: no limit.
    pub borrowing_percent: Option<u32>,
    /// 0 for a level that rejects what it has no seats for.
    pub queues: u32,
    /// From 1 to `queues`, if there are queues.
    pub hand_size: u32,
    pub queue_length: u32,
}

impl LevelSpec {
    pub fn of(object: &PriorityLevelConfiguration) -> LevelSpec {
        let number = |value: i64| u32::try_from(value).ok();
        let optional = |value: Option<i64>| value.and_then(number);
        let spec = object.spec();
        if spec.r#type() == "Exempt" {
            return LevelSpec {
                is_exempt: true,
                shares: optional(spec.exempt().nominal_concurrency_shares()).unwrap_or(0),
                lendable_percent: optional(spec.exempt().lendable_percent()).unwrap_or(0).min(100),
                queue_length: 1,
                ..LevelSpec::default()
            };
        }

        let limited = spec.limited();
        let queuing = limited.limit_response().queuing();
        let queues = number(queuing.queues()).unwrap_or(0);
        LevelSpec {
            is_exempt: false,
            shares: optional(limited.nominal_concurrency_shares()).unwrap_or(0),
            lendable_percent: optional(limited.lendable_percent()).unwrap_or(0).min(100),
            borrowing_percent: optional(limited.borrowing_limit_percent()),
            queues,
            hand_size: number(queuing.hand_size()).unwrap_or(1).clamp(1, MAX_HAND as u32).min(queues),
            queue_length: number(queuing.queue_length_limit()).unwrap_or(1).max(1),
        }
    }
}

/// Numbers of seats of one level.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Limits {
    pub nominal: u32,
    pub lower: u32,
    pub upper: u32,
    /// The limit that holds now.
    pub current: u32,
    /// Of one request.
    pub widest: u32,
    pub target: f64,
    /// The factor from the targets of all levels to their current limits.
    pub fair_fraction: f64,
}

/// The limits of each level.
pub(super) fn divide(seats: u32, levels: &[(LevelSpec, Demand)]) -> Vec<Limits> {
    let shares: f64 = levels.iter().map(|(spec, _)| f64::from(spec.shares)).sum();
    let mut all: Vec<_> = levels.iter().map(|(spec, demand)| guaranteed(seats, shares, spec, demand)).collect();
    let total: f64 = all.iter().map(|limits| f64::from(limits.nominal)).sum();
    let (exempt, mut limited): (Vec<_>, Vec<_>) = all.iter_mut().zip(levels).partition(|(_, level)| level.0.is_exempt);
    let left = total - exempt.iter().map(|(limits, _)| f64::from(limits.current)).sum::<f64>();
    let sum = |part: &dyn Fn(&Limits) -> f64| limited.iter().map(|(limits, _)| part(limits)).sum::<f64>();
    let lowest = sum(&|limits| limits.lower.into());
    let claimed = sum(&|limits| limits.current.into());
    if left <= claimed {
        // Exempt requests have taken seats that the others claim. All give up the same share of what they may lend.
        let kept = if left <= lowest { 0.0 } else { (left - lowest) / (claimed - lowest) };
        for (limits, _) in &mut limited {
            limits.current = limits.lower + (f64::from(limits.current - limits.lower) * kept).round() as u32;
        }
    } else {
        let scaled = |limits: &Limits, factor: f64| {
            (limits.target.max(MIN_TARGET) * factor).clamp(limits.current.into(), limits.upper.into())
        };
        // The sum grows with the factor, so bisection finds the one that uses all seats.
        let mut low = 0.0;
        let mut high = total / MIN_TARGET;
        for _ in 0..64 {
            let middle = f64::midpoint(low, high);
            *(if sum(&|limits| scaled(limits, middle)) < total { &mut low } else { &mut high }) = middle;
        }
        for (limits, _) in &mut limited {
            (limits.current, limits.fair_fraction) = (scaled(limits, high).round() as u32, high);
        }
    }
    // A level that has lent all of its seats need not wait for the next adjustment with its first request.
    for (limits, _) in limited {
        limits.current = limits.current.max(limits.nominal.min(1));
    }
    all
}

/// The limits of a level before borrowing: `current` is what it may claim of its own seats.
fn guaranteed(seats: u32, all_shares: f64, spec: &LevelSpec, demand: &Demand) -> Limits {
    let nominal = (f64::from(seats) * f64::from(spec.shares) / all_shares.max(1.0)).ceil() as u32;
    let part = |percent: u32| (f64::from(nominal) * f64::from(percent) / 100.0).round() as u32;
    let lower = nominal - part(spec.lendable_percent);
    let current = lower.max(if spec.is_exempt { demand.highest } else { demand.highest.min(nominal) });
    let widest = match nominal.checked_div(spec.hand_size) {
        Some(per_queue) => per_queue.min((f64::from(nominal) * WIDEST_SHARE).ceil() as u32).max(1),
        None => u32::MAX,
    };
    let upper = nominal.saturating_add(spec.borrowing_percent.map_or(seats, part));
    Limits { nominal, lower, upper, current, widest, target: demand.smoothed.max(current.into()), fair_fraction: 0.0 }
}
