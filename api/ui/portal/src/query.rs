//! Query strings and URL-encoded forms.

use percent_encoding::percent_decode_str;

use crate::api::escape;

/// Names and values of a query or form, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Reads `a=1&b=x+y`.
    pub fn parse(text: &str) -> Query {
        let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decode(name), decode(value))
        };
        Query(text.split('&').filter(|pair| !pair.is_empty()).map(pair).collect())
    }

    /// The first value of a name, empty if there is none.
    pub fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// The first value of a name, or `default` if it is absent or empty.
    pub fn get_or<'a>(&'a self, name: &str, default: &'a str) -> &'a str {
        Some(self.get(name)).filter(|value| !value.is_empty()).unwrap_or(default)
    }

    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// All names with their values.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The query with one value for `name` in the place of all others; without it if the value is empty.
    pub fn with(&self, name: &str, value: &str) -> Query {
        let mut pairs = self.0.clone();
        pairs.retain(|(known, _)| known != name);
        if !value.is_empty() {
            pairs.push((name.into(), value.into()));
        }
        Query(pairs)
    }

    /// `path?a=1&b=x%20y`.
    pub fn to_url(&self, path: &str) -> String {
        let pairs: Vec<String> =
            self.0.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value))).collect();
        if pairs.is_empty() { path.into() } else { format!("{path}?{}", pairs.join("&")) }
    }
}

impl FromIterator<(String, String)> for Query {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Query {
        Query(pairs.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_survive_odd_text() {
        let query = Query::parse("q=a%26b+%C3%A9&ns=x&ns=y&empty=&&flag");
        assert_eq!((query.get("q"), query.get("flag"), query.get("none")), ("a&b é", "", ""));
        assert_eq!(query.all("ns").collect::<Vec<_>>(), ["x", "y"]);
        assert_eq!(query.with("ns", "").with("q", "<&>").with("empty", "").to_url("/p"), "/p?flag=&q=%3C%26%3E");
        assert_eq!(Query::parse(&query.to_url("")[1..]), query);
    }
}
