//! URLs as Go's `net/url` reads them.

use kelson_common::strconv::quote;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::network;

/// What is escaped in a path.
const PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');
/// Beside letters and digits, what the user, the host and a path may contain without an escape.
const UNRESERVED: &str = "-_.~!$&'()*+,;=:%";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Url {
    pub scheme: String,
    /// What follows the scheme, if that is no slash.
    opaque: String,
    user: Option<String>,
    /// With the port.
    pub host: String,
    /// With escapes.
    pub path: String,
    query: Option<String>,
    fragment: String,
}

/// The first character that is neither unreserved nor in `more`.
fn foreign(text: &str, more: &str) -> Option<char> {
    text.chars().find(|next| !next.is_ascii_alphanumeric() && !UNRESERVED.contains(*next) && !more.contains(*next))
}

/// Checks the escapes of a text. Those of a host may not stand for ASCII.
fn check_escapes(text: &str, is_host: bool) -> Result<(), String> {
    for (at, _) in text.match_indices('%') {
        let escape = &text[at..text.ceil_char_boundary(text.len().min(at + 3))];
        let is_valid = escape.len() == 3 && escape.bytes().skip(1).all(|digit| digit.is_ascii_hexdigit());
        if !is_valid || is_host && escape < "%80" && escape != "%25" {
            return Err(format!("invalid URL escape {}", quote(escape)));
        }
    }
    Ok(())
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn is_port(text: &str) -> bool {
    text.is_empty() || text.strip_prefix(':').is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
}

fn host(text: &str, scheme: &str) -> Result<String, String> {
    let port = match text.rfind('[') {
        Some(0) => Some(1 + text.rfind(']').ok_or("missing ']' in host")?),
        Some(_) => return Err("invalid IP-literal".into()),
        None if matches!(scheme, "http" | "https") => text.find(':'),
        None => text.rfind(':'),
    };
    let (name, port) = text.split_at(port.unwrap_or(text.len()));
    if !is_port(port) {
        return Err(format!("invalid port {} after host", quote(port)));
    }
    check_escapes(name, true)?;
    if let Some(invalid) = foreign(&name.replace(|next: char| !next.is_ascii(), ""), "[]<>\"") {
        return Err(format!("invalid character {} in host name", quote(&invalid.to_string())));
    }
    if let Some(address) = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'))
        && network::parse_zoned(&decoded(address)).map_err(|problem| format!("invalid host: {problem}"))?.0.is_ipv4()
    {
        return Err("invalid IP-literal".into());
    }
    Ok(decoded(text))
}

impl Url {
    /// Reads an absolute URL or an absolute path, as Go's `ParseRequestURI`. A `#` has no special meaning.
    pub fn parse_request(text: &str) -> Result<Url, String> {
        Url::read(text, true).map_err(|problem| format!("parse {}: {problem}", quote(text)))
    }

    /// Reads what [`Url::parse_request`] accepts, with a fragment, and with a host behind two leading slashes.
    pub fn parse(text: &str) -> Result<Url, String> {
        Url::parse_request(text)?;
        let (before, fragment) = text.split_once('#').unwrap_or((text, ""));
        let url = Url::read(before, false).map_err(|problem| format!("parse {}: {problem}", quote(before)))?;
        check_escapes(fragment, false).map_err(|problem| format!("parse {}: {problem}", quote(text)))?;
        Ok(Url { fragment: fragment.into(), ..url })
    }

    fn read(text: &str, is_request: bool) -> Result<Url, String> {
        match text {
            _ if text.contains(|next: char| next.is_ascii_control()) => {
                return Err("net/url: invalid control character in URL".into());
            }
            "" => return Err("empty url".into()),
            "*" => return Ok(Url { path: text.into(), ..Url::default() }),
            _ if text.starts_with(':') => return Err("missing protocol scheme".into()),
            _ => {}
        }
        let is_scheme = |scheme: &str| {
            scheme.starts_with(|first: char| first.is_ascii_alphabetic())
                && scheme.chars().all(|next| next.is_ascii_alphanumeric() || "+-.".contains(next))
        };
        let (scheme, rest) = text.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).unwrap_or(("", text));
        let (mut path, query) = rest.split_once('?').map_or((rest, None), |(path, query)| (path, Some(query.into())));
        let mut url = Url { scheme: scheme.to_ascii_lowercase(), query, ..Url::default() };
        if !path.starts_with('/') {
            return if scheme.is_empty() {
                Err("invalid URI for request".into())
            } else {
                Ok(Url { opaque: path.into(), ..url })
            };
        }
        if let Some(rest) =
            path.strip_prefix("//").filter(|rest| !scheme.is_empty() || !is_request && !rest.starts_with('/'))
        {
            let authority;
            (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            let (user, name) = authority.rsplit_once('@').map_or((None, authority), |(user, name)| (Some(user), name));
            url.host = host(name, &url.scheme)?;
            if foreign(user.unwrap_or_default(), "@").is_some() {
                return Err("net/url: invalid userinfo".into());
            }
            check_escapes(user.unwrap_or_default(), false)?;
            url.user = user.map(decoded);
        }
        check_escapes(path, false)?;
        url.path = match foreign(path, "@[]/") {
            None => path.into(),
            Some(_) => percent_encode(&percent_decode_str(path).collect::<Vec<u8>>(), PATH).to_string(),
        };
        Ok(url)
    }

    pub fn name_and_port(&self) -> (&str, &str) {
        let colon = self.host.rfind(':').filter(|colon| is_port(&self.host[*colon..]));
        let (name, port) = colon.map_or((&*self.host, ""), |colon| (&self.host[..colon], &self.host[colon + 1..]));
        (name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name), port)
    }

    /// The names and values of the query, without the malformed ones.
    pub fn parameters(&self) -> impl Iterator<Item = (String, String)> {
        let pairs = self.query.iter().flat_map(|query| query.split('&'));
        pairs.filter(|pair| !pair.is_empty() && !pair.contains(';') && check_escapes(pair, false).is_ok()).map(|pair| {
            let pair = pair.replace('+', " ");
            let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
            (decoded(name), decoded(value))
        })
    }

    /// The bytes of its parts.
    pub fn len(&self) -> usize {
        let parts = [&self.scheme, &self.opaque, &self.host, &self.path, &self.fragment];
        parts.into_iter().chain(&self.user).chain(&self.query).map(String::len).sum()
    }
}
