//! Backups below a prefix of an S3 bucket. `rusty-s3` signs the requests and parses the responses.

use std::fs::File;
use std::time::Duration;

use bytes::Bytes;
use http::header::ETAG;
use http::{Method, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use url::Url;

use crate::error::BackupError;
use crate::s3_http::{self, Failure, S3Http, TRANSFER_TIMEOUT};

/// Size of a part of an upload, which is held in memory. S3 takes 10,000 parts of at least 5 MiB.
const PART_BYTES: u64 = 8 << 20;
/// Most pages of a listing, each with up to 1000 keys.
const MAX_PAGES: usize = 100;
/// Time for which a signed request is valid.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

/// A bucket, a prefix and the credentials for them.
pub struct S3Location {
    bucket: Bucket,
    /// Empty, or ends with a slash.
    prefix: String,
    credentials: Credentials,
    http: S3Http,
}

impl S3Location {
    /// Parses `s3://BUCKET/PREFIX?endpoint=URL&region=NAME&ca-file=FILE`.
    pub fn parse(location: &str, credentials: Option<Credentials>) -> Result<S3Location, BackupError> {
        let malformed = |why: &str| {
            BackupError::Location(format!("{why}: use s3://BUCKET/PREFIX?endpoint=URL&region=NAME&ca-file=FILE"))
        };
        let (path, query) = location.split_once('?').unwrap_or((location, ""));
        let path = path.trim_start_matches("s3://");
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
            return Err(malformed("the name of the bucket is malformed"));
        }
        let mut endpoint = None;
        let mut region = "us-east-1".to_owned();
        let mut ca_file = None;
        for (key, value) in url::form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "endpoint" => endpoint = Some(value.into_owned()),
                "region" => region = value.into_owned(),
                "ca-file" => ca_file = Some(value.into_owned().into()),
                _ => return Err(malformed(&format!("the parameter {key} is unknown"))),
            }
        }
        // Amazon's certificates do not cover the host name of a bucket with dots.
        let style = if endpoint.is_some() || name.contains('.') { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let endpoint = Url::parse(&endpoint).ok().filter(|url| url.username().is_empty() && url.password().is_none());
        let bucket = endpoint.and_then(|endpoint| Bucket::new(endpoint, style, name.to_owned(), region).ok());
        let bucket = bucket.ok_or_else(|| malformed("the endpoint is no http:// or https:// URL without a user"))?;
        let missing = "backups in S3 need the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        let credentials = credentials.ok_or_else(|| BackupError::Location(missing.into()))?;
        let prefix = prefix.split('/').filter(|part| !part.is_empty()).map(|part| format!("{part}/")).collect();
        Ok(S3Location { bucket, prefix, credentials, http: S3Http { ca_file } })
    }

    /// Names and sizes of the objects directly below the prefix.
    pub async fn list(&self) -> Result<Vec<(String, u64)>, BackupError> {
        self.named(self.list_pages().await)
    }

    /// Uploads a file from its present position. The object appears when it is complete.
    pub async fn upload(&self, name: &str, file: File) -> Result<(), BackupError> {
        self.named(self.upload_file(&self.key(name), file.into()).await)
    }

    /// Writes an object to a file.
    pub async fn download(&self, name: &str, file: File) -> Result<(), BackupError> {
        let key = self.key(name);
        let mut file = tokio::fs::File::from_std(file);
        let url = signed(self.bucket.get_object(Some(&self.credentials), &key));
        let mut body = self.named(self.http.send(Method::GET, &url, Bytes::new()).await)?.into_body();
        loop {
            let frame = tokio::time::timeout(TRANSFER_TIMEOUT, body.frame()).await.map_err(Failure::from);
            match self.named(frame.and_then(|frame| Ok(frame.transpose()?)))? {
                Some(frame) => file.write_all(&frame.into_data().unwrap_or_default()).await?,
                None => return Ok(file.flush().await?),
            }
        }
    }

    pub async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let url = signed(self.bucket.delete_object(Some(&self.credentials), &self.key(name)));
        self.named(self.http.send(Method::DELETE, &url, Bytes::new()).await).map(drop)
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn named<T>(&self, result: Result<T, Failure>) -> Result<T, BackupError> {
        let endpoint = self.bucket.base_url().to_string();
        result.map_err(|failure| BackupError::S3 { endpoint, message: failure.to_string() })
    }

    async fn call(&self, method: Method, url: Url, body: impl Into<Bytes>) -> Result<String, Failure> {
        s3_http::text(self.http.send(method, &url, body.into()).await?).await
    }

    async fn list_pages(&self) -> Result<Vec<(String, u64)>, Failure> {
        let mut objects = Vec::new();
        let mut token = None::<String>;
        for _ in 0..MAX_PAGES {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(self.prefix.as_str());
            action.with_delimiter("/");
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let page = ListObjectsV2::parse_response(&self.call(Method::GET, signed(action), "").await?)?;
            for object in page.contents {
                let name = object.key.strip_prefix(&self.prefix).unwrap_or_default();
                objects.push((name.to_owned(), object.size.unwrap_or_default()));
            }
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(objects);
            }
        }
        Err("the prefix has too many objects: give the backups one of their own".into())
    }

    async fn upload_file(&self, key: &str, mut file: tokio::fs::File) -> Result<(), Failure> {
        let credentials = Some(&self.credentials);
        if file.metadata().await?.len() <= PART_BYTES {
            let content = next_part(&mut file).await?;
            return self.call(Method::PUT, signed(self.bucket.put_object(credentials, key)), content).await.map(drop);
        }
        let begun = self.call(Method::POST, signed(self.bucket.create_multipart_upload(credentials, key)), "").await?;
        let begun = CreateMultipartUpload::parse_response(&begun)?;
        let uploaded = self.upload_parts(key, begun.upload_id(), file).await;
        if uploaded.is_err() {
            // The parts would occupy space. The first failure is the one to report.
            let abort = signed(self.bucket.abort_multipart_upload(credentials, key, begun.upload_id()));
            let _ = self.call(Method::DELETE, abort, "").await;
        }
        uploaded
    }

    async fn upload_parts(&self, key: &str, upload: &str, mut file: tokio::fs::File) -> Result<(), Failure> {
        let credentials = Some(&self.credentials);
        let mut tags = Vec::new();
        loop {
            let part = next_part(&mut file).await?;
            if part.is_empty() {
                break;
            }
            let url = signed(self.bucket.upload_part(credentials, key, u16::try_from(tags.len() + 1)?, upload));
            tags.push(entity_tag(&self.http.send(Method::PUT, &url, part).await?)?);
        }
        let (url, body) = {
            let action =
                self.bucket.complete_multipart_upload(credentials, key, upload, tags.iter().map(String::as_str));
            (action.sign(SIGNATURE_LIFETIME), action.body())
        };
        // This request can fail with the status 200.
        let document = self.call(Method::POST, url, body).await?;
        CompleteMultipartUploadResponse::parse(&document).map(drop).map_err(|_| s3_http::refusal(200, &document).into())
    }
}

fn signed<'a>(action: impl S3Action<'a>) -> Url {
    action.sign(SIGNATURE_LIFETIME)
}

async fn next_part(file: &mut tokio::fs::File) -> std::io::Result<Bytes> {
    let mut part = Vec::new();
    file.take(PART_BYTES).read_to_end(&mut part).await?;
    Ok(part.into())
}

fn entity_tag(response: &Response<Incoming>) -> Result<String, Failure> {
    Ok(response.headers().get(ETAG).ok_or("the response to a part has no ETag")?.to_str()?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(location: &str) -> Result<String, String> {
        let parsed = S3Location::parse(location, Some(Credentials::new("key", "secret")));
        parsed.map(|s3| s3.bucket.object_url(&s3.key("file")).into()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_location_leads_to_amazon_unless_it_has_an_endpoint() {
        assert_eq!(parse("s3://b?region=eu-west-1").unwrap(), "https://b.s3.eu-west-1.amazonaws.com/file");
        assert_eq!(parse("s3://b/x//y/?endpoint=http://127.0.0.1:9").unwrap(), "http://127.0.0.1:9/b/x/y/file");
    }

    #[test]
    fn a_malformed_location_is_refused_without_repeating_a_password() {
        for rest in ["", "/x", "key:hidden@b", "b?secret=hidden", "b?endpoint=ftp://h", "b?endpoint=http://u:hidden@h"]
        {
            let message = parse(&format!("s3://{rest}")).unwrap_err();
            assert!(message.contains("s3://BUCKET") && !message.contains("hidden"), "{message}");
        }
        assert!(S3Location::parse("s3://b", None).is_err_and(|error| error.to_string().contains("AWS_ACCESS_KEY_ID")));
    }
}
