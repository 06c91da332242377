//! The report as one HTML page, without scripts or other files.

use maud::{DOCTYPE, Html, html};

use super::model::{Failure, Report};
use super::summary::{OUTCOMES, printable};
use super::timeline;

/// Writes that a timeline shows before and after each step or fault.
const CONTEXT: usize = 25;

impl Report {
    /// The report as a self-contained HTML page.
    pub fn html(&self) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                    title { (self.verdict()) " · " (self.scenario) }
                    style { (Html::from_already_escaped_const(include_str!("report.css"))) }
                }
                body {
                    main {
                        (self.header())
                        @for (index, failure) in self.failures.iter().enumerate() {
                            (self.failure_section(index + 1, failure))
                        }
                        @if !self.runs.is_empty() { (self.runs_section()) }
                        @for (title, sentences) in self.omissions() {
                            section { h2 { (title) } ul { @for sentence in sentences { li { (sentence) } } } }
                        }
                    }
                }
            }
        };
        printable(&page.into_string())
    }

    fn header(&self) -> Html {
        html! {
            h1 { "kelson check: " span.failed[!self.has_passed()] { (self.verdict()) } }
            dl {
                dt { "Operator" } dd { code { (self.operator) } }
                dt { "Scenario" } dd { code { (self.scenario) } }
                dt { "Runs" } dd { (self.extent()) }
                @for note in &self.notes { dt { "Note" } dd { (note) } }
            }
            @if self.failures.len() > 1 {
                ol {
                    @for (index, failure) in self.failures.iter().enumerate() {
                        li { a href={ "#failure-" (index + 1) } { (failure.signature()) } }
                    }
                }
            }
        }
    }

    fn failure_section(&self, number: usize, failure: &Failure) -> Html {
        html! {
            section id={ "failure-" (number) } {
                h2 { "Failure " (number) }
                @for finding in &failure.findings {
                    h3 { span.badge { (finding.kind.name()) } " " (finding.message) }
                    ul {
                        li { "After: " (finding.step) }
                        @for detail in &finding.details { li { code { (detail) } } }
                        @for consequence in &finding.consequences { li { "Consequence: " (consequence) } }
                    }
                }
                dl {
                    dt { "Faults" } dd { (failure.cause()) }
                    dt { "Seen" } dd { (self.frequency(failure)) }
                    dt { "Repeat" } dd { code.command { (failure.repeat) } }
                    @if let Some(file) = &failure.log_file { dt { "Log" } dd { code { (file.display()) } } }
                }
                table.timeline {
                    tr { th.number { "time" } th { "event" } th { "subject" } th { "result" } }
                    @for line in timeline::lines(failure, CONTEXT) {
                        tr class=(line.kind.name()) {
                            td.number { (line.time) } td { (line.kind.name()) } td.text { (line.text) }
                            td { (line.result) }
                        }
                    }
                }
                @if !failure.log.is_empty() {
                    details { summary { "End of the operator's output" } pre { (failure.log) } }
                }
            }
        }
    }

    fn runs_section(&self) -> Html {
        html! {
            section {
                h2 { "Runs with faults" }
                table {
                    tr { th { "fault" } @for title in OUTCOMES { th.number { (title) } } }
                    @for (fault, counts) in self.counts() {
                        tr { td { (fault) } @for count in counts { td.number.zero[count == 0] { (count) } } }
                    }
                }
                details {
                    summary { "All runs" }
                    table {
                        tr { th { "faults" } th { "outcome" } th.number { "time" } th { "findings" } }
                        @for run in &self.runs {
                            @let failure = self.failures.iter().position(|failure| run.has(failure));
                            tr {
                                td.text { code { (run.name) } }
                                td.failed[failure.is_some()] { (OUTCOMES[run.outcome() as usize]) }
                                td.number { (format!("{:.1} s", run.duration.as_secs_f64())) }
                                td.text { a href=[failure.map(|index| format!("#failure-{}", index + 1))] { (run.remark()) } }
                            }
                        }
                    }
                }
            }
        }
    }
}
