//! The table of definitions.

use kelson_tree::Value;

use crate::table::{Column, Row, Table};
use crate::validate::read::{boolean, child, has_condition, text};

pub(super) const TABLE: Table = Table::new(COLUMNS).before(37, &Table::PLAIN);

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Scope").with(|row| row.text("/spec/scope")),
    Column::string("Versions").with(served_versions),
    Column::date("Created At").with(|row| row.text("/metadata/creationTimestamp")),
    Column::string("Group").wide().with(|row| row.text("/spec/group")),
    Column::string("Kind").wide().with(|row| row.text("/spec/names/kind")),
    Column::string("ShortNames").wide().with(|row| row.strings("/spec/names/shortNames", ",").into()),
    Column::boolean("Established")
        .wide()
        .with(|row| has_condition(child(row.object, "status"), "Established", "True").into()),
];

fn served_versions(row: &Row<'_>) -> Value {
    let label = |version| [text(version, "name"), if boolean(version, "storage") { "(storage)" } else { "" }].concat();
    let mut labels: Vec<_> =
        row.list("/spec/versions").iter().filter(|one| boolean(one, "served")).map(label).collect();
    labels.sort_unstable();
    labels.join(",").into()
}
