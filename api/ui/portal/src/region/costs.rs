//! Invoices and forecasts, by cluster, pool, tag, meter or group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelson_common::sort;
use kelson_objects::azure::{Invoice, InvoiceLine};
use maud::{Html, html};

use super::request::RegionRequest;
use super::view::{cards, grid, invoice, month};
use crate::format::{counted, number, spreadsheet_text};
use crate::live::REGION;
use crate::money::cents;
use crate::pages::bars::{self, Bar};
use crate::pages::nodes::bar;
use crate::reply::{Failure, Page, Reply};
use crate::urls::managed_url;

/// Months that can be chosen; invoices are kept for as long.
const MONTHS: i64 = 13;
/// Months in the chart.
const CHART_MONTHS: i64 = 6;

/// Cents of one name: so far, and at the end of the month.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum {
    so_far: i64,
    forecast: i64,
    seconds: u64,
}

/// Answers `/costs?month=2026-12&by=tag&tag=team`.
pub async fn page(request: &RegionRequest) -> Result<Reply, Failure> {
    let query = &request.query;
    let present = month(request.now, 0);
    let chosen = query.get_or("month", &present).to_string();
    let so_far = invoice(request, &chosen, false).await?;
    // A month that is over has no forecast.
    let forecast = if chosen == present { invoice(request, &chosen, true).await? } else { so_far.clone() };
    let tags: BTreeSet<&str> = forecast.lines().iter().flat_map(|line| line.tags().keys()).collect();
    let tag = query.get_or("tag", tags.first().copied().unwrap_or_default());
    let by = query.get("by");
    let sums = sums(&so_far, &forecast, by, tag);
    if query.get("format") == "csv" {
        let name = Some(format!("costs-{chosen}.csv"));
        return Ok(Reply::File { media_type: "text/csv; charset=utf-8", name, bytes: Bytes::from(csv(&sums, by)) });
    }
    let unpriced = so_far.lines().iter().filter(|line| line.is_priced() != Some(true)).count();
    let saved: u64 = so_far.lines().iter().map(|line| line.reserved_seconds()).sum();
    let months = by_month(request).await?;
    let parts = ["Spent", "Remaining forecast"];
    let named: Vec<Bar> = sums.iter().map(|(name, sum)| cost_bar(name, sum.so_far, sum.forecast)).collect();
    let heading =
        format!("{chosen} by {}", BY.iter().find(|(value, _)| *value == by).map_or("cluster", |(_, label)| label));
    let body = html! {
        h1 { "Costs" }
        form.tools action="/costs" data-live-form {
            label { "Month " select name="month" { @for before in 0..MONTHS { @let one = month(request.now, before); option selected[one == chosen] { (one) } } } }
            label { "By " select name="by" { @for (value, label) in BY { option value=(value) selected[*value == by] { (label) } } } }
            @if by == "tag" && !tags.is_empty() { label { "Tag " select name="tag" { @for one in &tags { option selected[*one == tag] { (one) } } } } }
            noscript { button type="submit" { "Show" } }
            span.grow {}
            a.button href=(query.with("format", "csv").to_url("/costs")) download { "CSV" }
        }
        (cards(&[
            ("Spent", cents(so_far.cents()), html! { "In US dollars, billed by the second" }),
            ("Forecast for the month", cents(forecast.cents()), html! { "At current usage" }),
            ("Covered by reservations", format!("{} h", number(usize::try_from(saved / 3600).unwrap_or(usize::MAX))), html! { "VM hours covered by reserved instances" }),
        ]))
        @if unpriced > 0 { p.notice.wrn { "! " (counted(unpriced, "line of the invoice has", "lines of the invoice have")) " no price, which the totals exclude." } }
        div.columns { (bars::draw("By month", parts, &months)) @if !named.is_empty() { (bars::draw(&heading, parts, &named)) } }
        @if by == "tag" && tags.is_empty() { p.empty { "No pool and no cluster has tags." } }
        @if sums.is_empty() { p.empty { "No usage this month." } } @else { (table(&sums, by, tag, &forecast)) }
        p.muted { "Invoices use the list prices of the region's price files." }
    };
    Ok(Reply::Page(Page { title: "Costs".into(), body, live: vec![REGION.into()] }))
}

fn cost_bar(label: &str, spent: i64, forecast: i64) -> Bar {
    Bar { label: label.into(), solid: spent, whole: forecast, text: cents(forecast) }
}

/// The sums of the last months, the present one with its forecast.
async fn by_month(request: &RegionRequest) -> Result<Vec<Bar>, Failure> {
    let mut bars = Vec::new();
    for before in 0..CHART_MONTHS {
        let name = month(request.now, before);
        let spent = invoice(request, &name, false).await?.cents();
        let forecast = if before == 0 { invoice(request, &name, true).await?.cents() } else { spent };
        bars.push(cost_bar(&name, spent, forecast));
    }
    Ok(bars)
}

/// Ways to add up, with their names.
const BY: &[(&str, &str)] =
    &[("", "cluster"), ("pool", "pool"), ("tag", "tag"), ("meter", "VM size and service"), ("group", "resource group")];

/// The name that a line counts for.
fn name(line: &InvoiceLine, by: &str, tag: &str) -> String {
    let or = |text: &str, other: &str| if text.is_empty() { other.to_string() } else { text.to_string() };
    match by {
        "pool" if line.pool().is_empty() => or(line.cluster(), "reservations"),
        "pool" => format!("{} / {}", line.cluster(), line.pool()),
        "tag" => line.tags().get(tag).unwrap_or("without this tag").into(),
        "meter" => line.meter().to_string(),
        "group" => or(line.resource_group(), "reservations"),
        _ => or(line.cluster(), "reservations"),
    }
}

/// Sums by name, the most expensive first.
fn sums(so_far: &Invoice, forecast: &Invoice, by: &str, tag: &str) -> Vec<(String, Sum)> {
    let mut sums: BTreeMap<String, Sum> = BTreeMap::new();
    for line in so_far.lines() {
        let sum = sums.entry(name(line, by, tag)).or_default();
        sum.so_far += line.cents();
        sum.seconds += line.seconds() as u64;
    }
    for line in forecast.lines() {
        sums.entry(name(line, by, tag)).or_default().forecast += line.cents();
    }
    let mut sums: Vec<(String, Sum)> = sums.into_iter().collect();
    sort::by(&mut sums, |(one, a), (other, b)| (b.forecast, b.so_far, one).cmp(&(a.forecast, a.so_far, other)));
    sums
}

fn table(sums: &[(String, Sum)], by: &str, tag: &str, invoice: &Invoice) -> Html {
    let total: i64 = sums.iter().map(|(_, sum)| sum.forecast).sum();
    let share = |sum: &Sum| u8::try_from((sum.forecast.max(0) * 100 / total.max(1)).min(100)).unwrap_or(100);
    let column = match by {
        "tag" => tag,
        "pool" => "Pool",
        "meter" => "VM size or service",
        "group" => "Resource group",
        _ => "Cluster",
    };
    let url = |name: &str| {
        let line = invoice.lines().iter().find(|line| by.is_empty() && line.cluster() == name)?;
        Some(managed_url(line.resource_group(), name))
    };
    let rows = html! { @for (name, sum) in sums {
        tr data-key=(name) {
            td { @if let Some(url) = url(name) { a href=(url) { (name) } } @else { (name) } }
            td.n { (number(usize::try_from(sum.seconds / 3600).unwrap_or(usize::MAX))) }
            td.n { (cents(sum.so_far)) }
            td.n { (cents(sum.forecast)) }
            td { (bar(share(sum))) }
        }
    } };
    let columns = [(column, ""), ("Hours", "n"), ("Spent", "n"), ("Forecast", "n"), ("Share of the forecast", "")];
    grid("Costs", &columns, &rows)
}

fn csv(sums: &[(String, Sum)], by: &str) -> String {
    let by = BY.iter().find(|(value, _)| *value == by).map_or("name", |(_, label)| *label);
    let mut text = format!("{by},hours,spent_usd,forecast_usd\r\n");
    let usd =
        |cents: i64| format!("{}{}.{:02}", if cents < 0 { "-" } else { "" }, cents.abs() / 100, cents.abs() % 100);
    for (name, sum) in sums {
        let hours = sum.seconds as f64 / 3600.0;
        text += &format!("{},{hours:.2},{},{}\r\n", spreadsheet_text(name), usd(sum.so_far), usd(sum.forecast));
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lines_add_up_by_cluster_pool_and_tag() {
        let line = |cluster: &str, pool: &str, team: &str, cents: i64| {
            let tags = if team.is_empty() { json!({}) } else { json!({ "team": team }) };
            json!({"cluster": cluster, "pool": pool, "tags": tags, "cents": cents, "seconds": 3600})
        };
        let lines = [line("a", "p", "web", 10), line("a", "q", "db", 5), line("b", "p", "web", 1), line("", "", "", 7)];
        let invoice: Invoice = serde_json::from_value(json!({ "lines": lines })).unwrap();
        let by = |by: &str| -> Vec<(String, i64)> {
            sums(&invoice, &invoice, by, "team").into_iter().map(|(name, sum)| (name, sum.forecast)).collect()
        };
        let named = |pairs: &[(&str, i64)]| -> Vec<(String, i64)> {
            pairs.iter().map(|(name, cents)| ((*name).to_string(), *cents)).collect()
        };
        assert_eq!(by(""), named(&[("a", 15), ("reservations", 7), ("b", 1)]));
        assert_eq!(by("pool"), named(&[("a / p", 10), ("reservations", 7), ("a / q", 5), ("b / p", 1)]));
        assert_eq!(by("tag"), named(&[("web", 11), ("without this tag", 7), ("db", 5)]));
    }
}
