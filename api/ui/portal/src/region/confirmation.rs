//! Makes sure that a form changes exactly what its page has shown the cost of.
//!
//! The page follows its fields with a delay. The form therefore sends the fields and the values that the page was made
//! for, and a difference leads to a new page instead of a change.

use maud::{Html, html};

use crate::query::Query;
use crate::reply::Reply;

/// The hidden field with the values that a page was made for.
pub fn shown(values: &[(&str, String)]) -> Html {
    let values: Query = values.iter().map(|(name, value)| (name.to_string(), value.clone())).collect();
    html! { input type="hidden" name="shown" value=(values.to_url("").trim_start_matches('?')); }
}

/// The first button of the form, so that Enter in a field changes nothing. It is visible only without scripts.
pub fn update_button() -> Html {
    html! { button.update type="submit" { "Estimate cost" } }
}

/// The way back to the page at `path`, if a field was changed after the page was made.
pub fn outdated(form: &Query, path: &str) -> Option<Reply> {
    let is_current = Query::parse(form.get("shown")).pairs().all(|(name, value)| form.get(name) == value);
    (!is_current).then(|| Reply::Redirect(form.with("shown", "").to_url(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_whose_cost_was_not_shown_leads_to_a_new_review() {
        let after = |count: &str| outdated(&Query::parse(&format!("do=scale&count={count}&shown=count%3D3")), "/c");
        assert!(after("3").is_none());
        assert!(matches!(after("30"), Some(Reply::Redirect(to)) if to == "/c?do=scale&count=30"));
    }
}
