//! Selection of log lines by the parameters of a request.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::kube::timestamp;

use crate::Millis;
use crate::logs::reader::{LogNext, LogReader};

/// Maximum number of lines for `tailLines`.
const MAX_TAIL: usize = 100_000;

/// Parameters of a log request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogOptions {
    pub follow: bool,
    pub previous: bool,
    pub timestamps: bool,
    pub since: Option<Millis>,
    pub tail: Option<usize>,
    pub limit: Option<usize>,
}

impl LogOptions {
    /// Parses a query. Unknown parameters are ignored.
    ///
    /// # Errors
    /// Returns a message for an invalid value.
    pub fn parse(query: &str, now: Millis) -> Result<LogOptions, String> {
        let mut options = LogOptions::default();
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            let value = percent_encoding::percent_decode_str(value).decode_utf8_lossy();
            let bad = || format!("invalid value {value:?} for {name}");
            let flag = || value.parse::<bool>().map_err(|_| bad());
            let number = || value.parse::<u64>().map_err(|_| bad());
            match name {
                "follow" => options.follow = flag()?,
                "previous" => options.previous = flag()?,
                "timestamps" => options.timestamps = flag()?,
                "sinceSeconds" => options.since = Some(now.saturating_sub(number()?.saturating_mul(1000))),
                "sinceTime" => {
                    let at = timestamp::parse(&value).ok_or_else(bad)?.duration_since(UNIX_EPOCH).map_err(|_| bad())?;
                    options.since = Some(u64::try_from(at.as_millis()).map_err(|_| bad())?);
                }
                "tailLines" => options.tail = Some(usize::try_from(number()?).map_err(|_| bad())?),
                "limitBytes" => options.limit = Some(usize::try_from(number()?).map_err(|_| bad())?),
                _ => {}
            }
        }
        Ok(options)
    }
}

/// Log reader that applies the parameters.
pub(crate) struct Tail {
    pub reader: LogReader,
    options: LogOptions,
    /// The last lines, until all existing lines were read.
    held: Option<VecDeque<(Millis, String)>>,
    released: VecDeque<(Millis, String)>,
    sent: usize,
}

impl Tail {
    pub fn new(reader: LogReader, options: LogOptions) -> Tail {
        let held = options.tail.map(|_| VecDeque::new());
        Tail { reader, options, held, released: VecDeque::new(), sent: 0 }
    }

    /// Whether `limitBytes` is reached.
    pub fn is_full(&self) -> bool {
        self.options.limit.is_some_and(|limit| self.sent >= limit)
    }

    /// Returns the next selected line.
    pub fn next(&mut self, now: Millis) -> LogNext {
        if self.is_full() {
            return LogNext::End;
        }
        loop {
            if let Some((at, line)) = self.released.pop_front() {
                return LogNext::Line(at, line);
            }
            let next = self.reader.next(now);
            match (next, &mut self.held) {
                (LogNext::Line(at, _), _) if self.options.since.is_some_and(|since| at < since) => {}
                (LogNext::Line(at, line), Some(held)) => {
                    held.push_back((at, line));
                    if held.len() > self.options.tail.unwrap_or(0).min(MAX_TAIL) {
                        held.pop_front();
                    }
                }
                (next @ LogNext::Line(..), None) => return next,
                (next, _) => match self.held.take() {
                    Some(held) if !held.is_empty() => self.released = held,
                    _ => return next,
                },
            }
        }
    }

    /// Appends a line in the requested format, and cuts it at the limit.
    pub fn render(&mut self, at: Millis, line: &str, out: &mut String) {
        let start = out.len();
        if self.options.timestamps {
            let time = timestamp::format_micro(UNIX_EPOCH + Duration::from_millis(at));
            // Writing to a string cannot fail.
            let _ = write!(out, "{time} ");
        }
        out.push_str(line);
        out.push('\n');
        let left = self.options.limit.map_or(usize::MAX, |limit| limit - self.sent.min(limit));
        if out.len() - start > left {
            let cut = (start..=start + left).rev().find(|at| out.is_char_boundary(*at)).unwrap_or(start);
            out.truncate(cut);
            self.sent += left;
        } else {
            self.sent += out.len() - start;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_read_and_bad_values_named() {
        let options = LogOptions::parse("follow=true&tailLines=5&sinceSeconds=10&x=y", 60_000).unwrap();
        assert_eq!(options, LogOptions { follow: true, tail: Some(5), since: Some(50_000), ..LogOptions::default() });
        let since = LogOptions::parse("sinceTime=1970-01-01T00%3A00%3A07Z", 0).unwrap().since;
        assert_eq!(since, Some(7_000));
        assert_eq!(LogOptions::parse("tailLines=many", 0), Err("invalid value \"many\" for tailLines".into()));
        assert!(LogOptions::parse("follow=perhaps", 0).is_err());
    }
}
