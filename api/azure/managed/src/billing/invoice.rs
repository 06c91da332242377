//! Invoices: every second of every lifetime, with its price.

use std::collections::BTreeMap;

use super::amount::Amount;
use super::ledger::{Lifetime, Owner, Resource};
use super::period::{Period, Timestamp};
use super::reservation::{Reservation, cover, licence};
use crate::catalogue::{Catalogue, DiskSku, Os};

/// The use of one meter by one pool.
#[derive(Clone, Debug, PartialEq)]
pub struct InvoiceLine {
    pub owner: Owner,
    pub region: String,
    /// `Standard_D4s_v5`, `Standard_D4s_v5 Windows`, `Standard_D4s_v5 Spot`, `Premium_LRS P10`,
    /// `control-plane-standard`.
    pub meter: String,
    /// All seconds, covered ones included.
    pub seconds: u64,
    /// Seconds that reservations paid for.
    pub covered_seconds: u64,
    pub amount: Amount,
    /// False where the catalogue has no price: the amount is then 0.
    pub is_priced: bool,
}

/// The price of a reservation.
#[derive(Clone, Debug, PartialEq)]
pub struct ReservationLine {
    pub id: String,
    pub size: String,
    pub region: String,
    pub quantity: u32,
    /// Seconds of the period in which it was held.
    pub seconds: u64,
    /// Share of its hours that VMs used, in ten-thousandths.
    pub used: u32,
    pub amount: Amount,
    pub is_priced: bool,
}

/// What a period costs.
#[derive(Clone, Debug, PartialEq)]
pub struct Invoice {
    pub period: Period,
    pub lines: Vec<InvoiceLine>,
    pub reservations: Vec<ReservationLine>,
}

impl Invoice {
    /// The sum of all lines.
    pub fn total(&self) -> Amount {
        let reservations = self.reservations.iter().map(|line| line.amount);
        self.lines.iter().map(|line| line.amount).chain(reservations).sum()
    }

    /// Adds usage lines of the same period.
    pub(crate) fn add_lines(&mut self, lines: impl IntoIterator<Item = InvoiceLine>) {
        for line in lines {
            let key = (&line.owner, &line.region, &line.meter);
            match self.lines.binary_search_by(|known| (&known.owner, &known.region, &known.meter).cmp(&key)) {
                Ok(place) => {
                    let known = &mut self.lines[place];
                    known.seconds += line.seconds;
                    known.covered_seconds += line.covered_seconds;
                    known.amount += line.amount;
                    known.is_priced &= line.is_priced;
                }
                Err(place) => self.lines.insert(place, line),
            }
        }
    }

    /// Sums of the usage lines by any key: cluster, pool, the value of a tag.
    pub fn by<K: Ord>(&self, key: impl Fn(&InvoiceLine) -> K) -> BTreeMap<K, Amount> {
        let mut sums = BTreeMap::new();
        for line in &self.lines {
            *sums.entry(key(line)).or_default() += line.amount;
        }
        sums
    }
}

/// The invoice of a period at a time. For a forecast `now` is the period's end: what runs now goes on running.
pub fn invoice<'a>(
    catalogue: &Catalogue,
    lifetimes: impl IntoIterator<Item = &'a Lifetime>,
    reservations: &[Reservation],
    period: Period,
    now: Timestamp,
) -> Invoice {
    let so_far = period.overlap(period.from, now);
    let used = lifetimes.into_iter().map(|lifetime| (lifetime, lifetime.within(&so_far, now)));
    let used: Vec<(&Lifetime, Period)> = used.filter(|(_, used)| used.seconds() > 0).collect();
    let coverage = cover(catalogue, &used, reservations, &so_far);
    let reservations = reservations.iter().zip(coverage.used);
    let reservations = reservations.map(|(reservation, used)| reservation_line(catalogue, reservation, &so_far, used));
    let reservations = reservations.filter(|line| line.seconds > 0).collect();

    let mut invoice = Invoice { period, lines: Vec::new(), reservations };
    let usage = used.iter().zip(coverage.covered);
    invoice.add_lines(usage.map(|((lifetime, used), covered)| usage_line(catalogue, lifetime, used, covered)));
    invoice
}

fn usage_line(catalogue: &Catalogue, lifetime: &Lifetime, used: &Period, covered_seconds: u64) -> InvoiceLine {
    let amount = price(catalogue, lifetime, used.seconds(), covered_seconds);
    InvoiceLine {
        owner: lifetime.owner.clone(),
        region: lifetime.region.clone(),
        meter: meter(catalogue, lifetime),
        seconds: used.seconds(),
        covered_seconds,
        amount: amount.unwrap_or_default(),
        is_priced: amount.is_some(),
    }
}

fn meter(catalogue: &Catalogue, lifetime: &Lifetime) -> String {
    match &lifetime.resource {
        Resource::Vm { size, os, is_spot } => {
            let os = if *os == Os::Windows { " Windows" } else { "" };
            format!("{size}{os}{}", if *is_spot { " Spot" } else { "" })
        }
        Resource::Disk { kind, gib } => {
            let tier = catalogue.disk(*kind, &lifetime.region, *gib).map_or("", |disk| disk.tier.as_str());
            format!("{} {tier}", DiskSku::name(*kind)).trim_end().to_owned()
        }
        Resource::Service { name } => name.clone(),
    }
}

/// `None` where the catalogue has no price.
fn price(catalogue: &Catalogue, lifetime: &Lifetime, seconds: u64, covered: u64) -> Option<Amount> {
    let region = &lifetime.region;
    match &lifetime.resource {
        Resource::Vm { size, os, is_spot } => {
            let price = catalogue.price(size, region, *os)?;
            // Sizes without a spot price are never cheaper than on demand.
            let hour = if *is_spot { price.spot.unwrap_or(price.on_demand) } else { price.on_demand };
            let licence = licence(catalogue, size, region, *os);
            Some(Amount::hourly(hour, seconds - covered) + Amount::hourly(licence, covered))
        }
        Resource::Disk { kind, gib } => {
            catalogue.disk(*kind, region, *gib).map(|disk| Amount::monthly(disk.per_month, seconds))
        }
        Resource::Service { name } => catalogue.service(name).map(|price| Amount::hourly(price, seconds)),
    }
}

fn reservation_line(catalogue: &Catalogue, reservation: &Reservation, period: &Period, used: u32) -> ReservationLine {
    let seconds = reservation.within(period).seconds();
    let price = catalogue.price(&reservation.size, &reservation.region, Os::Linux);
    let price = price.and_then(|price| reservation.term.price(price));
    ReservationLine {
        id: reservation.id.clone(),
        size: reservation.size.clone(),
        region: reservation.region.clone(),
        quantity: reservation.quantity,
        seconds,
        used,
        amount: Amount::hourly(price.unwrap_or_default(), seconds * u64::from(reservation.quantity)),
        is_priced: price.is_some(),
    }
}
