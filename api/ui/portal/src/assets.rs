//! Scripts and styles: compiled in, and named with a digest so that browsers keep them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use kelson_wire::kube::Body;
use maud::{Html, html};

use crate::response::{text, typed};

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// Name, media type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("portal.css", "text/css; charset=utf-8", include_str!("../assets/portal.css")),
    ("portal.js", JAVASCRIPT, include_str!("../assets/portal.js")),
    ("editor.js", JAVASCRIPT, include_str!("../assets/editor.js")),
    ("map.js", JAVASCRIPT, include_str!("../assets/map.js")),
    ("terminal.js", JAVASCRIPT, include_str!("../assets/terminal.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// An icon of `assets/icons.txt`, as a decoration beside a text.
pub fn icon(name: &str) -> Html {
    let mut icons = include_str!("../assets/icons.txt").lines().filter_map(|line| line.split_once(' '));
    let shapes = icons.find(|(known, _)| *known == name).map_or("", |(_, shapes)| shapes);
    let shapes = Html::from_already_escaped_const(shapes);
    html! { svg.icon viewBox="0 0 24 24" width="16" height="16" aria-hidden="true" { (shapes) } }
}

/// The files that pages load.
pub struct Assets {
    folder: Option<PathBuf>,
    /// Digest of all files.
    version: String,
}

impl Assets {
    /// The compiled files, or those of a folder at the time of each request.
    pub fn new(folder: Option<PathBuf>) -> Assets {
        let mut hasher = DefaultHasher::new();
        FILES.hash(&mut hasher);
        Assets { folder, version: format!("{:x}", hasher.finish()) }
    }

    /// The address of a file.
    pub fn url(&self, name: &str) -> String {
        format!("/assets/{name}?v={}", self.version)
    }

    /// A file. Kept by browsers for a year if it is asked for with the present version.
    pub fn response(&self, name: &str, query: Option<&str>) -> Response<Body> {
        let Some((_, media_type, content)) = FILES.iter().find(|(known, ..)| *known == name) else {
            return text(StatusCode::NOT_FOUND, "404 page not found\n");
        };
        let on_disk = self.folder.as_ref().and_then(|folder| std::fs::read(folder.join(name)).ok());
        let is_current = query.and_then(|query| query.strip_prefix("v=")) == Some(&self.version);
        let cache =
            if is_current && self.folder.is_none() { "public, max-age=31536000, immutable" } else { "no-cache" };
        let content = on_disk.map_or(Bytes::from_static(content.as_bytes()), Bytes::from);
        let mut response = typed(StatusCode::OK, media_type, content);
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(cache));
        response
    }
}
