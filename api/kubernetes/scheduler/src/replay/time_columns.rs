//! Decides what the times of a table mean where one value cannot show it. An ambiguous column is refused.

use crate::replay::dates::{self, DateOrder, SERIAL_DAYS};
use crate::replay::mapping::Unit;
use crate::replay::table::{Row, Table};

/// The columns whose values can be dates.
const MOMENTS: [&str; 5] = ["arrival", "start", "end", "submit", "eligible"];

/// Checks the columns that have no unit, and sets the order of the numbers in dates.
pub(super) fn examine(table: &mut Table<'_>) -> Result<(), String> {
    let serial = "looks like the date of a spreadsheet; save the column as dates, or add";
    refuse_if_all(table, "arrival", &|days| SERIAL_DAYS.contains(&days), serial, &["serial", "s"])?;
    let is_date =
        |number: f64| number >= 1e7 && dates::date(&number.to_string(), Some(DateOrder::YearMonthDay)).is_some();
    refuse_if_all(table, "arrival", &is_date, "looks like a date; add", &["ymd", "s"])?;

    let has_serial_dates = table.unit("arrival") == Some(Unit::Serial);
    for name in ["duration", "time_limit"] {
        let days = "looks like the days of a spreadsheet; save the column as 1:30:00, or add";
        refuse_if_all(table, name, &|number| has_serial_dates || number < 1.0, days, &["d", "s"])?;
    }
    table.date_order = date_order(table)?;
    Ok(())
}

fn remedy(table: &Table<'_>, name: &str, units: &[&str]) -> String {
    let mappings: Vec<String> = units.iter().map(|unit| format!("{name}={}:{unit}", table.column_of(name))).collect();
    format!("--job-columns {}", mappings.join(" or "))
}

/// Fails if a column without a unit has only suspect numbers, of which one is not 0.
fn refuse_if_all(
    table: &Table<'_>,
    name: &str,
    is_suspect: &dyn Fn(f64) -> bool,
    why: &str,
    units: &[&str],
) -> Result<(), String> {
    if table.unit(name).is_some() || !table.has_field(name) {
        return Ok(());
    }
    let mut error = None;
    for row in table.rows() {
        let row = row?;
        if row.text(name).is_empty() {
            continue;
        }
        match row.text(name).replace(',', ".").parse::<f64>().ok().filter(|number| is_suspect(*number)) {
            Some(number) if number > 0.0 && error.is_none() => {
                error = Some(row.error(name, &format!("{why} {}", remedy(table, name, units))));
            }
            Some(_) => {}
            None => return Ok(()),
        }
    }
    error.map_or(Ok(()), Err)
}

/// Returns the columns of a row whose values begin like 1/ or 31-, each with its reading in each order.
fn readings(table: &Table<'_>, row: &Row<'_>) -> Vec<(&'static str, [Option<u64>; 3])> {
    let may_depend = |name: &&str| {
        let text = row.text(name);
        table.unit(name).is_none()
            && text.find(['/', '-']).is_some_and(|at| at <= 2)
            && dates::date(text, None).is_none()
    };
    let read = |name| (name, DateOrder::ALL.map(|order| dates::date(row.text(name), Some(order))));
    MOMENTS.into_iter().filter(may_depend).map(read).filter(|(_, dates)| dates.iter().any(Option::is_some)).collect()
}

/// Returns the order in which all dates are valid. `None` if no date depends on one.
fn date_order(table: &Table<'_>) -> Result<Option<DateOrder>, String> {
    let mut possible = vec![0, 1, 2];
    let mut is_needed = false;
    for row in table.rows() {
        let row = row?;
        for (name, dates) in readings(table, &row) {
            is_needed = true;
            possible.retain(|order| dates[*order].is_some());
            if possible.is_empty() {
                return Err(row.error(name, "has day and month in another order than the dates above it"));
            }
        }
    }

    for row in table.rows().take_while(|_| is_needed && possible.len() > 1) {
        let row = row?;
        for (name, dates) in readings(table, &row) {
            if possible.iter().any(|order| dates[*order] != dates[possible[0]]) {
                let units: Vec<&str> = possible.iter().map(|order| DateOrder::ALL[*order].name()).collect();
                let mut why = "is ambiguous; write dates as 2026-01-31".to_string();
                // No mapping applies to the output of sacct.
                why.extend(table.has_field("arrival").then(|| format!(", or add {}", remedy(table, name, &units))));
                return Err(row.error(name, &why));
            }
        }
    }
    Ok(is_needed.then(|| DateOrder::ALL[possible[0]]))
}
