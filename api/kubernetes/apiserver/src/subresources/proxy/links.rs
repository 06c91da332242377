//! Changes links, so that pages work behind the path of the proxy.

use std::borrow::Cow;

/// Attributes with URLs.
const ATTRIBUTES: &[&str] = &[
    "action",
    "background",
    "cite",
    "classid",
    "codebase",
    "data",
    "formaction",
    "href",
    "icon",
    "longdesc",
    "manifest",
    "poster",
    "profile",
    "src",
    "usemap",
];

/// The place of a server behind the proxy.
pub(super) struct Links<'a> {
    /// Path of the API server up to `/proxy`.
    pub prefix: &'a str,
    /// Host and port of the server.
    pub server: &'a str,
    /// Host by which the client calls the API server.
    pub host: &'a str,
}

impl Links<'_> {
    /// Changes an absolute path, or the URL of the server itself. Other URLs stay.
    pub fn rewrite<'a>(&self, url: &'a str) -> Cow<'a, str> {
        let path = match url.strip_prefix("//").or_else(|| url.split_once("://").map(|(_, rest)| rest)) {
            Some(rest) => {
                let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                if host != self.server && host != self.host {
                    return url.into();
                }
                path
            }
            None => url,
        };
        if !path.starts_with('/') || path.starts_with(self.prefix) {
            return url.into();
        }
        format!("{}{path}", self.prefix).into()
    }

    /// Changes the links in the tags of an HTML page.
    pub fn rewrite_page(&self, page: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(page.len());
        let mut rest = page;
        while let Some(start) = memchr::memchr(b'<', rest) {
            let (text, tag) = rest.split_at(start);
            out.extend_from_slice(text);
            if tag.starts_with(b"<!--") {
                let end = memchr::memmem::find(tag, b"-->").map_or(tag.len(), |end| end + 3);
                out.extend_from_slice(&tag[..end]);
                rest = &tag[end..];
            } else {
                rest = self.rewrite_tag(tag, &mut out);
            }
        }
        out.extend_from_slice(rest);
        out
    }

    /// Copies one tag and returns what follows it.
    fn rewrite_tag<'a>(&self, tag: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
        let mut at = 0;
        let mut name_start = 0;
        while at < tag.len() {
            match tag[at] {
                b'>' => {
                    out.push(b'>');
                    return &tag[at + 1..];
                }
                quote @ (b'"' | b'\'') => {
                    let value_end = memchr::memchr(quote, &tag[at + 1..]).map_or(tag.len(), |end| at + 1 + end);
                    let value = &tag[at + 1..value_end];
                    let name = tag[name_start..at].strip_suffix(b"=").unwrap_or_default().to_ascii_lowercase();
                    let is_link = ATTRIBUTES.iter().any(|attribute| attribute.as_bytes() == name);
                    out.push(quote);
                    match std::str::from_utf8(value) {
                        Ok(url) if is_link => out.extend_from_slice(self.rewrite(url).as_bytes()),
                        _ => out.extend_from_slice(value),
                    }
                    out.extend(tag.get(value_end));
                    at = (value_end + 1).min(tag.len());
                    name_start = at;
                    continue;
                }
                byte if byte.is_ascii_whitespace() => name_start = at + 1,
                _ => {}
            }
            out.push(tag[at]);
            at += 1;
        }
        &[]
    }
}

#[cfg(test)]
mod tests {
    use super::Links;

    const LINKS: Links<'_> = Links { prefix: "/p/proxy", server: "10.0.0.1:80", host: "api" };

    #[test]
    fn absolute_paths_get_the_prefix() {
        for (url, changed) in [
            ("/a?b", "/p/proxy/a?b"),
            ("http://10.0.0.1:80/a/", "/p/proxy/a/"),
            ("a", "a"),
            ("#a", "#a"),
            ("https://example.com/a", "https://example.com/a"),
            ("//example.com/a", "//example.com/a"),
            ("/p/proxy/a", "/p/proxy/a"),
        ] {
            assert_eq!(LINKS.rewrite(url), changed);
        }
    }

    #[test]
    fn links_of_a_page_are_changed() {
        for (page, changed) in [
            (r#"<a href="/rewriteme">test</a>"#, r#"<a href="/p/proxy/rewriteme">test</a>"#),
            ("<img alt='/x' SRC='/y'/><p>/z</p>", "<img alt='/x' SRC='/p/proxy/y'/><p>/z</p>"),
            (r#"<!-- <a href="/x"> --><br>"#, r#"<!-- <a href="/x"> --><br>"#),
            ("a < b", "a < b"),
            (r#"<a href="/x"#, r#"<a href="/p/proxy/x"#),
            ("<a title=\"a > b\" href=\"/x\">", "<a title=\"a > b\" href=\"/p/proxy/x\">"),
        ] {
            assert_eq!(String::from_utf8(LINKS.rewrite_page(page.as_bytes())).unwrap(), changed);
        }
    }
}
