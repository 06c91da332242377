//! Mistakes in an expression, in the layout of cel-go.

/// Mistakes that are shown for one expression at most.
const MAX_SHOWN: usize = 100;
/// Longest line in bytes that is shown with a mistake.
const MAX_SNIPPET: usize = 16 << 10;

#[derive(Debug)]
pub struct Issue {
    /// In bytes from the start of the source; `None` for a mistake of the whole expression.
    pub offset: Option<usize>,
    pub message: String,
}

impl Issue {
    pub fn at(offset: usize, message: impl Into<String>) -> Issue {
        Issue { offset: Some(offset), message: message.into() }
    }

    pub fn general(message: impl Into<String>) -> Issue {
        Issue { offset: None, message: message.into() }
    }

    fn show(&self, source: &str) -> String {
        let Some((before, after)) = self.offset.and_then(|offset| source.split_at_checked(offset)) else {
            return format!("ERROR: <input>:-1:0: {}", self.message);
        };
        let left = before.rsplit('\n').next().unwrap_or_default();
        let right = after.split('\n').next().unwrap_or_default();
        let line = 1 + before.matches('\n').count();
        let column = 1 + left.chars().count();
        let head = format!("ERROR: <input>:{line}:{column}: {}", self.message);
        if source.is_empty() || left.len() + right.len() > MAX_SNIPPET {
            return head;
        }
        let dots: String = left.chars().map(|next| if next.is_ascii() { '.' } else { '\u{ff0e}' }).collect();
        let mark = if right.starts_with(|next: char| !next.is_ascii()) { '\u{ff3e}' } else { '^' };
        format!("{head}\n | {}\n | {dots}{mark}", [left, right].concat().replace('\t', " "))
    }
}

/// The first mistakes, in the order of the source.
pub fn report(source: &str, mut issues: Vec<Issue>) -> String {
    let hidden = issues.len().saturating_sub(MAX_SHOWN);
    issues.truncate(MAX_SHOWN);
    issues.sort_by_key(|issue| issue.offset);
    let rest = (hidden > 0).then(|| format!("{hidden} more errors were truncated"));
    issues.iter().map(|issue| issue.show(source)).chain(rest).collect::<Vec<_>>().join("\n")
}
