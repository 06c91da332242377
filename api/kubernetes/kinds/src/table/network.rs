//! The parts of views that Services and their endpoints share.

use kelson_objects::json_view;

use super::view::{Text, or};

/// How many addresses or ports a cell names.
const SHOWN: usize = 3;

#[json_view]
pub(crate) struct PortView<'a> {
    pub port: Option<i64>,
    pub node_port: i64,
    pub protocol: Text<'a>,
    pub name: Option<Text<'a>>,
}

#[json_view]
pub(crate) struct AddressView<'a> {
    pub ip: Text<'a>,
    pub hostname: Text<'a>,
}

/// The first few of a list, and how many more there are.
pub(crate) fn shorten(items: impl Iterator<Item = String>, none: &str) -> String {
    let mut shown = Vec::new();
    let mut count = 0;
    for item in items {
        count += 1;
        if count <= SHOWN {
            shown.push(item);
        }
    }
    let text = shown.join(",");
    if count > SHOWN { format!("{text} + {} more...", count - SHOWN) } else { or(&text, none).to_owned() }
}
