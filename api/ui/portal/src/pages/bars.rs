//! Bar charts of amounts that have two parts, such as spent and still to come.

use maud::{Html, html};

/// One bar. Its solid part is a share of the whole.
pub struct Bar {
    pub label: String,
    pub solid: i64,
    pub whole: i64,
    /// The amount in words.
    pub text: String,
}

/// Bars of a chart at most.
const MAX_BARS: usize = 12;

/// A chart with the first bars from left to right. `parts` names the solid part and the rest.
pub fn draw(title: &str, parts: [&str; 2], bars: &[Bar]) -> Html {
    let most = bars.iter().map(|bar| bar.whole).max().unwrap_or(0).max(1);
    let width = |amount: i64| format!("{:.2}", amount.clamp(0, most) as f64 * 100.0 / most as f64);
    html! {
        figure.bars {
            figcaption {
                b { (title) @if bars.len() > MAX_BARS { ": the " (MAX_BARS) " largest" } }
                span.key { i.solid {} (parts[0]) } span.key { i.rest {} (parts[1]) }
            }
            @for bar in bars.iter().take(MAX_BARS) {
                span.name title=(bar.label) { (bar.label) }
                svg viewBox="0 0 100 10" preserveAspectRatio="none" aria-hidden="true" {
                    rect.rest width=(width(bar.whole)) height="10" {}
                    rect.solid width=(width(bar.solid)) height="10" {}
                }
                span.n { (bar.text) }
            }
        }
    }
}
