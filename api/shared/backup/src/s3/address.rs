//! The URL of a location in S3.

use std::path::PathBuf;

use object_store::path::Path;
use url::Url;

use crate::error::{BackupError, Result};

/// A parsed `s3://BUCKET/PREFIX?PARAMETERS`.
pub struct Address {
    pub bucket: String,
    /// The URL below which the keys of the bucket are, without a final slash.
    pub bucket_url: String,
    /// Empty, or ends with a slash.
    pub prefix: String,
    pub region: String,
    pub ca_file: Option<PathBuf>,
    pub uses_instance_role: bool,
}

impl Address {
    pub fn parse(location: &str) -> Result<Address> {
        let (path, query) = location.split_once('?').unwrap_or((location, ""));
        let path = path.trim_start_matches("s3://");
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
            return Err(malformed("the name of the bucket is malformed"));
        }
        let prefix: String = prefix.split('/').filter(|part| !part.is_empty()).map(|part| format!("{part}/")).collect();
        Path::parse(&prefix).map_err(|_| malformed("the prefix has a relative part or a control character"))?;

        let mut endpoint = None;
        let mut region = "us-east-1".to_owned();
        let mut ca_file = None;
        let mut uses_instance_role = false;
        for (key, value) in url::form_urlencoded::parse(query.as_bytes()) {
            match (&*key, &*value) {
                ("endpoint", url) => endpoint = Some(url.to_owned()),
                ("region", name) if name.bytes().all(|byte| byte.is_ascii_graphic()) => region = name.into(),
                ("region", _) => return Err(malformed("the region is malformed")),
                ("ca-file", file) => ca_file = Some(file.into()),
                ("credentials", "instance") => uses_instance_role = true,
                ("credentials", _) => return Err(malformed("the only value of credentials is instance")),
                _ => return Err(malformed(&format!("the parameter {key} is unknown"))),
            }
        }

        let bucket_url = bucket_url(endpoint, bucket, &region)?;
        Ok(Address { bucket: bucket.into(), bucket_url, prefix, region, ca_file, uses_instance_role })
    }
}

fn bucket_url(endpoint: Option<String>, bucket: &str, region: &str) -> Result<String> {
    let text = match endpoint {
        Some(endpoint) => {
            let endpoint = http_url(&endpoint).map(String::from).unwrap_or_default();
            format!("{}/{bucket}", endpoint.trim_end_matches('/'))
        }
        // Amazon's certificates do not cover the host name of a bucket with dots.
        None if bucket.contains('.') => format!("https://s3.{region}.amazonaws.com/{bucket}"),
        None => format!("https://{bucket}.s3.{region}.amazonaws.com"),
    };
    let url = http_url(&text).filter(|url| url.query().is_none() && url.fragment().is_none());
    let url = url.ok_or_else(|| malformed("the endpoint is not an http:// or https:// URL without a user"))?;
    Ok(url.as_str().trim_end_matches('/').into())
}

/// `None` for other schemes, and for a URL with a user, whose password would appear in errors.
pub fn http_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    (matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none()).then_some(url)
}

fn malformed(why: &str) -> BackupError {
    BackupError::Location(format!("{why}: use s3://BUCKET/PREFIX?endpoint=URL&region=NAME&ca-file=FILE"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(location: &str) -> Result<String, String> {
        let address = Address::parse(location).map_err(|error| error.to_string())?;
        Ok(format!("{}/{}file", address.bucket_url, address.prefix))
    }

    #[test]
    fn a_location_leads_to_amazon_unless_it_has_an_endpoint() {
        assert_eq!(parse("s3://b?region=eu-west-1").unwrap(), "https://b.s3.eu-west-1.amazonaws.com/file");
        assert_eq!(parse("s3://b/x//y/?endpoint=http://127.0.0.1:9").unwrap(), "http://127.0.0.1:9/b/x/y/file");
    }

    #[test]
    fn a_malformed_location_is_refused_without_repeating_a_password() {
        let endpoints = ["b?endpoint=ftp://h", "b?endpoint=http://u:hidden@h", "b?endpoint=http://"];
        let others = ["", "/x", "key:hidden@b", "b/..", "b?secret=hidden", "b?credentials=hidden"];
        for rest in endpoints.into_iter().chain(others) {
            let message = parse(&format!("s3://{rest}")).unwrap_err();
            assert!(message.contains("s3://BUCKET") && !message.contains("hidden"), "{message}");
        }
    }
}
