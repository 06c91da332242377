//! Parts that many pages share.

use maud::{Html, html};

/// A table with these columns, each a name and a class; numeric ones have the class `n`.
pub fn grid(label: &str, columns: &[(&str, &str)], rows: &Html) -> Html {
    grid_with_role("group", label, columns, rows)
}

/// A [`grid`] that screen readers list among the landmarks of the page.
pub fn landmark_grid(label: &str, columns: &[(&str, &str)], rows: &Html) -> Html {
    grid_with_role("region", label, columns, rows)
}

fn grid_with_role(role: &str, label: &str, columns: &[(&str, &str)], rows: &Html) -> Html {
    html! {
        div.scroll tabindex="0" role=(role) aria-label=(label) {
            table.grid {
                thead { tr { @for (name, class) in columns { th scope="col" class=[(!class.is_empty()).then_some(class)] { (name) } } } }
                tbody { (rows) }
            }
        }
    }
}

/// Large numbers at the top of a page: label, value, explanation.
pub fn cards(cards: &[(&str, String, Html)]) -> Html {
    html! {
        div.cards { @for (label, value, more) in cards {
            div.card { div.muted { (label) } div.value { (value) } div.muted { (more) } }
        } }
    }
}

/// Says what a page could not look at, if anything.
pub fn gap(gap: Option<&str>) -> Html {
    html! { @if let Some(gap) = gap { p.notice.gap { (gap) } } }
}

/// A text, as a link if it has an address.
pub fn link(url: Option<String>, text: &str) -> Html {
    html! { @if let Some(url) = url { a href=(url) { (text) } } @else { (text) } }
}
