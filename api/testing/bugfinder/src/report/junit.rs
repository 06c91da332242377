//! The report as JUnit XML: one test case for each run. maud's elements and escapes are valid in XML too.

use maud::{Html, html};

use super::model::{Failure, Report, Run};
use super::summary::{Outcome, printable};
use super::text::Terminal;

impl Report {
    /// The report as JUnit XML. Unconfirmed runs, and those that did not reach their fault, count as skipped,
    /// as do the two lists of what was left out. An interrupted check has an error.
    pub fn junit(&self) -> String {
        let of_clean_runs = self.failures.iter().filter(|failure| !self.runs.iter().any(|run| run.has(failure)));
        let of_clean_runs = Vec::from_iter(of_clean_runs);
        let failures = self.count(Outcome::Failed) + usize::from(!of_clean_runs.is_empty());
        let is_inconclusive = of_clean_runs.is_empty() && (self.interrupted || !self.has_evidence());
        let errors = self.count(Outcome::Error) + usize::from(is_inconclusive);
        let omissions = self.omissions();
        let skipped = self.count(Outcome::Unconfirmed) + self.count(Outcome::NotReached) + omissions.len();
        let time = format!("{:.3}", self.duration.as_secs_f64());

        let document = html! {
            testsuites name="kelson check" {
                testsuite name=(self.scenario) tests=(self.runs.len() + 1 + omissions.len()) failures=(failures)
                    errors=(errors) skipped=(skipped) time=(time) {
                    "\n"
                    testcase classname=(self.scenario) name="clean runs" {
                        @if let Some(first) = of_clean_runs.first() {
                            failure message=(first.signature()) { (self.explain(&of_clean_runs)) }
                        } @else if is_inconclusive {
                            error message=(self.verdict()) {}
                        }
                    }
                    @for run in &self.runs { "\n" (self.test_case(run)) }
                    @for (title, sentences) in &omissions {
                        "\n"
                        testcase classname=(self.scenario) name=(title.to_lowercase()) {
                            skipped message=(sentences[0]) { (sentences.join("\n")) }
                        }
                    }
                    "\n"
                    system-out { (self.extent()) @for note in &self.notes { "\n" (note) } }
                }
            }
        };
        format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{}\n", printable(&document.into_string()))
    }

    fn test_case(&self, run: &Run) -> Html {
        let failures = Vec::from_iter(self.failures.iter().filter(|failure| run.has(failure)));
        html! {
            testcase classname=(self.scenario) name=(run.name) time=(format!("{:.3}", run.duration.as_secs_f64())) {
                @match run.outcome() {
                    Outcome::Passed => {}
                    Outcome::Failed => { failure message=(run.remark()) { (self.explain(&failures)) } }
                    Outcome::Unconfirmed => { skipped message={ "unconfirmed: " (run.remark()) } {} }
                    Outcome::NotReached => { skipped message="the run did not reach the place of its fault" {} }
                    Outcome::Error => { error message=(run.remark()) {} }
                }
            }
        }
    }

    fn explain(&self, failures: &[&Failure]) -> String {
        let mut terminal = Terminal::default();
        failures.iter().for_each(|failure| terminal.failure(self, failure));
        terminal.text
    }
}
