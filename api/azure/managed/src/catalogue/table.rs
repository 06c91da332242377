//! Tables as text (RFC 4180), as people and spreadsheets save them: commas, semicolons or tabs, quotes, empty lines,
//! and a title above the header.

use kelson_common::text::decode;

use super::error::{CatalogueError, unreadable};

/// Lines above the header that are passed over, empty ones not counted.
const MAX_TITLE_LINES: usize = 10;
/// Separators of fields. The one that the header has most often is used.
const SEPARATORS: [char; 3] = [',', ';', '\t'];

/// A table whose columns are found by name.
pub struct CsvTable<'a> {
    file: &'a str,
    /// Names as the reader asked for them, with the place of each in a row.
    columns: Vec<(&'static str, usize)>,
    /// Decimal mark of its numbers: a comma where semicolons separate the fields and a number has one.
    decimal: char,
    rows: Vec<Row>,
}

struct Row {
    line: usize,
    fields: Vec<String>,
}

/// One row of a [`CsvTable`].
pub struct CsvRecord<'a> {
    table: &'a CsvTable<'a>,
    row: &'a Row,
}

impl<'a> CsvTable<'a> {
    /// Reads a file that has at least these columns, in any order.
    ///
    /// # Errors
    /// If the text cannot be decoded, a quote stays open, a column is missing, or a row has another number of fields.
    pub fn read(file: &'a str, content: &[u8], columns: &[&'static str]) -> Result<CsvTable<'a>, CatalogueError> {
        let error = |line, why| unreadable(file, line, why);
        let text = decode(content).map_err(|why| error(None, why.to_string()))?;
        // Spreadsheets on old Macs end lines with a carriage return alone.
        let text = if text.contains('\n') { text } else { text.replace('\r', "\n").into() };
        let header = text.lines().find(|line| is_header(line, columns[0])).unwrap_or_default();
        let separator = SEPARATORS.into_iter().max_by_key(|mark| header.matches(*mark).count()).unwrap_or(',');
        let mut rows = read_rows(file, &text, separator)?;
        rows.retain(|row| row.fields.iter().any(|field| !field.is_empty()));

        let find = |row: &Row, name: &str| row.fields.iter().position(|field| field.eq_ignore_ascii_case(name));
        let start = rows.iter().take(MAX_TITLE_LINES).position(|row| find(row, columns[0]).is_some());
        let Some(start) = start else {
            return Err(error(None, format!("no header line with the columns {}", columns.join(", "))));
        };
        let header = &rows[start];
        let mut places = Vec::new();
        for name in columns {
            let place = find(header, name);
            let missing = || error(Some(header.line), format!("the column {name} is missing"));
            places.push((*name, place.ok_or_else(missing)?));
        }

        let width = header.fields.len();
        let rows = rows.split_off(start + 1);
        if let Some(row) = rows.iter().find(|row| row.fields.len() != width) {
            let why = format!("{} fields, but the header has {width}", row.fields.len());
            return Err(error(Some(row.line), why));
        }
        let has_decimal_comma =
            separator != ',' && rows.iter().any(|row| row.fields.iter().any(|f| is_decimal_comma(f)));
        Ok(CsvTable { file, columns: places, decimal: if has_decimal_comma { ',' } else { '.' }, rows })
    }

    /// Its rows, in the order of the file.
    pub fn records(&'a self) -> impl Iterator<Item = CsvRecord<'a>> {
        self.rows.iter().map(|row| CsvRecord { table: self, row })
    }
}

fn is_header(line: &str, first: &str) -> bool {
    line.split(SEPARATORS).any(|field| field.trim().trim_matches('"').eq_ignore_ascii_case(first))
}

/// `0,192`: digits, one comma, digits.
fn is_decimal_comma(field: &str) -> bool {
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    field.split_once(',').is_some_and(|(whole, fraction)| digits(whole) && digits(fraction))
}

impl CsvRecord<'_> {
    /// An error about one column of this row.
    pub fn error(&self, column: &str, why: impl Into<String>) -> CatalogueError {
        let file = self.table.file.into();
        CatalogueError { file, line: Some(self.row.line), column: column.into(), why: why.into() }
    }

    /// The text of a column; empty where the table was read without it.
    pub fn text(&self, column: &str) -> &str {
        let place = self.table.columns.iter().find(|(name, _)| *name == column);
        place.map_or("", |(_, place)| &self.row.fields[*place])
    }

    /// The text of a column that must not be empty.
    ///
    /// # Errors
    /// If it is.
    pub fn required(&self, column: &str) -> Result<&str, CatalogueError> {
        Some(self.text(column))
            .filter(|text| !text.is_empty())
            .ok_or_else(|| self.error(column, "the value is missing"))
    }

    /// A decimal number in units of 10^-`digits`, or `None` for an empty field.
    ///
    /// # Errors
    /// If the field holds anything else.
    pub fn decimal(&self, column: &str, digits: u32) -> Result<Option<i64>, CatalogueError> {
        let text = Some(self.text(column)).filter(|text| !text.is_empty());
        let parsed = text.map(|text| super::decimal::parse(text, digits, self.table.decimal));
        parsed.transpose().map_err(|why| self.error(column, why))
    }

    /// A whole number, or `None` for an empty field.
    ///
    /// # Errors
    /// If the field holds anything else.
    pub fn number(&self, column: &str) -> Result<Option<u32>, CatalogueError> {
        match self.text(column) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| self.error(column, format!("{text:?} is not a whole number"))),
        }
    }

    /// `yes` or `no`.
    ///
    /// # Errors
    /// If the field holds anything else.
    pub fn flag(&self, column: &str) -> Result<bool, CatalogueError> {
        match self.text(column).to_ascii_lowercase().as_str() {
            "yes" | "true" => Ok(true),
            "no" | "false" => Ok(false),
            other => Err(self.error(column, format!("{other:?} is neither yes nor no"))),
        }
    }
}

/// Rows of fields without surrounding spaces, each with the line where it begins. `separator` is ASCII.
fn read_rows(file: &str, text: &str, separator: char) -> Result<Vec<Row>, CatalogueError> {
    // The reader takes a quote for text if a space is before it, as in `a, "b"`. Such spaces also go where the sequence
    // is inside of a quoted field; no name or number has it.
    let pieces = text.split_inclusive([separator, '\n']);
    let mut text: String =
        pieces.map(|piece| if piece.trim_start().starts_with('"') { piece.trim_start() } else { piece }).collect();
    // The reader accepts a quote that stays open. Such a quote includes this last line in its field.
    let end = text.len();
    text.push_str("\nend");
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator as u8)
        .terminator(csv::Terminator::Any(b'\n'))
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut rows = Vec::new();
    let mut last_field_line = 1;
    for record in reader.records() {
        let record = record.map_err(|error| unreadable(file, Some(last_field_line), error.to_string()))?;
        // The position of a record is before the empty lines above it.
        let (offset, line) = record.position().map_or((0, 1), |at| (at.byte() as usize, at.line() as usize));
        let empty_lines = text.as_bytes()[offset..].iter().take_while(|byte| **byte == b'\n').count();
        if offset + empty_lines > end {
            return Ok(rows);
        }
        let line = line + empty_lines;
        last_field_line = line + record.iter().rev().skip(1).map(|field| field.matches('\n').count()).sum::<usize>();
        rows.push(Row { line, fields: record.iter().map(|field| field.trim().to_owned()).collect() });
    }
    Err(unreadable(file, Some(last_field_line), "the quote that opens here is never closed".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Result<Vec<(usize, String)>, String> {
        let table = CsvTable::read("t.csv", text.as_bytes(), &["a", "b"]).map_err(|error| error.to_string())?;
        Ok(table.rows.iter().map(|row| (row.line, row.fields.join("|"))).collect())
    }

    #[test]
    fn rows_have_the_line_of_an_editor_with_every_line_end() {
        for end in ["\n", "\r\n", "\r"] {
            let found = rows(&"\na,b\n\n\n1,\"x\ny\"\n\n2,z".replace('\n', end)).unwrap();
            assert_eq!(found.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [5, 8], "{end:?}");
        }
    }

    #[test]
    fn a_quoted_field_may_have_spaces_around_it() {
        assert_eq!(rows("a, b\n \"1\", \"x, 5\"\"\" \n").unwrap(), [(2, "1|x, 5\"".into())]);
    }

    #[test]
    fn an_open_quote_is_named_with_its_own_line() {
        let error = rows("a,b\n\n\"1\n2\",\"x\n3,y\n").unwrap_err();
        assert_eq!(error, "t.csv, line 4: the quote that opens here is never closed");
    }
}
