//! Commands that transform text from standard input or files.

use super::print::unescape;

/// Default number of lines of `head` and `tail`.
const DEFAULT_LINES: usize = 10;

/// Long options, with the letters of their short forms.
const LONG_OPTIONS: &[(&str, char)] = &[
    ("--bytes", 'c'),
    ("--count", 'c'),
    ("--delete", 'd'),
    ("--fixed-strings", 'F'),
    ("--follow", 'f'),
    ("--ignore-case", 'i'),
    ("--invert-match", 'v'),
    ("--lines", 'l'),
    ("--quiet", 'q'),
    ("--reverse", 'r'),
    ("--silent", 'q'),
    ("--unique", 'u'),
    ("--words", 'w'),
];

/// Returns the result for the arguments and the input, or `None` if the arguments are invalid or not simulated.
pub(crate) type FilterFunction = fn(&FilterArguments<'_>, &[u8]) -> Option<FilterOutput>;

/// Standard output and exit code of a filter.
pub(crate) struct FilterOutput {
    pub content: Vec<u8>,
    pub status: i32,
}

impl FilterOutput {
    fn of(content: impl Into<Vec<u8>>) -> FilterOutput {
        FilterOutput { content: content.into(), status: 0 }
    }

    fn lines<'a>(lines: impl IntoIterator<Item = &'a str>) -> FilterOutput {
        FilterOutput::of(lines.into_iter().flat_map(|line| [line, "\n"]).collect::<String>())
    }
}

/// Parsed arguments of a filter.
#[derive(Default)]
pub(crate) struct FilterArguments<'a> {
    /// Options without a value.
    flags: Vec<&'a str>,
    /// Options with their values.
    options: Vec<(&'a str, &'a str)>,
    /// The pattern of `grep`, the program of `awk`, or the sets of `tr`.
    operands: Vec<&'a str>,
    /// Files to read instead of standard input.
    pub files: Vec<&'a str>,
    /// Whether the command waits for more input forever: `tail -f`.
    pub follows: bool,
}

impl<'a> FilterArguments<'a> {
    pub fn parse(program: &str, args: &'a [String]) -> FilterArguments<'a> {
        let takes_value: &[&str] = match program {
            "head" | "tail" => &["-n", "-c"],
            "grep" | "egrep" => &["-e"],
            "cut" => &["-d", "-f"],
            "awk" => &["-F", "-v"],
            _ => &[],
        };
        let mut parsed = FilterArguments::default();
        let mut args = args.iter().map(String::as_str);
        while let Some(arg) = args.next() {
            match arg.split_at_checked(2).filter(|(option, _)| takes_value.contains(option)) {
                Some((option, "")) => parsed.options.push((option, args.next().unwrap_or(""))),
                Some(option) => parsed.options.push(option),
                None if arg.len() > 1 && arg.starts_with('-') => parsed.flags.push(arg),
                None => parsed.files.push(arg),
            }
        }
        let operands = match program {
            "tr" => parsed.files.len(),
            "awk" | "grep" | "egrep" if parsed.value("-e").is_none() => parsed.files.len().min(1),
            _ => 0,
        };
        parsed.operands = parsed.files.drain(..operands).collect();
        parsed.follows = program == "tail" && (parsed.has('f') || parsed.has('F'));
        parsed
    }

    /// Whether the flag with this letter is set, in its short or long form.
    fn has(&self, letter: char) -> bool {
        self.flags.iter().any(|flag| match flag.starts_with("--") {
            true => LONG_OPTIONS.iter().any(|(name, short)| *short == letter && flag.starts_with(name)),
            false => flag.contains(letter),
        })
    }

    fn value(&self, wanted: &str) -> Option<&'a str> {
        self.options.iter().find(|(option, _)| *option == wanted).map(|(_, value)| *value)
    }

    /// Returns the number of lines of `head` and `tail`: `-n 1`, `-n1` or `-1`.
    fn line_count(&self) -> usize {
        let number = self.value("-n").or_else(|| self.flags.first()?.strip_prefix('-'));
        number.and_then(|number| number.parse().ok()).unwrap_or(DEFAULT_LINES)
    }

    /// Returns the number of bytes of `head -c` and `tail -c`.
    fn byte_count(&self) -> Option<usize> {
        Some(self.value("-c")?.trim_start_matches(['+', '-']).parse().unwrap_or(0))
    }
}

pub(super) fn head(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    Some(match arguments.byte_count() {
        Some(count) => FilterOutput::of(&input[..count.min(input.len())]),
        None => FilterOutput::lines(String::from_utf8_lossy(input).lines().take(arguments.line_count())),
    })
}

/// `tail`; the count `+n` starts at line or byte `n`.
pub(super) fn tail(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let first = |option: &str, count: usize, length: usize| match arguments.value(option) {
        Some(value) if value.starts_with('+') => count.saturating_sub(1).min(length),
        _ => length.saturating_sub(count),
    };
    if let Some(count) = arguments.byte_count() {
        return Some(FilterOutput::of(&input[first("-c", count, input.len())..]));
    }
    let text = String::from_utf8_lossy(input);
    Some(FilterOutput::lines(text.lines().skip(first("-n", arguments.line_count(), text.lines().count()))))
}

pub(super) fn sort(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let text = String::from_utf8_lossy(input);
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    if arguments.has('r') {
        lines.reverse();
    }
    if arguments.has('u') {
        lines.dedup();
    }
    Some(FilterOutput::lines(lines))
}

pub(super) fn uniq(_: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let text = String::from_utf8_lossy(input);
    let mut lines: Vec<&str> = text.lines().collect();
    lines.dedup();
    Some(FilterOutput::lines(lines))
}

pub(super) fn grep(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let pattern = arguments.value("-e").or(arguments.operands.first().copied())?;
    let ignores_case = arguments.has('i');
    let is_inverted = arguments.has('v');
    let is_fixed = arguments.has('F');
    let fold = |text: &str| if ignores_case { text.to_lowercase() } else { text.to_string() };
    let pattern = fold(pattern);
    let is_match = |line: &str| if is_fixed { line.contains(&pattern) } else { matches(&pattern, line) };
    let text = String::from_utf8_lossy(input);
    let found: Vec<&str> = text.lines().filter(|line| is_match(&fold(line)) != is_inverted).collect();
    let status = i32::from(found.is_empty());
    let output = if arguments.has('q') {
        FilterOutput::of("")
    } else if arguments.has('c') {
        FilterOutput::of(format!("{}\n", found.len()))
    } else {
        FilterOutput::lines(found)
    };
    Some(FilterOutput { status, ..output })
}

/// Whether a line contains the text, which `^` and `$` tie to its start and end.
fn matches(pattern: &str, line: &str) -> bool {
    let (pattern, at_end) = pattern.strip_suffix('$').map_or((pattern, false), |text| (text, true));
    match (pattern.strip_prefix('^'), at_end) {
        (Some(text), true) => line == text,
        (Some(text), false) => line.starts_with(text),
        (None, true) => line.ends_with(pattern),
        (None, false) => line.contains(pattern),
    }
}

/// `cut` with one field.
pub(super) fn cut(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let separator = arguments.value("-d").unwrap_or("\t");
    let field = arguments.value("-f")?.parse::<usize>().ok()?.saturating_sub(1);
    let text = String::from_utf8_lossy(input);
    Some(FilterOutput::lines(text.lines().map(|line| line.split(separator).nth(field).unwrap_or(""))))
}

/// `awk '{print $1}'`, also after a condition `/text/`.
pub(super) fn awk(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let (condition, action) = arguments.operands.first()?.split_once('{')?;
    let pattern = condition.trim().trim_matches('/');
    let field = action.trim_end_matches(['}', ' ', ';']).trim().strip_prefix("print")?.trim();
    let text = String::from_utf8_lossy(input);
    let lines = text.lines().filter(|line| matches(pattern, line));
    let fields: Option<Vec<&str>> = lines.map(|line| awk_field(line, field, arguments.value("-F"))).collect();
    fields.map(FilterOutput::lines)
}

/// Returns a field such as `$2` or `$NF`, or `None` for another expression with `$`.
fn awk_field<'a>(line: &'a str, field: &str, separator: Option<&str>) -> Option<&'a str> {
    let fields: Vec<&str> = match separator {
        Some(separator) => line.split(separator).collect(),
        None => line.split_whitespace().collect(),
    };
    let found = match field.strip_prefix('$') {
        Some("0") | None => Some(line),
        Some("NF") => fields.last().copied(),
        Some(number) => fields.get(number.parse::<usize>().ok()?.checked_sub(1)?).copied(),
    };
    Some(found.unwrap_or(""))
}

pub(super) fn wc(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let all = !['l', 'w', 'c'].into_iter().any(|letter| arguments.has(letter));
    let text = String::from_utf8_lossy(input);
    let counts = [
        (all || arguments.has('l'), input.iter().filter(|byte| **byte == b'\n').count()),
        (all || arguments.has('w'), text.split_whitespace().count()),
        (all || arguments.has('c'), input.len()),
    ];
    let shown: Vec<_> = counts.iter().filter(|(is_shown, _)| *is_shown).map(|(_, count)| count.to_string()).collect();
    Some(FilterOutput::of(shown.join(" ") + "\n"))
}

/// `tr a b` for single letters and ranges such as `a-z`, and `tr -d a`.
pub(super) fn tr(arguments: &FilterArguments<'_>, input: &[u8]) -> Option<FilterOutput> {
    let sets = &arguments.operands;
    let deletes = arguments.has('d');
    let text = String::from_utf8_lossy(input);
    let expand = |set: &str| {
        let letters: Vec<char> = unescape(set).chars().collect();
        match letters.as_slice() {
            [from, '-', to] => (*from..=*to).collect(),
            _ => letters,
        }
    };
    let from = expand(sets.first().copied().unwrap_or(""));
    let to = expand(sets.get(1).copied().unwrap_or(""));
    let changed = text.chars().filter_map(|letter| match from.iter().position(|other| *other == letter) {
        Some(_) if deletes => None,
        Some(at) => to.get(at).or(to.last()).copied().or(Some(letter)),
        None => Some(letter),
    });
    Some(FilterOutput::of(changed.collect::<String>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::commands::CommandKind;

    /// Runs a command whose words are separated by `~`.
    fn filter(command: &str, input: &str) -> Option<String> {
        let words: Vec<String> = command.split('~').map(String::from).collect();
        let CommandKind::Filter(filter) = CommandKind::find(&words[0])? else { return None };
        let output = filter(&FilterArguments::parse(&words[0], &words[1..]), input.as_bytes())?;
        String::from_utf8(output.content).ok()
    }

    #[test]
    fn filters_change_lines() {
        let input = "a 1\nb 2\n  HTTP/1.1 200 OK\n";
        for (command, output) in [
            ("awk~/^  HTTP/{print $2}", "200"),
            ("awk~-F/~{ print $NF; }", "a 1\nb 2\n1.1 200 OK"),
            ("grep~-v~HTTP", "a 1\nb 2"),
            ("grep~-c~2$", "1"),
            ("cut~-d ~-f~1", "a\nb\n"),
            ("head~-n1", "a 1"),
            ("tail~-2", "b 2\n  HTTP/1.1 200 OK"),
            ("wc~-l", "3"),
            ("tail~-n~+3", "  HTTP/1.1 200 OK"),
            ("tail~-c~3", "OK"),
            ("grep~-cF~^a", "0"),
            ("grep~--color~--ignore-case~^B", "b 2"),
        ] {
            assert_eq!(filter(command, input), Some(format!("{output}\n")), "{command}");
        }
        assert_eq!(filter("tr~-d~\\n", "a\nb\n").as_deref(), Some("ab"));
        assert_eq!(filter("jq~.a", input), None);
    }
}
