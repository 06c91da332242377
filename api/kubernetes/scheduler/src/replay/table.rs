//! The CSV files of a trace, as people and spreadsheets save them. Each error names the line.

use kelson_common::duration::GoDuration;
use kelson_common::text::closest;
use kelson_wire::kube::{quantity, timestamp};

/// Lines in which the header is looked for. Those above it are a title.
const MAX_TITLE_LINES: usize = 20;
const MAX_COLUMNS: usize = 256;
/// Longest time in seconds: 300 years, so that seconds since 1970 fit.
const MAX_SECONDS: f64 = 1e10;
/// Characters of a value that an error repeats.
const MAX_QUOTED: usize = 60;

/// A table whose columns are found by name.
pub(super) struct Table<'a> {
    /// The text from the header on.
    text: &'a str,
    header_line: usize,
    separator: char,
    columns: Vec<String>,
}

/// One row of a [`Table`].
pub(super) struct Row<'a> {
    table: &'a Table<'a>,
    line: usize,
    record: &'a csv::StringRecord,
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
                let name = |field| unquoted(field).to_lowercase().replace([' ', '-'], "_");
                let columns: Vec<String> = line.split(separator).take(MAX_COLUMNS).map(name).collect();
                if columns.len() > 1 && columns.iter().any(|column| keys.contains(&column.as_str())) {
                    return Some(Table { text: &text[offset..], header_line: at + 1, separator, columns });
                }
            }
            offset += line.len();
        }
        None
    }

    pub fn has(&self, column: &str) -> bool {
        self.columns.iter().any(|have| have == column)
    }

    /// Checks the header. Returns the columns that are unknown, and resemble no missing one.
    pub fn check_columns(&self, required: &[&str], optional: &[&str]) -> Result<Vec<&str>, String> {
        let line = self.header_line;
        let known = || required.iter().chain(optional).copied();
        let mut unknown = Vec::new();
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
                return Err(format!("line {line}: unknown column {column:?}; rename it to {meant}, or remove it"));
            }
            unknown.push(column.as_str());
        }
        match required.iter().find(|name| !self.has(name)) {
            Some(name) => Err(format!("line {line}: the column {name} is missing")),
            None => Ok(unknown),
        }
    }

    /// Calls `read` with each row that is neither empty nor a comment.
    pub fn each_row(&self, read: &mut dyn FnMut(&Row<'_>) -> Result<(), String>) -> Result<(), String> {
        let mut builder = csv::ReaderBuilder::new();
        let mut reader = builder.delimiter(self.separator as u8).flexible(true).from_reader(self.text.as_bytes());
        let width = self.columns.iter().rposition(|column| !column.is_empty()).map_or(0, |last| last + 1);
        let mut record = csv::StringRecord::new();
        while reader.read_record(&mut record).map_err(|error| error.to_string())? {
            // The position of a record is before the empty lines above it.
            let (offset, line) = record.position().map_or((0, 1), |at| (at.byte() as usize, at.line() as usize));
            let empty_lines = self.text.bytes().skip(offset).take_while(|byte| *byte == b'\n').count();
            let line = self.header_line + line + empty_lines - 1;
            if record.as_slice().contains('\n') {
                return Err(format!("line {line}: a quote is not closed in this line"));
            }
            let is_comment = record.len() < width && record.as_slice().starts_with('#');
            if is_comment || record.as_slice().trim().is_empty() {
                continue;
            }
            if record.len() < width || record.iter().skip(width).any(|field| !field.trim().is_empty()) {
                return Err(format!("line {line}: {} fields, but the header has {width}", record.len()));
            }
            read(&Row { table: self, line, record: &record })?;
        }
        Ok(())
    }
}

impl Row<'_> {
    /// Returns an error about one value. `why` continues the sentence.
    pub fn error(&self, column: &str, why: &str) -> String {
        let value: String = self.text(column).chars().take(MAX_QUOTED).collect();
        format!("line {}, column {column}: {value:?} {why}", self.line)
    }

    /// Empty if the table lacks the column.
    pub fn text(&self, column: &str) -> &str {
        let at = self.table.columns.iter().position(|have| have == column);
        at.and_then(|at| self.record.get(at)).map_or("", unquoted)
    }

    /// Fails if one of the columns has no value.
    pub fn require(&self, columns: &[&str]) -> Result<(), String> {
        let empty = columns.iter().find(|column| self.text(column).is_empty());
        empty.map_or(Ok(()), |column| Err(format!("line {}, column {column}: the value is missing", self.line)))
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

    pub fn number(&self, column: &str, most: f64) -> Result<Option<f64>, String> {
        let parse = |text: &str| text.parse().ok().filter(|number| (0.0..=most).contains(number));
        self.parse(column, &format!("a number from 0 to {most}"), parse)
    }

    pub fn whole(&self, column: &str, least: i64, most: i64) -> Result<Option<i64>, String> {
        let parse = |text: &str| {
            let number = text.parse::<f64>().ok().filter(|number| number.fract() == 0.0)? as i64;
            (least..=most).contains(&number).then_some(number)
        };
        self.parse(column, &format!("a whole number from {least} to {most}"), parse)
    }

    /// Returns thousandths of a CPU.
    pub fn cpu(&self, column: &str) -> Result<Option<i64>, String> {
        let parse = |text: &str| quantity::millis(text).filter(|millis| (0..=1 << 30).contains(millis));
        self.parse(column, "a number of CPUs, such as 4 or 500m", parse)
    }

    /// Returns bytes. A number without a unit is refused: exports have bytes, kilobytes or megabytes.
    pub fn memory(&self, column: &str) -> Result<Option<i64>, String> {
        let parse = |text: &str| {
            let bytes = quantity::units(text.replace(' ', "").trim_end_matches('B'))?;
            let has_unit = text.ends_with(char::is_alphabetic);
            (bytes == 0 || has_unit && (1_000_000..1 << 50).contains(&bytes)).then_some(bytes)
        };
        self.parse(column, "an amount of memory with a unit, such as 16Gi", parse)
    }

    /// Returns milliseconds.
    pub fn duration(&self, column: &str) -> Result<Option<u64>, String> {
        self.parse(column, "a time such as 90 (seconds), 1h30m or 1:30:00", millis)
    }

    /// Returns milliseconds since 1970 if the value is a date with a time. Without a zone it is in UTC.
    pub fn date(&self, column: &str) -> Option<u64> {
        let text = self.text(column).replace(' ', "T");
        ["", "Z", ":00Z"].iter().find_map(|rest| date_millis(&format!("{text}{rest}")))
    }

    pub fn flag(&self, column: &str) -> Result<Option<bool>, String> {
        self.parse(column, "yes or no", |text| match text.to_lowercase().as_str() {
            "yes" | "y" | "true" | "1" => Some(true),
            "no" | "n" | "false" | "0" => Some(false),
            _ => None,
        })
    }
}

/// Parses a time of RFC 3339 into milliseconds since 1970.
pub(super) fn date_millis(text: &str) -> Option<u64> {
    let since = timestamp::parse(text)?.duration_since(std::time::UNIX_EPOCH).ok()?;
    (since.as_secs_f64() <= MAX_SECONDS).then_some(since.as_millis() as u64)
}

fn millis(text: &str) -> Option<u64> {
    let go = |text: &str| Some(GoDuration::parse(text).ok()?.non_negative()?.as_secs_f64());
    // Days come first: `2d12h`, or Slurm's `2-12:00:00`.
    let (days, text) = match text.split_once(if text.contains(':') { '-' } else { 'd' }) {
        Some((days, rest)) => (go(&format!("{days}s"))?, if rest.is_empty() { "0" } else { rest }),
        None => (0.0, text),
    };
    let seconds = match text.splitn(4, ':').collect::<Vec<_>>()[..] {
        [hours, minutes, seconds] => go(&format!("{hours}h{minutes}m{seconds}s"))?,
        _ => text.parse::<f64>().ok().filter(|_| days == 0.0).or_else(|| go(text))?,
    };
    let seconds = seconds + 86_400.0 * days;
    (0.0..=MAX_SECONDS).contains(&seconds).then(|| (seconds * 1000.0).round() as u64)
}
