//! The CSV files of a trace, as people and spreadsheets save them. Each error names the line.

use kelson_common::text::closest;
use kelson_wire::kube::quantity;

use crate::replay::dates::{self, DateOrder};
use crate::replay::mapping::{Mapping, Source, Unit, normalized};

/// Lines in which the header is looked for. Those above it are a title.
pub(super) const MAX_TITLE_LINES: usize = 20;
const MAX_COLUMNS: usize = 256;
/// Characters of a value that an error repeats.
const MAX_QUOTED: usize = 60;
/// The remedy for a file with other columns.
pub(super) const MAP: &str = "map the columns with --job-columns or --node-columns";
const MOMENT: &str = "a time such as 90 (seconds), 1h30m or 1:30:00, or a date such as 2026-01-31 08:00:00; a mapping \
                      of columns can add a unit such as ms";
/// What other programs write for a missing value.
const MISSING: [&str; 8] = ["nan", "nat", "none", "null", "n/a", "na", "unknown", "-"];

/// A table whose columns are found by name.
pub(super) struct Table<'a> {
    /// The text from the header on.
    text: &'a str,
    pub header_line: usize,
    separator: char,
    columns: Vec<String>,
    /// What rows can be asked for.
    fields: Vec<Field>,
    /// Applies to the columns without a unit.
    pub date_order: Option<DateOrder>,
}

struct Field {
    source: Source,
    /// Position of the column.
    at: Option<usize>,
    /// Whether [`MISSING`] applies.
    is_foreign: bool,
}

/// One row of a [`Table`].
pub(super) struct Row<'a> {
    table: &'a Table<'a>,
    line: usize,
    record: csv::StringRecord,
}

/// A date as the time since 1970, or a time since the start of a trace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub millis: u64,
    pub is_date: bool,
}

fn unquoted(field: &str) -> &str {
    field.trim().trim_matches('"').trim()
}

/// Whether a column extends a name, or has a word that abbreviates it: `gpu_count` for `gpus`.
fn resembles(column: &str, name: &str) -> bool {
    let abbreviates = |word: &str| word.len() >= 3 && name.starts_with(word.trim_end_matches('s'));
    column.starts_with(name) || !name.contains('_') && column.split('_').any(abbreviates)
}

impl<'a> Table<'a> {
    /// Finds the first line with several columns of which one is in `keys`. Lines end with a line feed.
    pub fn find(text: &'a str, keys: &[&str]) -> Option<Table<'a>> {
        let mut offset = 0;
        for (at, line) in text.split_inclusive('\n').take(MAX_TITLE_LINES).enumerate() {
            for separator in [',', ';', '\t', '|'] {
                let name = |field| normalized(unquoted(field));
                let columns: Vec<String> = line.split(separator).take(MAX_COLUMNS).map(name).collect();
                if columns.len() > 1 && columns.iter().any(|column| keys.contains(&column.as_str())) {
                    let text = &text[offset..];
                    return Some(Table {
                        text,
                        header_line: at + 1,
                        separator,
                        columns,
                        fields: Vec::new(),
                        date_order: None,
                    });
                }
            }
            offset += line.len();
        }
        None
    }

    pub fn has(&self, column: &str) -> bool {
        self.columns.iter().any(|have| have == column)
    }

    /// Lets rows be asked for these columns, as far as the table has them and no mapping has taken the names.
    pub fn select(&mut self, names: &[&'static str], is_foreign: bool) {
        for &name in names {
            let Some(at) = self.position(name) else { continue };
            match self.fields.iter_mut().find(|field| field.source.name == name) {
                // The mapping has given only a default.
                Some(field) => field.at = field.at.or(Some(at)),
                None => {
                    let source = Source { name, column: name.into(), ..Source::default() };
                    self.fields.push(Field { source, at: Some(at), is_foreign });
                }
            }
        }
    }

    /// Lets rows be asked for the names of a mapping.
    pub fn map(&mut self, mapping: &Mapping) -> Result<(), String> {
        let place = format!("line {}, {}", self.header_line, mapping.subject.flag());
        for column in mapping.columns() {
            match self.columns.iter().filter(|have| *have == column).count() {
                0 => return Err(format!("{place}: no column {column:?}; there are {}", self.columns.join(", "))),
                1 => {}
                _ => return Err(format!("{place}: the column {column:?} is there twice")),
            }
        }
        for source in &mapping.sources {
            self.fields.push(Field { source: source.clone(), at: self.position(&source.column), is_foreign: true });
        }
        Ok(())
    }

    fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|have| !have.is_empty() && have == column)
    }

    fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.source.name == name)
    }

    pub fn has_field(&self, name: &str) -> bool {
        self.field(name).is_some()
    }

    pub fn unit(&self, name: &str) -> Option<Unit> {
        self.field(name)?.source.unit
    }

    /// Returns the name that a field has in the file.
    pub fn column_of<'b>(&'b self, name: &'b str) -> &'b str {
        self.field(name).and_then(|field| field.at).map_or(name, |at| &self.columns[at])
    }

    /// Returns the columns that are not read.
    pub fn unused(&self) -> Vec<&str> {
        let is_unused = |at: &usize| !self.columns[*at].is_empty() && self.fields.iter().all(|one| one.at != Some(*at));
        (0..self.columns.len()).filter(is_unused).map(|at| self.columns[at].as_str()).collect()
    }

    /// Fails if a column is missing, is there twice, or resembles a missing one.
    pub fn check_columns(&self, required: &[&str], optional: &[&str]) -> Result<(), String> {
        let line = self.header_line;
        let known = || required.iter().chain(optional).copied();
        for (at, column) in self.columns.iter().enumerate().filter(|(_, column)| !column.is_empty()) {
            if self.columns[..at].contains(column) {
                return Err(format!("line {line}: the column {column:?} is there twice"));
            }
            if known().any(|name| name == column) {
                continue;
            }
            let missing = || known().filter(|name| *name != "name" && !self.has(name));
            let extended = missing().find(|name| resembles(column, name));
            if let Some(meant) = extended.or_else(|| closest(column, missing())) {
                return Err(format!(
                    "line {line}: unknown column {column:?}; rename it to {meant}, remove it, or {MAP}"
                ));
            }
        }
        match required.iter().find(|name| !self.has(name)) {
            Some(name) => Err(format!("line {line}: the column {name} is missing; add it, or {MAP}")),
            None => Ok(()),
        }
    }

    /// Returns the rows that are neither empty nor a comment.
    pub fn rows(&self) -> impl Iterator<Item = Result<Row<'_>, String>> {
        let mut builder = csv::ReaderBuilder::new();
        let reader = builder.delimiter(self.separator as u8).flexible(true).from_reader(self.text.as_bytes());
        reader.into_records().filter_map(|record| {
            record.map_err(|error| error.to_string()).and_then(|record| self.row(record)).transpose()
        })
    }

    fn row(&self, record: csv::StringRecord) -> Result<Option<Row<'_>>, String> {
        let width = self.columns.iter().rposition(|column| !column.is_empty()).map_or(0, |last| last + 1);
        // The position of a record is before the empty lines above it.
        let (offset, line) = record.position().map_or((0, 1), |at| (at.byte() as usize, at.line() as usize));
        let empty_lines = self.text.as_bytes().iter().skip(offset).take_while(|byte| **byte == b'\n').count();
        let line = self.header_line + line + empty_lines - 1;
        if record.as_slice().contains('\n') {
            return Err(format!("line {line}: a quote is not closed in this line"));
        }
        let is_comment = record.len() < width && record.as_slice().starts_with('#');
        if is_comment || record.as_slice().trim().is_empty() {
            return Ok(None);
        }
        if record.len() < width || record.iter().skip(width).any(|field| !field.trim().is_empty()) {
            return Err(format!("line {line}: {} fields, but the header has {width}", record.len()));
        }
        Ok(Some(Row { table: self, line, record }))
    }
}

impl Row<'_> {
    /// Returns an error about one value. `why` continues the sentence.
    pub fn error(&self, column: &str, why: &str) -> String {
        let value: String = self.text(column).chars().take(MAX_QUOTED).collect();
        format!("line {}, column {}: {value:?} {why}", self.line, self.table.column_of(column))
    }

    pub fn has_field(&self, column: &str) -> bool {
        self.table.has_field(column)
    }

    /// Empty if the table lacks the column.
    pub fn text(&self, column: &str) -> &str {
        let Some(field) = self.table.field(column) else { return "" };
        let text = field.at.and_then(|at| self.record.get(at)).map_or("", unquoted);
        let is_missing = field.is_foreign && MISSING.iter().any(|word| word.eq_ignore_ascii_case(text));
        if text.is_empty() || is_missing { &field.source.default } else { text }
    }

    /// Fails if one of the columns has no value.
    pub fn require(&self, columns: &[&str]) -> Result<(), String> {
        let empty = columns.iter().find(|column| self.text(column).is_empty());
        let column = empty.map(|column| self.table.column_of(column));
        column.map_or(Ok(()), |column| Err(format!("line {}, column {column}: the value is missing", self.line)))
    }

    /// Parses a value with a decimal point or comma. `None` for an empty field.
    fn parse<T>(&self, column: &str, wanted: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, String> {
        let text = self.text(column);
        if text.is_empty() {
            return Ok(None);
        }
        let marks: &[char] = if self.table.separator == ';' { &[',', '.'] } else { &[','] };
        if let Some((whole, rest)) = text.trim_start_matches(['-', '+']).split_once(marks)
            && (1..=3).contains(&whole.len())
            && whole != "0"
            && rest.bytes().take_while(u8::is_ascii_digit).count() == 3
        {
            return Err(self.error(column, "is ambiguous; remove the mark for thousands, or add a fourth decimal"));
        }
        parse(&text.replace(',', ".")).map(Some).ok_or_else(|| self.error(column, &format!("is not {wanted}")))
    }

    /// The factor of the column's unit.
    fn factor(&self, column: &str) -> Option<f64> {
        match self.table.unit(column)? {
            Unit::Factor(factor) => Some(factor),
            Unit::Serial | Unit::Dates(_) => None,
        }
    }

    /// Parses a number, and applies the column's unit.
    fn scaled(&self, column: &str, text: &str) -> Option<f64> {
        let number: f64 = text.parse().ok()?;
        // Rounding keeps 700 % from becoming a little more than 7.
        Some(self.factor(column).map_or(number, |factor| (number * factor * 1e6).round() / 1e6))
    }

    pub fn number(&self, column: &str, most: f64) -> Result<Option<f64>, String> {
        let parse = |text: &str| self.scaled(column, text).filter(|number| (0.0..=most).contains(number));
        self.parse(column, &format!("a number from 0 to {most}"), parse)
    }

    pub fn whole(&self, column: &str, least: i64, most: i64) -> Result<Option<i64>, String> {
        let parse = |text: &str| {
            let number = self.scaled(column, text).filter(|number| number.fract() == 0.0)? as i64;
            (least..=most).contains(&number).then_some(number)
        };
        self.parse(column, &format!("a whole number from {least} to {most}"), parse)
    }

    /// Returns thousandths of a CPU.
    pub fn cpu(&self, column: &str) -> Result<Option<i64>, String> {
        if self.factor(column).is_some() {
            return Ok(self.number(column, 1e6)?.map(|cpus| (cpus * 1000.0).round() as i64));
        }
        let parse = |text: &str| quantity::millis(text).filter(|millis| (0..=1 << 30).contains(millis));
        self.parse(column, "a number of CPUs, such as 4 or 500m", parse)
    }

    /// Returns bytes. A number without a unit is refused: exports have bytes, kilobytes or megabytes.
    pub fn memory(&self, column: &str) -> Result<Option<i64>, String> {
        let parse = |text: &str| {
            if let Some(bytes) = self.factor(column).and_then(|_| self.scaled(column, text)) {
                return (0.0..1e15).contains(&bytes).then_some(bytes as i64);
            }
            let bytes = quantity::units(text.replace(' ', "").trim_end_matches('B'))?;
            let has_unit = text.ends_with(char::is_alphabetic);
            (bytes == 0 || has_unit && (1_000_000..1 << 50).contains(&bytes)).then_some(bytes)
        };
        self.parse(column, "an amount of memory with a unit, such as 16Gi; a mapping of columns can add one", parse)
    }

    /// Returns milliseconds.
    pub fn duration(&self, column: &str) -> Result<Option<u64>, String> {
        self.parse(column, "a time such as 90 (seconds), 1h30m or 1:30:00", |text| self.length(column, text))
    }

    fn length(&self, column: &str, text: &str) -> Option<u64> {
        self.scaled(column, text).map_or_else(|| dates::length(text), dates::from_seconds)
    }

    pub fn moment(&self, column: &str) -> Result<Option<Moment>, String> {
        let date = |millis| Moment { millis, is_date: true };
        let written = self.text(column);
        match self.table.unit(column) {
            Some(Unit::Serial) => {
                self.parse(column, "the date of a spreadsheet", |text| dates::from_serial(text.parse().ok()?).map(date))
            }
            Some(Unit::Dates(order)) => {
                let wanted = format!("a date in the order {}", order.name());
                self.parse(column, &wanted, |_| dates::date(written, Some(order)).map(date))
            }
            _ => self.parse(column, MOMENT, |text| match self.length(column, text) {
                Some(millis) => Some(Moment { millis, is_date: false }),
                None => dates::date(written, self.table.date_order).map(date),
            }),
        }
    }

    pub fn flag(&self, column: &str) -> Result<Option<bool>, String> {
        self.parse(column, "yes or no", |text| match text.to_lowercase().as_str() {
            "yes" | "y" | "true" | "1" => Some(true),
            "no" | "n" | "false" | "0" => Some(false),
            _ => None,
        })
    }
}
