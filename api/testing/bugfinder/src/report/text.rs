//! The report for a terminal. The verdict comes last, where it stays on the screen.

use super::model::{EntryKind, Failure, Report};
use super::summary::{OUTCOMES, Outcome, printable};
use super::timeline;

/// Writes that a timeline shows before and after each step or fault.
const CONTEXT: usize = 6;

/// Results of a timeline are aligned after texts of up to this many characters.
const MAX_ALIGNED: usize = 64;

/// Most runs that are listed with an error, and as unconfirmed.
const MAX_LISTED: usize = 5;

/// Most lines of what was not tried, and of what was not compared.
const MAX_OMISSIONS: usize = 12;

/// Parameters of ANSI's "select graphic rendition".
const PLAIN: &str = "";
const BOLD: &str = "1";
const RED: &str = "1;31";
const GREEN: &str = "1;32";
const YELLOW: &str = "33";

#[derive(Default)]
pub(super) struct Terminal {
    pub text: String,
    has_color: bool,
}

impl Report {
    /// The failures with their timelines, and a table of the runs. `color` adds ANSI escape sequences.
    pub fn text(&self, color: bool) -> String {
        let mut terminal = Terminal { text: String::new(), has_color: color };
        for (number, failure) in (1..).zip(&self.failures) {
            terminal.line(RED, &format!("Failure {number}: {}", failure.signature()));
            terminal.failure(self, failure);
            terminal.line(PLAIN, "");
        }
        terminal.table(self);
        for (title, sentences) in self.omissions() {
            terminal.line(BOLD, &format!("{title}:"));
            sentences.iter().take(MAX_OMISSIONS).for_each(|sentence| terminal.line(PLAIN, &format!("  {sentence}")));
            if sentences.len() > MAX_OMISSIONS {
                let rest = sentences.len() - MAX_OMISSIONS;
                terminal.line(PLAIN, &format!("  And {rest} more, which --html, --junit and -o json list."));
            }
            terminal.line(PLAIN, "");
        }

        for outcome in [Outcome::Unconfirmed, Outcome::Error] {
            for run in self.runs.iter().filter(|run| run.outcome() == outcome).take(MAX_LISTED) {
                terminal.line(YELLOW, &format!("{}: {}: {}", OUTCOMES[outcome as usize], run.name, run.remark()));
            }
        }
        for note in &self.notes {
            terminal.line(YELLOW, &format!("note: {note}"));
        }
        terminal.line(if self.has_passed() { GREEN } else { RED }, &format!("{} ({})", self.verdict(), self.extent()));
        terminal.text
    }
}

impl Terminal {
    fn line(&mut self, style: &str, text: &str) {
        let text = printable(text.trim_end());
        let is_styled = self.has_color && style != PLAIN;
        self.text += &if is_styled { format!("\x1b[{style}m{text}\x1b[0m\n") } else { text + "\n" };
    }

    pub fn failure(&mut self, report: &Report, failure: &Failure) {
        for finding in &failure.findings {
            self.line(BOLD, &format!("  {}", finding.message));
            self.line(PLAIN, &format!("    after: {}", finding.step));
            finding.details.iter().for_each(|detail| self.line(PLAIN, &format!("    {detail}")));
            finding.consequences.iter().for_each(|effect| self.line(PLAIN, &format!("    consequence: {effect}")));
        }
        self.line(PLAIN, "");

        let lines = timeline::lines(failure, CONTEXT);
        let widths = lines.iter().filter(|line| !line.result.is_empty()).map(|line| line.text.chars().count());
        let width = widths.max().unwrap_or(0).min(MAX_ALIGNED);
        for timeline::Line { time, kind, text, result } in lines {
            let (style, label) = match kind {
                EntryKind::Step => (BOLD, kind.name().to_owned()),
                EntryKind::Fault | EntryKind::Crash => (YELLOW, kind.name().to_uppercase()),
                EntryKind::Start => (PLAIN, kind.name().to_owned()),
                EntryKind::Write => (PLAIN, String::new()),
            };
            self.line(style, &format!("  {time:>8}  {label:5}  {text:width$}  {result}"));
        }
        self.line(PLAIN, "");

        self.line(PLAIN, &format!("  Faults: {}", failure.cause()));
        self.line(PLAIN, &format!("  Seen:   {}", report.frequency(failure)));
        if let Some(file) = &failure.log_file {
            self.line(PLAIN, &format!("  Log:    {}", file.display()));
        }
        self.line(PLAIN, &format!("  Repeat: {}", failure.repeat));
    }

    fn table(&mut self, report: &Report) {
        let counts = report.counts();
        let Some(longest) = counts.keys().map(|fault| fault.len()).max() else { return };
        let width = longest.max("FAULT".len());
        self.line(BOLD, &format!("{:width$}  {}", "FAULT", OUTCOMES.join("  ").to_uppercase()));
        for (fault, counts) in counts {
            let cells = counts.iter().zip(OUTCOMES).map(|(count, title)| format!("{count:>0$}", title.len()));
            self.line(PLAIN, &format!("{fault:width$}  {}", Vec::from_iter(cells).join("  ")));
        }
        self.line(PLAIN, "");
    }
}
