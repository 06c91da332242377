//! Where requests carry bearer tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, HeaderValue, header};

use crate::subresources::connect::is_upgrade;

/// WebSocket clients in browsers cannot set headers. They send the token as a subprotocol with this prefix, in
/// base64url.
const WEBSOCKET_PREFIX: &str = "base64url.bearer.authorization.k8s.io.";

/// A token, or why it is malformed.
pub type Token = Result<String, &'static str>;

/// The tokens of a request, in the order in which they are tried.
pub fn tokens(headers: &HeaderMap) -> [Option<Token>; 2] {
    [in_authorization(headers), in_subprotocols(headers)]
}

fn in_authorization(headers: &HeaderMap) -> Option<Token> {
    let mut words = headers.get(header::AUTHORIZATION)?.as_bytes().trim_ascii().split(|byte| *byte == b' ');
    words.next().filter(|scheme| scheme.eq_ignore_ascii_case(b"bearer"))?;
    let token = words.next().filter(|token| !token.is_empty())?;
    Some(String::from_utf8(token.to_vec()).map_err(|_| "invalid bearer token"))
}

fn in_subprotocols(headers: &HeaderMap) -> Option<Token> {
    let upgrade = headers.get(header::UPGRADE)?;
    if !upgrade.as_bytes().eq_ignore_ascii_case(b"websocket") || !is_upgrade(headers) {
        return None;
    }
    let offered = subprotocols(headers);
    let tokens: Vec<&str> = offered.iter().filter_map(|protocol| protocol.strip_prefix(WEBSOCKET_PREFIX)).collect();
    match tokens[..] {
        [] | [""] => None,
        // The response must name a subprotocol, which is never the token.
        [_] if offered.len() == 1 => Some(Err("missing additional subprotocol")),
        [token] => {
            let token = URL_SAFE_NO_PAD.decode(token).ok().and_then(|token| String::from_utf8(token).ok());
            Some(token.ok_or("invalid base64.bearer.authorization token encoding"))
        }
        _ => Some(Err("multiple base64.bearer.authorization tokens specified")),
    }
}

fn subprotocols(headers: &HeaderMap) -> Vec<String> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(|protocol| protocol.trim().to_string()).collect()
}

/// Removes all tokens, so that none is passed on to another server or answered as the chosen subprotocol.
pub fn remove(headers: &mut HeaderMap) {
    headers.remove(header::AUTHORIZATION);
    if !headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL) {
        return;
    }
    let mut protocols = subprotocols(headers);
    protocols.retain(|protocol| !protocol.starts_with(WEBSOCKET_PREFIX));
    match HeaderValue::from_str(&protocols.join(", ")) {
        Ok(value) if !protocols.is_empty() => headers.insert(header::SEC_WEBSOCKET_PROTOCOL, value),
        _ => headers.remove(header::SEC_WEBSOCKET_PROTOCOL),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_str(value).unwrap())])
    }

    #[test]
    fn tokens_are_found_where_clients_put_them() {
        let token = |value: &str| in_authorization(&headers(header::AUTHORIZATION, value));
        assert_eq!(token("Bearer abc"), Some(Ok("abc".into())));
        assert_eq!(token(" bearer abc def"), Some(Ok("abc".into())));
        assert_eq!((token("Bearer "), token("Bearer"), token("Basic abc")), (None, None, None));
        let protocols = format!("v4.channel.k8s.io, {WEBSOCKET_PREFIX}YWJj");
        let mut headers = headers(header::SEC_WEBSOCKET_PROTOCOL, &protocols);
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static("WebSocket"));
        assert_eq!(tokens(&headers), [None, Some(Ok("abc".into()))]);
        remove(&mut headers);
        assert_eq!(headers[header::SEC_WEBSOCKET_PROTOCOL], "v4.channel.k8s.io");
    }
}
