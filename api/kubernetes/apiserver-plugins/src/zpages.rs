//! `/flagz` and `/statusz`, which every component of Kubernetes has.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use kelson_objects::meta::ObjectMeta;
use kelson_objects::{Object, json_object};
use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

const GROUP: &str = "config.k8s.io";
const WARNING: &str = "Warning: This endpoint is not meant to be machine parseable, has no formatting compatibility \
                       guarantees and is for debugging purposes only.";
/// The message of the 406 for a request that accepts no form of a page.
pub const NOT_ACCEPTABLE: &str =
    "only the following media types are accepted: application/json, application/yaml, text/plain";

/// What the pages say of a program.
#[derive(Clone, Debug)]
pub struct Component<'a> {
    /// `apiserver`, `kube-scheduler` or `kube-controller-manager`.
    pub name: &'a str,
    pub started: SystemTime,
    /// Such as `1.36.3`, and `1.36`.
    pub binary_version: String,
    pub emulation_version: String,
    /// The paths for diagnosis that it serves.
    pub paths: &'a [&'a str],
    pub flags: &'a BTreeMap<String, String>,
}

/// The fields that all pages have.
#[json_object]
struct Page {
    kind: String,
    api_version: String,
    metadata: ObjectMeta,
}

impl Component<'_> {
    /// `None` if no form matches the header `Accept`.
    pub fn flagz(&self, accept: &str) -> Option<Response<Bytes>> {
        let lines: Vec<String> = self.flags.iter().map(|(name, value)| format!("{name}: {value}\n")).collect();
        self.page("Flagz", accept, json!({"flags": self.flags}), &lines.concat())
    }

    /// `None` if no form matches the header `Accept`.
    pub fn statusz(&self, accept: &str) -> Option<Response<Bytes>> {
        let Component { binary_version, emulation_version, paths, .. } = self;
        let started = timestamp::format(self.started);
        let up = self.started.elapsed().unwrap_or_default().as_secs();
        let hours = up / 3600;
        let minutes = up / 60 % 60;
        let seconds = up % 60;
        let listed = paths.join(" ");
        let text = format!(
            "\nStarted: {started}\nUp: {hours} hr {minutes:02} min {seconds:02} sec\nBinary version: {binary_version}\n\
             Emulation version: {emulation_version}\nPaths: {listed}\n"
        );
        let fields = json!({
            "startTime": started, "uptimeSeconds": up, "goVersion": "", "binaryVersion": binary_version,
            "emulationVersion": emulation_version, "paths": paths,
        });
        self.page("Statusz", accept, fields, &text)
    }

    fn page(&self, kind: &str, accept: &str, mut object: Value, text: &str) -> Option<Response<Bytes>> {
        let (media, version) = accept.split(',').find_map(|range| form(range, kind))?;
        let page = Page::of_mut(&mut object);
        page.set_kind(kind);
        page.set_api_version(format!("{GROUP}/{version}"));
        page.metadata_mut().set_name(self.name);

        let body = match media {
            "application/json" => object.to_string().into_bytes(),
            "application/yaml" => kelson_common::yaml::from_json(&object).ok()?,
            _ => format!("\n{} {}\n{WARNING}\n{text}", self.name, kind.to_lowercase()).into_bytes(),
        };
        let mut response = Response::new(body.into());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media));
        if version == "v1alpha1" {
            let warning = format!("299 - \"{GROUP}/v1alpha1 {kind} is deprecated; use {GROUP}/v1beta1 {kind}\"");
            response.headers_mut().insert(header::WARNING, HeaderValue::from_str(&warning).ok()?);
        }
        Some(response)
    }
}

/// The media type and the version for one entry of `Accept`. A structured form must be named in full.
fn form<'a>(range: &'a str, kind: &str) -> Option<(&'static str, &'a str)> {
    let media = range.split(';').next()?.trim();
    let parameter = |name: &str| range.split(';').find_map(|part| part.trim().strip_prefix(name)?.strip_prefix('='));
    if matches!(media, "" | "*/*" | "text/*" | "text/plain") {
        return Some(("text/plain; charset=utf-8", ""));
    }
    let media = ["application/json", "application/yaml"].into_iter().find(|known| *known == media)?;
    let version = parameter("v").filter(|version| matches!(*version, "v1alpha1" | "v1beta1"))?;
    (parameter("g")? == GROUP && parameter("as")? == kind).then_some((media, version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_structured_page_must_be_asked_for_by_kind_and_version() {
        let flags = BTreeMap::from([("v".into(), "2".into())]);
        let binary_version = "1.36.3".into();
        let emulation_version = "1.36".into();
        let started = SystemTime::now();
        let component =
            Component { name: "apiserver", started, binary_version, emulation_version, paths: &[], flags: &flags };
        let page = |accept| component.flagz(accept).map(|page| String::from_utf8(page.body().to_vec()).unwrap());
        assert!(
            page("").unwrap().starts_with("\napiserver flagz\nWarning: ") && page("").unwrap().ends_with("\nv: 2\n")
        );
        assert_eq!(page("application/json;v=foo;g=config.k8s.io;as=Flagz,*/*"), page(""));
        assert_eq!(page("application/json").or(page("application/json;v=v1beta1;g=config.k8s.io;as=Statusz")), None);
        let object: Value =
            serde_json::from_str(&page("application/json;v=v1beta1;g=config.k8s.io;as=Flagz").unwrap()).unwrap();
        assert_eq!([&object["apiVersion"], &object["flags"]["v"]], ["config.k8s.io/v1beta1", "2"]);
    }
}
