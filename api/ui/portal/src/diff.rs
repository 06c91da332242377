//! The lines that differ between two texts.

use std::time::{Duration, Instant};

use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};

/// Lines of context around a change.
const CONTEXT: usize = 3;
/// Longest search for the smallest difference. What is not compared by then is shown as one block of changes. The
/// memory of the search is linear in the number of lines.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(200);

/// One line of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiffLine<'a> {
    Same(&'a str),
    Removed(&'a str),
    Added(&'a str),
    /// Equal lines were left out here.
    Gap,
}

/// Compares two texts line by line, with three equal lines around each change.
pub fn lines<'a>(before: &'a str, after: &'a str) -> Vec<DiffLine<'a>> {
    let old: Vec<&str> = before.lines().collect();
    let new: Vec<&str> = after.lines().collect();
    let operations = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(Instant::now() + SEARCH_TIMEOUT));
    let changes = operations.iter().flat_map(|operation| operation.iter_changes(&old, &new));
    let all = changes.map(|change| match change.tag() {
        ChangeTag::Equal => DiffLine::Same(change.value()),
        ChangeTag::Delete => DiffLine::Removed(change.value()),
        ChangeTag::Insert => DiffLine::Added(change.value()),
    });
    shorten(&all.collect::<Vec<_>>())
}

/// Replaces the equal lines that are far from a change with gaps.
fn shorten<'a>(all: &[DiffLine<'a>]) -> Vec<DiffLine<'a>> {
    let is_change = |line: &DiffLine| !matches!(line, DiffLine::Same(_));
    let mut shown = Vec::new();
    for (at, line) in all.iter().enumerate() {
        let near = &all[at.saturating_sub(CONTEXT)..(at + CONTEXT + 1).min(all.len())];
        if near.iter().any(is_change) {
            shown.push(*line);
        } else if shown.last() != Some(&DiffLine::Gap) {
            shown.push(DiffLine::Gap);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_changes_with_their_surroundings() {
        let before = "a\nb\nc\nd\ne\nf\ng\nh\ni";
        let after = before.replace("e\n", "E\nnew\n");
        use DiffLine::{Added, Gap, Removed, Same};
        let expected = [
            Gap,
            Same("b"),
            Same("c"),
            Same("d"),
            Removed("e"),
            Added("E"),
            Added("new"),
            Same("f"),
            Same("g"),
            Same("h"),
            Gap,
        ];
        assert_eq!(lines(before, &after), expected);
        assert_eq!(lines(before, before), [Gap]);
        assert_eq!(lines("", "x"), [Added("x")]);
    }

    /// The complete search would take 10^10 steps.
    #[test]
    fn large_texts_without_a_common_line_are_one_block() {
        let text = |word: &str| (0..100_000).map(|number| format!("{word} {number}\n")).collect::<String>();
        let before = text("old");
        let after = text("new");
        let begun = Instant::now();
        let shown = lines(&before, &after);
        assert!(begun.elapsed() < Duration::from_secs(30));
        assert!(shown[..100_000].iter().copied().eq(before.lines().map(DiffLine::Removed)));
        assert!(shown[100_000..].iter().copied().eq(after.lines().map(DiffLine::Added)));
    }
}
