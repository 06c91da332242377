//! Shortens a timeline for reading. Steps, faults and crashes always remain.

use super::model::{Entry, EntryKind};

pub(super) struct Line {
    pub time: String,
    pub kind: EntryKind,
    pub text: String,
    pub result: String,
}

impl EntryKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            EntryKind::Step => "step",
            EntryKind::Write => "write",
            EntryKind::Fault => "fault",
            EntryKind::Crash => "crash",
            EntryKind::Start => "start",
        }
    }
}

/// Merges repeated entries, and keeps `context` lines at both ends of each sequence of writes.
pub(super) fn lines(entries: &[Entry], context: usize) -> Vec<Line> {
    let mut lines = Vec::new();
    for sequence in entries.chunk_by(|left, right| left.kind == right.kind) {
        let repeats =
            Vec::from_iter(sequence.chunk_by(|left, right| left.text == right.text && left.result == right.result));
        if sequence[0].kind != EntryKind::Write || repeats.len() <= 2 * context + 1 {
            lines.extend(repeats.into_iter().map(merge));
            continue;
        }

        let (first, rest) = repeats.split_at(context);
        let (omitted, last) = rest.split_at(rest.len() - context);
        let text = format!("… {} more", omitted.iter().map(|repeat| repeat.len()).sum::<usize>());
        lines.extend(first.iter().copied().map(merge));
        lines.push(Line { time: String::new(), kind: EntryKind::Write, text, result: String::new() });
        lines.extend(last.iter().copied().map(merge));
    }
    lines
}

fn merge(repeats: &[Entry]) -> Line {
    let Entry { at, kind, text, result } = &repeats[0];
    let result = if repeats.len() == 1 { result.clone() } else { format!("{result} ({} times)", repeats.len()) };
    Line { time: format!("{:.2} s", at.as_secs_f64()), kind: *kind, text: text.clone(), result }
}
