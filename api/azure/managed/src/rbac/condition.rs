//! Conditions of role assignments (Azure ABAC, version 2.0), with the attributes that AKS has for custom resources.

use super::{Action, matches};

/// Longest condition in bytes, as in Azure.
const MAX_LENGTH: usize = 8192;
/// Deepest nesting of parentheses and negations.
const MAX_DEPTH: usize = 32;
const ATTRIBUTES: &str = "@request[microsoft.containerservice/managedclusters/customresources:";

/// A parsed condition.
#[derive(Debug)]
pub struct Condition(Node);

#[derive(Debug)]
enum Node {
    All(Vec<Node>),
    Any(Vec<Node>),
    Not(Box<Node>),
    /// A pattern in lower case.
    Action(String),
    Compare(Comparison),
}

#[derive(Debug)]
struct Comparison {
    /// Whether it is about the group, and not the kind.
    is_group: bool,
    is_negated: bool,
    /// `StringEquals` has no wildcards.
    is_pattern: bool,
    /// In lower case if the operator ignores case: groups and resources have no capital letters.
    value: String,
}

impl Condition {
    /// Parses a condition.
    ///
    /// # Errors
    /// What is expected, for a mistake and for all that is not supported.
    pub fn parse(text: &str) -> Result<Condition, &'static str> {
        if text.len() > MAX_LENGTH {
            return Err("at most 8192 bytes");
        }
        let mut parser = Parser { rest: text };
        let node = parser.list(0)?;
        let is_at_end = parser.rest.trim().is_empty();
        if is_at_end { Ok(Condition(node)) } else { Err("parentheses between AND and OR, or the end") }
    }

    pub(crate) fn holds(&self, action: Action<'_>) -> bool {
        self.0.holds(action)
    }
}

impl Node {
    fn holds(&self, action: Action<'_>) -> bool {
        match (self, action) {
            (Node::All(nodes), _) => nodes.iter().all(|node| node.holds(action)),
            (Node::Any(nodes), _) => nodes.iter().any(|node| node.holds(action)),
            (Node::Not(node), _) => !node.holds(action),
            (Node::Action(pattern), _) => action.names().any(|name| matches(pattern, name)),
            (Node::Compare(wanted), Action::CustomResource { group, kind, .. }) => {
                let found = if wanted.is_group { group } else { kind };
                wanted.is_negated
                    != if wanted.is_pattern { matches(&wanted.value, found) } else { wanted.value == found }
            }
            // Other requests lack the attribute.
            (Node::Compare(_), _) => false,
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Passes over a token in any letter case, if it comes next.
    fn take(&mut self, token: &str) -> bool {
        let Some((found, rest)) = self.rest.trim_start().split_at_checked(token.len()) else { return false };
        let is_next = found.eq_ignore_ascii_case(token);
        if is_next {
            self.rest = rest;
        }
        is_next
    }

    fn expect(&mut self, token: &'static str) -> Result<(), &'static str> {
        if self.take(token) { Ok(()) } else { Err(token) }
    }

    fn quoted(&mut self) -> Result<&'a str, &'static str> {
        let parts = self.rest.trim_start().strip_prefix('\'').and_then(|rest| rest.split_once('\''));
        let (text, rest) = parts.ok_or("a text in single quotes")?;
        self.rest = rest;
        Ok(text)
    }

    /// Terms with one kind of operator between them.
    fn list(&mut self, depth: usize) -> Result<Node, &'static str> {
        let mut nodes = vec![self.term(depth)?];
        while self.take("AND") || self.take("&&") {
            nodes.push(self.term(depth)?);
        }
        if nodes.len() > 1 {
            return Ok(Node::All(nodes));
        }
        while self.take("OR") || self.take("||") {
            nodes.push(self.term(depth)?);
        }
        Ok(Node::Any(nodes))
    }

    fn term(&mut self, depth: usize) -> Result<Node, &'static str> {
        if depth > MAX_DEPTH {
            Err("less nesting")
        } else if self.take("!") || self.take("NOT") {
            Ok(Node::Not(Box::new(self.term(depth + 1)?)))
        } else if self.take("(") {
            let node = self.list(depth + 1)?;
            self.expect(")").map(|()| node)
        } else if self.take("ActionMatches") {
            self.expect("{")?;
            let pattern = self.quoted()?.to_lowercase();
            self.expect("}").map(|()| Node::Action(pattern))
        } else {
            self.comparison().map(Node::Compare)
        }
    }

    fn comparison(&mut self) -> Result<Comparison, &'static str> {
        let attribute = "ActionMatches, or the group or kind of customResources: this region has no other attributes";
        let is_known = self.take(ATTRIBUTES);
        let is_group = self.take("group]");
        if !is_known || !(is_group || self.take("kind]")) {
            return Err(attribute);
        }
        let is_text = self.take("String");
        let is_negated = self.take("Not");
        let is_pattern = self.take("Like");
        if !is_text || !(is_pattern || self.take("Equals")) {
            return Err("StringEquals or StringLike, also with Not and IgnoreCase");
        }
        let ignores_case = self.take("IgnoreCase");
        let value = self.quoted()?;
        if is_pattern && value.contains(['?', '\\']) {
            return Err("no wildcard other than *");
        }
        let value = if ignores_case { value.to_lowercase() } else { value.into() };
        Ok(Comparison { is_group, is_negated, is_pattern, value })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_evaluated_or_refused() {
        let action =
            Action::CustomResource { name: "c/a.io/things/read", general: "c/cr/read", group: "a.io", kind: "things" };
        for (text, expected) in [
            ("!(ActionMatches{'C/cr/read'}) OR (@group] StringEquals 'a.io' AND @kind] StringLike 'th*')", Some(true)),
            ("NOT ActionMatches{'c/*/read'} || @group] StringEquals 'A.io'", Some(false)),
            ("@group] StringEqualsIgnoreCase 'A.io' && @kind] StringNotEquals 'th*'", Some(true)),
            ("@kind] StringNotLikeIgnoreCase 'T*'", Some(false)),
            ("ActionMatches{'a'} AND ActionMatches{'b'} OR ActionMatches{'*'}", None),
            ("ActionMatches{'*'} OR @name] StringEquals 'a'", None),
            ("@Principal[a] StringEquals 'a'", None),
            ("@kind] StringStartsWith 't'", None),
            ("@kind] StringNotLike 't?'", None),
            ("(ActionMatches{'*'}", None),
            (&"(".repeat(8000), None),
        ] {
            let condition = Condition::parse(&text.replace('@', if text.contains("@P") { "@" } else { ATTRIBUTES }));
            assert_eq!(condition.ok().map(|condition| condition.holds(action)), expected, "{text}");
        }
    }
}
