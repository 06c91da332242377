//! Many paths of fields as one tree, so that one walk of an object finds all of them.

use std::sync::atomic::{AtomicUsize, Ordering};

use kelson_tree::{Mark, Value};

use crate::marks::Marks;

/// A set of groups of paths, one bit for each.
pub(super) type Groups = u64;

/// In a path, `*` is each item of a list or map, and `a|b` stands for both keys.
pub(super) struct PathTree {
    /// Differs for all nodes of all trees.
    number: usize,
    key: &'static str,
    /// The groups with a path that ends here, and those with one that ends here or below.
    ending: Groups,
    passing: Groups,
    children: Vec<PathTree>,
}

impl Default for PathTree {
    fn default() -> PathTree {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        PathTree { number, key: "", ending: 0, passing: 0, children: Vec::new() }
    }
}

impl PathTree {
    pub fn insert(&mut self, path: &[&'static str], group: Groups) {
        self.passing |= group;
        let [keys, rest @ ..] = path else {
            self.ending |= group;
            return;
        };
        for key in keys.split('|') {
            let at = self.children.iter().position(|child| child.key == key).unwrap_or_else(|| {
                self.children.push(PathTree { key, ..PathTree::default() });
                self.children.len() - 1
            });
            self.children[at].insert(rest, group);
        }
    }

    /// Those of the `wanted` groups of which a value has a field. With `marks`, parts remember that they have none, so
    /// `wanted` must then depend only on the gates.
    pub fn used(&self, value: &Value, wanted: Groups, marks: Option<Marks>) -> Groups {
        let mut found = self.ending & wanted;
        value.check_once(marks.map_or(Mark::NONE, |marks| marks.of(self.number)), || {
            for child in self.children.iter().filter(|child| child.passing & wanted != 0) {
                let add = |item| found |= child.used(item, wanted, marks);
                match (child.key, value) {
                    ("*", Value::Array(items)) => items.iter().for_each(add),
                    ("*", Value::Object(map)) => map.values().for_each(add),
                    (key, _) => value.get(key).into_iter().for_each(add),
                }
            }
            found == 0
        });
        found
    }

    /// Removes the fields of these groups.
    pub fn remove(&self, value: &mut Value, groups: Groups) {
        for child in self.children.iter().filter(|child| child.passing & groups != 0) {
            let below = |item| child.remove(item, groups);
            match (child.key, &mut *value) {
                ("*", Value::Array(items)) => items.iter_mut().for_each(below),
                ("*", Value::Object(map)) => map.values_mut().for_each(below),
                (key, Value::Object(map)) if child.ending & groups != 0 => drop(map.remove(key)),
                (key, value) => value.get_mut(key).into_iter().for_each(below),
            }
        }
    }
}
