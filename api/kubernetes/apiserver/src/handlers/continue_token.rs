//! The `continue` token of paged lists, in kube-apiserver's own format.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use crate::status::{ApiResult, StatusError};

const VERSION: &str = "meta.k8s.io/v1";

/// Where a list goes on.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Continue {
    pub v: String,
    /// The revision of the first page; below zero: whatever is current.
    pub rv: i64,
    /// The first key of the next page, without the list's own prefix.
    pub start: String,
    /// Objects from `start` on, so that they are not counted again. Tokens of kube-apiserver do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<usize>,
}

impl Continue {
    /// A token for what follows `last` (a key below `prefix`).
    pub fn after(prefix: &str, last: &[u8], revision: i64, left: Option<usize>) -> String {
        let rest = last.get(prefix.len()..).unwrap_or_default();
        let start = format!("{}\0", String::from_utf8_lossy(rest));
        Continue { v: VERSION.into(), rv: revision, start, left }.encode()
    }

    /// The text form.
    pub fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    /// Reads a token.
    ///
    /// # Errors
    /// 400 for anything that no list handed out.
    pub fn decode(text: &str) -> ApiResult<Continue> {
        let bad =
            |why: String| StatusError::bad_request(format!("invalid continue token: continue key is not valid: {why}"));
        let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).map_err(|error| bad(error.to_string()))?;
        let token: Continue = serde_json::from_slice(&bytes).map_err(|error| bad(error.to_string()))?;
        if token.v != VERSION {
            return Err(bad(format!("server does not recognize this encoded version {:?}", token.v)));
        }
        if token.rv == 0 {
            return Err(bad(format!("incorrect encoded start resourceVersion (version {VERSION})")));
        }
        if token.start.is_empty() {
            return Err(bad(format!("encoded start key empty (version {VERSION})")));
        }
        if token.start.strip_prefix('/').unwrap_or(&token.start).split('/').any(|part| matches!(part, "" | "." | ".."))
        {
            return Err(bad(token.start));
        }
        Ok(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip_and_garbage_is_refused() {
        let text = Continue::after("/registry/pods/", b"/registry/pods/default/web-0", 7, Some(3));
        let token = Continue::decode(&text).unwrap();
        assert_eq!((token.rv, token.start.as_str(), token.left), (7, "default/web-0\0", Some(3)));
        let other = |rv, v: &str, start: &str| Continue { v: v.into(), rv, start: start.into(), left: None }.encode();
        for bad in [
            "x",
            "e30",
            &other(0, VERSION, "a"),
            &other(1, "v2", "a"),
            &other(1, VERSION, ""),
            &other(1, VERSION, "../a"),
        ] {
            assert_eq!(Continue::decode(bad).expect_err(bad).code(), 400);
        }
    }
}
