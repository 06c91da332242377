use std::collections::BTreeMap;

use super::*;
use crate::catalogue::{Catalogue, DiskKind, Os};

const HOUR: i64 = 3600;

fn vm(id: &str, size: &str, begin: i64, end: Option<i64>) -> Lifetime {
    Lifetime {
        id: id.into(),
        region: "westeurope".into(),
        resource: Resource::Vm { size: size.into(), os: Os::Linux, is_spot: false },
        owner: Owner { resource_group: "rg".into(), cluster: "c".into(), pool: "p".into(), ..Owner::default() },
        begin,
        end,
    }
}

fn reserved(size: &str, quantity: u32) -> Reservation {
    Reservation {
        id: format!("r-{size}"),
        size: size.into(),
        region: "West Europe".into(),
        quantity,
        term: Term::OneYear,
        scope: Scope::Shared,
        begin: 0,
        renews: true,
    }
}

fn bill(lifetimes: &[Lifetime], reservations: &[Reservation], hours: i64) -> Invoice {
    let period = Period { from: 0, to: hours * HOUR };
    invoice(Catalogue::embedded(), lifetimes, reservations, period, period.to)
}

#[test]
fn prices_are_exact_and_lines_add_up() {
    // 0.23 an hour: a third of an hour is no whole number of cents, nor of billionths.
    let third = Amount::hourly(230_000_000, 1200);
    assert_eq!(third + third + third, Amount::hourly(230_000_000, 3600));
    assert_eq!((third.to_string(), third.to_exact_string().as_str()), ("0.08".into(), "0.076666666"));
    assert_eq!(Amount::monthly(21_680_000_000, 730 * 3600).to_string(), "21.68");
    let thirds = [third, third, third];
    assert_eq!(split_cents(&thirds), [8, 8, 7]);
    assert_eq!(split_cents(&thirds).iter().sum::<i128>(), thirds.into_iter().sum::<Amount>().cents());
}

#[test]
fn months_are_calendar_months_in_utc() {
    let february = Period::parse_month("2028-02").unwrap();
    assert_eq!(february.seconds(), 29 * 24 * 3600);
    assert_eq!(Period::month_of(february.to - 1), Some(february));
    assert_eq!(Period::parse_month("2026-12").unwrap().to, 1_798_761_600);
    for text in ["2026", "2026-13", "26-1x", "99999-01", ""] {
        assert!(Period::parse_month(text).unwrap_err().contains("2026-12"), "{text}");
    }
}

#[test]
fn reservations_add_up_partial_hours() {
    // 0.75 and 0.5 hours use one reserved hour and pay for 0.25.
    let lifetimes = [vm("a", "Standard_D2s_v5", 0, Some(2700)), vm("b", "Standard_D2s_v5", 0, Some(1800))];
    let invoice = bill(&lifetimes, &[reserved("Standard_D2s_v5", 1)], 1);
    assert_eq!((invoice.lines[0].seconds, invoice.lines[0].covered_seconds), (4500, 3600));
    assert_eq!(invoice.lines[0].amount, Amount::hourly(115_000_000, 900));
    assert_eq!((invoice.reservations[0].used, invoice.reservations[0].amount.to_string()), (10_000, "0.07".into()));
}

#[test]
fn unused_reserved_hours_are_lost() {
    // Idle in the first hour, two VMs in the second: the first hour does not help.
    let lifetimes = [vm("a", "Standard_D2s_v5", HOUR, None), vm("b", "Standard_D2s_v5", HOUR, None)];
    let invoice = bill(&lifetimes, &[reserved("Standard_D2s_v5", 1)], 2);
    assert_eq!((invoice.lines[0].seconds, invoice.lines[0].covered_seconds), (7200, 3600));
    assert_eq!(invoice.reservations[0].used, 5000);
}

#[test]
fn sizes_of_a_group_share_a_reservation_by_ratio() {
    let covered = |size: &str, reservation: &str| {
        let invoice = bill(&[vm("a", size, 0, None)], &[reserved(reservation, 1)], 1);
        invoice.lines[0].covered_seconds
    };
    assert_eq!(covered("Standard_D4s_v5", "Standard_D2s_v5"), 1800);
    assert_eq!(covered("Standard_D2s_v5", "Standard_D8s_v5"), 3600);
    assert_eq!(covered("Standard_B4as_v2", "Standard_B2as_v2"), 3600 * 800 / 1596);
    assert_eq!(covered("Standard_D2as_v5", "Standard_D2s_v5"), 0, "another series");
    assert_eq!(covered("Standard_M8ms", "Standard_M8ms"), 3600, "without a ratio: its own size");
}

#[test]
fn scopes_spot_vms_and_licences_follow_the_rules() {
    let mut windows = vm("w", "Standard_D2s_v5", 0, None);
    windows.resource = Resource::Vm { size: "Standard_D2s_v5".into(), os: Os::Windows, is_spot: false };
    let invoice = bill(&[windows], &[reserved("Standard_D2s_v5", 1)], 1);
    let price = |os| Catalogue::embedded().price("Standard_D2s_v5", "westeurope", os).unwrap().on_demand;
    assert_eq!(invoice.lines[0].amount, Amount::hourly(price(Os::Windows) - price(Os::Linux), 3600));

    let mut spot = vm("s", "Standard_D2s_v5", 0, None);
    spot.resource = Resource::Vm { size: "Standard_D2s_v5".into(), os: Os::Linux, is_spot: true };
    let line = &bill(&[spot], &[reserved("Standard_D2s_v5", 1)], 1).lines[0];
    assert_eq!((line.meter.as_str(), line.covered_seconds), ("Standard_D2s_v5 Spot", 0));
    assert!(line.amount < Amount::hourly(price(Os::Linux), 3600) && line.is_priced);

    let mut elsewhere = reserved("Standard_D2s_v5", 1);
    elsewhere.scope = Scope::ResourceGroup { subscription: String::new(), name: "other".into() };
    assert_eq!(bill(&[vm("a", "Standard_D2s_v5", 0, None)], &[elsewhere], 1).lines[0].covered_seconds, 0);
}

#[test]
fn control_planes_disks_and_unknown_sizes_have_their_lines() {
    let with = |id: &str, resource| Lifetime { resource, ..vm(id, "", 0, None) };
    let lifetimes = [
        with("free", Resource::Service { name: "control-plane-free".into() }),
        with("paid", Resource::Service { name: "control-plane-standard".into() }),
        with("disk", Resource::Disk { kind: DiskKind::PremiumSsd, gib: 100 }),
        vm("unknown", "Standard_Z1", 0, None),
    ];
    let invoice = bill(&lifetimes, &[], 730);
    let found: Vec<_> =
        invoice.lines.iter().map(|line| (line.meter.as_str(), line.amount.to_string(), line.is_priced)).collect();
    let wanted = [
        ("Premium_LRS P10", "21.68", true),
        ("Standard_Z1", "0.00", false),
        ("control-plane-free", "0.00", true),
        ("control-plane-standard", "73.00", true),
    ];
    assert_eq!(found, wanted.map(|(meter, amount, is_priced)| (meter, amount.to_owned(), is_priced)));
    assert_eq!(invoice.total().to_string(), "94.68");
}

#[test]
fn a_forecast_goes_on_with_what_runs_now() {
    let lifetimes = [vm("a", "Standard_D2s_v5", 0, None), vm("b", "Standard_D2s_v5", 0, Some(HOUR))];
    let period = Period { from: 0, to: 10 * HOUR };
    let seconds = |now| invoice(Catalogue::embedded(), &lifetimes, &[], period, now).lines[0].seconds;
    assert_eq!((seconds(2 * HOUR), seconds(period.to)), (3 * 3600, 11 * 3600));
}

/// A small generator, so that a failure repeats (xorshift).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// Scales pools at random times and keeps the true lifetimes; the ledger sees events that are lost in crashes, repeated
/// after them, and out of order.
fn simulate_month(random: &mut Random, period: Period) -> (Vec<Lifetime>, Ledger) {
    const SIZES: [&str; 4] = ["Standard_D2s_v5", "Standard_E4s_v5", "Standard_F8s_v2", "Standard_D2as_v5"];
    let mut truth = Vec::<Lifetime>::new();
    let mut running = Vec::<usize>::new();
    let mut ledger = Ledger::default();
    // Events that are sent and not yet recorded.
    let mut unsent: Vec<Event> = Vec::new();
    let mut now = period.from - 5 * HOUR;
    while now < period.to + 5 * HOUR {
        let target = 950 + random.below(100) as usize;
        while running.len() < target {
            let at = truth.len();
            let mut begun = vm(&format!("vm-{at}/1"), SIZES[at % SIZES.len()], now + random.below(60) as i64, None);
            begun.owner.pool = format!("pool{}", at % 7);
            unsent.push(Event::Begin(begun.clone()));
            truth.push(begun);
            running.push(at);
        }
        while running.len() > target {
            let at = running.swap_remove(random.below(running.len() as u64) as usize);
            let end = (now + random.below(60) as i64).max(truth[at].begin);
            truth[at].end = Some(end);
            unsent.push(Event::End { id: truth[at].id.clone(), at: end });
        }
        if random.below(20) == 0 {
            // A crash: some events were recorded, others not. The restart reports the state anew, in any order.
            ledger = ledger.lifetimes().cloned().collect();
            let may_be_unsent = |one: &&Lifetime| one.end.is_none_or(|end| end > now - 24 * HOUR);
            unsent = truth.iter().rev().filter(may_be_unsent).flat_map(events).collect();
        }
        let kept = random.below(4) as usize;
        for event in unsent.drain(kept.min(unsent.len())..) {
            ledger.record(event);
        }
        now += 600 + random.below(7200) as i64;
    }
    for event in unsent {
        ledger.record(event);
    }
    (truth, ledger)
}

fn events(lifetime: &Lifetime) -> Vec<Event> {
    let end = lifetime.end.map(|at| Event::End { id: lifetime.id.clone(), at });
    let begin = Event::Begin(Lifetime { end: None, ..lifetime.clone() });
    end.into_iter().chain([begin]).collect()
}

/// Seconds of one size in each hour of the period, by plain counting.
fn seconds_by_hour(truth: &[Lifetime], size: &str, period: Period) -> Vec<u64> {
    let mut hours = vec![0; period.seconds() as usize / 3600];
    for lifetime in truth.iter().filter(|one| matches!(&one.resource, Resource::Vm { size: of, .. } if of == size)) {
        let from = lifetime.begin.max(period.from);
        let to = lifetime.end.unwrap_or(period.to).min(period.to);
        let mut at = from;
        while at < to {
            let next = ((at / HOUR + 1) * HOUR).min(to);
            hours[((at - period.from) / HOUR) as usize] += (next - at) as u64;
            at = next;
        }
    }
    hours
}

#[test]
fn a_month_with_a_thousand_vms_costs_the_sum_of_their_lifetimes() {
    for seed in [1, 2026] {
        let period = Period::parse_month("2026-11").unwrap();
        let (truth, ledger) = simulate_month(&mut Random(seed), period);
        let reservations = [reserved("Standard_D2s_v5", 250), reserved("Standard_E4s_v5", 100)];
        let invoice = invoice(Catalogue::embedded(), ledger.lifetimes(), &reservations, period, period.to);

        let mut naive: BTreeMap<&str, (u64, u64, Amount)> = BTreeMap::new();
        let sizes =
            [("Standard_D2s_v5", 250), ("Standard_E4s_v5", 100), ("Standard_F8s_v2", 0), ("Standard_D2as_v5", 0)];
        for (size, quantity) in sizes {
            let hours = seconds_by_hour(&truth, size, period);
            let seconds = hours.iter().sum();
            let covered: u64 = hours.iter().map(|used| (*used).min(quantity * 3600)).sum();
            let price = Catalogue::embedded().price(size, "westeurope", Os::Linux).unwrap().on_demand;
            naive.insert(size, (seconds, covered, Amount::hourly(price, seconds - covered)));
        }
        let mut found: BTreeMap<&str, (u64, u64, Amount)> = BTreeMap::new();
        for line in &invoice.lines {
            let sum = found.entry(&line.meter).or_default();
            *sum = (sum.0 + line.seconds, sum.1 + line.covered_seconds, sum.2 + line.amount);
        }
        assert_eq!(found, naive, "seed {seed}");
        assert!(truth.len() > 3000, "{} lifetimes", truth.len());
        let by_pool = invoice.by(|line| line.owner.pool.clone());
        let usage: Amount = invoice.lines.iter().map(|line| line.amount).sum();
        assert_eq!((by_pool.len(), by_pool.into_values().sum::<Amount>()), (7, usage));
    }
}

#[test]
fn events_count_once_in_any_order() {
    let begin = vm("a", "Standard_D2s_v5", 10, None);
    let end = |at| Event::End { id: "a".into(), at };
    let late = Lifetime { begin: 30, ..begin.clone() };
    let events = [Event::Begin(begin.clone()), end(50), Event::Begin(late), end(70)];
    let orders = [[0, 1, 2, 3], [3, 2, 1, 0], [1, 3, 0, 2], [2, 0, 3, 1]];
    for order in orders {
        let mut ledger = Ledger::default();
        for at in order.into_iter().chain(order) {
            ledger.record(events[at].clone());
        }
        let found: Vec<_> = ledger.lifetimes().map(|one| (one.begin, one.end)).collect();
        assert_eq!(found, [(10, Some(50))], "{order:?}");
        assert_eq!(ledger.record(end(50)), None, "nothing new to store");
    }
}
