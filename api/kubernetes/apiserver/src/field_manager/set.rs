//! Sets of fields, in the form of `fieldsV1`.
//!
//! A path element is its text there: `f:replicas` for a field, `k:{"name":"web"}` for an element with keys and `v:"x"`
//! for a scalar in a set.

use kelson_tree::{Fact, Map, Mark, Text, Value};

/// The path itself within its node, where it has members below it too.
const SELF: &str = ".";
/// Bytes of the paths in a message at most. Each path repeats the keys above it.
const MAX_PATH_BYTES: usize = 1 << 20;

/// Canonical `fieldsV1` depend on nothing else.
const CANONICAL: Mark = Mark::new(Fact::FieldSet, 0);

/// A set of paths, as a tree. No child is empty.
///
/// It stands on the nodes of `fieldsV1`. A write copies those on the paths that it changes, and shares all others with
/// the stored object.
#[derive(Clone, Debug, Default)]
pub struct FieldSet {
    /// Whether the path of this node is in the set.
    pub is_member: bool,
    /// The canonical nodes of the children by their path elements. A member [`SELF`] is ignored here.
    node: Map,
}

impl PartialEq for FieldSet {
    fn eq(&self, other: &FieldSet) -> bool {
        self.is_member == other.is_member && self.nodes().eq(other.nodes())
    }
}

impl Eq for FieldSet {}

impl FieldSet {
    /// The node of a member that has nothing below it.
    pub const LEAF: FieldSet = FieldSet { is_member: true, node: Map::new() };

    /// The set of a canonical node.
    pub(super) fn of_node(node: &Value) -> FieldSet {
        let node = node.as_object().cloned().unwrap_or_default();
        FieldSet { is_member: node.is_empty() || has_self(&node), node }
    }

    /// Writes `fieldsV1`, or one of its nodes.
    pub fn into_json(mut self) -> Value {
        if !self.has_children() {
            return Value::Object(Map::new());
        }
        match (self.is_member, has_self(&self.node)) {
            (true, false) => drop(self.node.insert(SELF.into(), Value::Object(Map::new()))),
            (false, true) => drop(self.node.remove(SELF)),
            _ => {}
        }
        let node = Value::Object(self.node);
        node.set_mark(CANONICAL);
        node
    }

    /// The set of one path of field names.
    pub fn of_field<S: AsRef<str>>(names: &[S]) -> FieldSet {
        names.iter().rev().fold(FieldSet::LEAF, |below, name| below.under(name.as_ref()))
    }

    /// The same paths below a field.
    pub fn under(self, name: &str) -> FieldSet {
        let mut parent = FieldSet::default();
        parent.attach(|| field_element(name), self);
        parent
    }

    /// The children, for the marks that they remember.
    pub(super) fn node(&self) -> Value {
        Value::Object(self.node.clone())
    }

    /// The same set with its own path.
    pub fn with_self(self) -> FieldSet {
        FieldSet { is_member: true, ..self }
    }

    pub fn is_empty(&self) -> bool {
        !self.is_member && !self.has_children()
    }

    pub fn has_children(&self) -> bool {
        self.node.len() > 1 || (self.node.len() == 1 && !has_self(&self.node))
    }

    fn nodes(&self) -> impl Iterator<Item = (&Text, &Value)> {
        self.node.iter().skip(usize::from(has_self(&self.node)))
    }

    /// Sets the node below a path element, unless the node is empty.
    pub fn attach<E: Into<Text>>(&mut self, element: impl FnOnce() -> E, child: FieldSet) {
        if !child.is_empty() {
            self.node.insert(element().into(), child.into_json());
        }
    }

    /// The node below this one.
    pub fn child(&self, element: &str) -> Option<FieldSet> {
        self.node.get(element).map(FieldSet::of_node)
    }

    /// The nodes below this one, in the order of their path elements.
    pub fn children(&self) -> impl Iterator<Item = (&Text, FieldSet)> {
        self.nodes().map(|(element, node)| (element, FieldSet::of_node(node)))
    }

    /// Changes the node below a path element, if there is one. Nothing is copied unless it changes.
    fn change_child(&mut self, element: &str, change: impl FnOnce(&mut FieldSet)) {
        let Some(mut child) = self.child(element) else { return };
        change(&mut child);
        if child.is_empty() {
            self.node.remove(element);
            return;
        }
        let changed = child.into_json();
        if !self.node[element].is_same(&changed) {
            self.node[element] = changed;
        }
    }

    /// Changes the nodes below this one that have children themselves.
    pub fn change_branches(&mut self, mut change: impl FnMut(&str, &mut FieldSet)) {
        let before = self.clone();
        for (element, _) in before.children().filter(|(_, child)| child.has_children()) {
            self.change_child(element, |child| change(element, child));
        }
    }

    /// Adds the members of another set.
    pub fn add(&mut self, other: FieldSet) {
        self.is_member |= other.is_member;
        if !self.has_children() {
            self.node = other.node;
            return;
        }
        for (element, node) in other.nodes() {
            match self.node.get(element) {
                Some(own) if own.is_same(node) => {}
                Some(_) => self.change_child(element, |child| child.add(FieldSet::of_node(node))),
                None => drop(self.node.insert(element.clone(), node.clone())),
            }
        }
    }

    /// Adds the members of other sets.
    pub fn add_all(&mut self, others: impl IntoIterator<Item = FieldSet>) {
        others.into_iter().for_each(|other| self.add(other));
    }

    /// Removes the members of another set. Paths below them stay. It takes time for the smaller of the two.
    pub fn subtract(&mut self, other: &FieldSet) {
        self.is_member &= !other.is_member;
        let smaller = if other.node.len() <= self.node.len() { other } else { &self.clone() };
        for (element, _) in smaller.nodes() {
            if let Some(taken) = other.node.get(element) {
                self.change_child(element, |child| child.subtract(&FieldSet::of_node(taken)));
            }
        }
    }

    /// Removes a path of field names and everything below it.
    pub fn remove_field(&mut self, names: &[&str]) {
        match names {
            [] => *self = FieldSet::default(),
            [first, rest @ ..] => self.change_child(&field_element(first), |child| child.remove_field(rest)),
        }
    }

    /// The members that both sets have.
    pub fn intersection(&self, other: &FieldSet) -> FieldSet {
        let mut common = FieldSet { is_member: self.is_member && other.is_member, node: Map::new() };
        for (element, child) in self.children() {
            if let Some(other) = other.child(element) {
                common.attach(|| element, child.intersection(&other));
            }
        }
        common
    }

    /// Whether this set has all members of another one.
    pub fn contains(&self, other: &FieldSet) -> bool {
        (self.is_member || !other.is_member)
            && other.children().all(|(element, other)| self.child(element).is_some_and(|own| own.contains(&other)))
    }

    /// The paths up to [`MAX_PATH_BYTES`], in the form of messages: `.spec.containers[name="web"].image`. The members
    /// of a node precede those below its children.
    pub fn paths(&self) -> Vec<String> {
        let mut paths = Vec::new();
        self.collect("", &mut paths, &mut 0);
        paths
    }

    fn collect(&self, parent: &str, to: &mut Vec<String>, bytes: &mut usize) {
        for (element, _) in self.children().filter(|(_, child)| child.is_member) {
            if *bytes <= MAX_PATH_BYTES {
                let path = format!("{parent}{}", shown(element));
                *bytes += path.len();
                to.push(path);
            }
        }
        for (element, child) in self.children().filter(|(_, child)| child.has_children()) {
            if *bytes <= MAX_PATH_BYTES {
                child.collect(&format!("{parent}{}", shown(element)), to, bytes);
            }
        }
    }

    /// Reads `fieldsV1`. Path elements of unknown types are left out.
    ///
    /// # Errors
    /// A node is no object, or a path element is malformed.
    pub fn parse(fields: &Value) -> Result<FieldSet, String> {
        Ok(FieldSet { is_member: false, ..FieldSet::of_node(&canonical_node(fields)?) })
    }
}

/// [`SELF`] sorts before all path elements.
fn has_self(node: &Map) -> bool {
    node.keys().next().is_some_and(|first| first == SELF)
}

/// A node with the one spelling of each path element. Most have it, and are returned as they are.
fn canonical_node(node: &Value) -> Result<Value, String> {
    let members = match node {
        _ if node.has_mark(CANONICAL) => return Ok(node.clone()),
        Value::Object(members) if !members.is_empty() => members,
        Value::Object(_) | Value::Null => return Ok(Value::Object(Map::new())),
        _ => return Err("a set of fields must be an object".into()),
    };
    let mut children = Vec::with_capacity(members.len());
    for (element, child) in members {
        if element == SELF {
            children.push((element.clone(), Value::Object(Map::new())));
        } else if let Some(element) = canonical(element)? {
            children.push((element, canonical_node(child)?));
        }
    }
    let is_unchanged = children.len() == members.len()
        && children.iter().zip(members).all(|((element, child), sent)| element == sent.0 && child.is_same(sent.1));
    // The last spelling of a path element counts.
    let node = if is_unchanged { members.clone() } else { children.into() };
    Ok(FieldSet { is_member: has_self(&node), node }.into_json())
}

/// The path element of a field.
pub fn field_element(name: &str) -> Text {
    Text::concat(&["f:", name])
}

/// Whether Go writes a text between quotes as it is.
pub fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-./_".contains(&byte))
}

/// JSON text as Go writes it: characters with a meaning in HTML or JavaScript are escaped.
pub fn go_json(value: &Value) -> String {
    let text = value.to_string();
    if text.is_ascii() && memchr::memchr3(b'<', b'>', b'&', text.as_bytes()).is_none() {
        return text;
    }
    let escape = |text: String, character: char| text.replace(character, &format!("\\u{:04x}", u32::from(character)));
    ['<', '>', '&', '\u{2028}', '\u{2029}'].into_iter().fold(text, escape)
}

/// The one spelling of a path element by which it is compared. `None` for an unknown type.
fn canonical(element: &Text) -> Result<Option<Text>, String> {
    let malformed = || format!("parsing key as path element: {element:?} is malformed");
    let json = |text: &str| kelson_tree::parse(text.as_bytes()).map_err(|_| malformed());
    let is_one_plain_key = |keys: &str| {
        let member = keys.strip_prefix("{\"").and_then(|keys| keys.strip_suffix("\"}")?.split_once("\":\""));
        member.is_some_and(|(name, value)| is_plain(name) && is_plain(value))
    };
    let spelling = match element.split_at_checked(2) {
        Some(("f:", _)) => return Ok(Some(element.clone())),
        Some(("k:", keys)) if is_one_plain_key(keys) => return Ok(Some(element.clone())),
        Some(("v:", value)) => format!("v:{}", go_json(&json(value)?)),
        Some(("k:", keys)) => match json(keys)? {
            keys @ Value::Object(_) => format!("k:{}", go_json(&keys)),
            _ => return Err(malformed()),
        },
        Some(("i:", index)) => format!("i:{}", index.parse::<i64>().map_err(|_| malformed())?),
        Some((kind, _)) if kind.ends_with(':') => return Ok(None),
        _ => return Err(malformed()),
    };
    Ok(Some(spelling.into()))
}

/// A path element in the form of messages.
pub fn shown(element: &str) -> String {
    let json = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    match element.split_at_checked(2) {
        Some(("f:", name)) => format!(".{name}"),
        Some(("v:", value)) => format!("[={}]", json(value)),
        Some(("k:", keys)) => {
            let keys = json(keys);
            let keys = keys.as_object().into_iter().flatten().map(|(name, value)| format!("{name}={value}"));
            format!("[{}]", keys.collect::<Vec<_>>().join(","))
        }
        Some((_, index)) => format!("[{index}]"),
        None => element.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    #[test]
    fn sets_read_and_write_their_json() {
        let fields = json!({"f:spec": {"f:replicas": {}, "f:containers": {
            "k:{\"name\":\"web\"}": {".": {}, "f:image": {}},
        }}, "f:metadata": {"f:finalizers": {"v:\"x\"": {}}}});
        let set = FieldSet::parse(&fields).unwrap();
        assert_eq!(set.clone().into_json(), fields);
        let paths = [
            ".metadata.finalizers[=\"x\"]",
            ".spec.replicas",
            ".spec.containers[name=\"web\"]",
            ".spec.containers[name=\"web\"].image",
        ];
        assert_eq!(set.paths(), paths);
        let other = FieldSet::of_field(&["spec", "replicas"]);
        assert_eq!(set.intersection(&other), other);
        let mut rest = set.clone();
        rest.subtract(&other);
        assert!(set.contains(&other) && !rest.contains(&other));
        rest.add(other);
        assert_eq!(rest, set);
    }

    #[test]
    fn path_elements_have_one_spelling() {
        let set = FieldSet::parse(&json!({"k:{\"b\": 1, \"a\": \"<\"}": {}, "x:later": {}})).unwrap();
        assert_eq!(set.into_json(), json!({"k:{\"a\":\"\\u003c\",\"b\":1}": {}}));
        for malformed in [json!({"spec": {}}), json!({"k:[]": {}}), json!({"f:a": 1}), json!({"ä": {}}), json!([])] {
            assert!(FieldSet::parse(&malformed).is_err(), "{malformed}");
        }
    }
}
