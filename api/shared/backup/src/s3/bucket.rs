//! Lists, uploads, downloads and deletes objects.

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{BackoffConfig, GetResult, MultipartUpload, ObjectStoreExt, PutPayload, RetryConfig};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use super::address::Address;
use super::transport::Transport;
use super::{credentials, failure};
use crate::error::{BackupError, Result};

/// Size of a part of an upload, which is held in memory. S3 takes 10,000 parts of at least 5 MiB.
const PART_BYTES: u64 = 8 << 20;
/// Most pages of a listing, each with up to 1000 keys.
const MAX_PAGES: usize = 1000;
/// Shorter than the time for retries, so that a request without a response is repeated.
const READ_TIMEOUT: Duration = Duration::from_secs(25);
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig { init_backoff: Duration::from_millis(100), max_backoff: Duration::from_secs(3), base: 4.0 },
    max_retries: 10,
    retry_timeout: Duration::from_secs(30),
};
/// `object_store` resumes a download only within the time for retries, and if the service has ranges. Otherwise the
/// download begins again, this many times.
const MAX_RESTARTS: usize = 3;

/// A bucket, a prefix and the credentials for them.
pub struct S3Location {
    address: Address,
    client: AmazonS3,
    /// A bucket with Object Lock refuses uploads without a checksum, and some services refuse those with one.
    checksum_client: AmazonS3,
    sends_checksums: AtomicBool,
    credential_source: &'static str,
}

// `Repository` was released with these traits. The clients keep only connections and credentials between requests.
impl std::panic::UnwindSafe for S3Location {}
impl std::panic::RefUnwindSafe for S3Location {}

impl S3Location {
    /// Takes an `s3://` URL, and credentials as the environment says. Makes no request.
    pub fn new(location: &str) -> Result<S3Location> {
        let address = Address::parse(location)?;
        let (credential_source, provider) = credentials::choose(&address).map_err(BackupError::Location)?;
        let transport = Transport { ca_file: address.ca_file.clone(), read_timeout: READ_TIMEOUT, authorization: None };
        let builder = AmazonS3Builder::new()
            .with_bucket_name(&address.bucket)
            .with_region(&address.region)
            // In this style the endpoint is taken as the URL of the bucket.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(&address.bucket_url)
            .with_credentials(provider)
            .with_retry(RETRIES)
            // Not every service has DeleteObjects.
            .with_disable_bulk_delete(true)
            .with_http_connector(transport);

        let build =
            |builder: AmazonS3Builder| builder.build().map_err(|error| BackupError::Location(error.to_string()));
        let checksum_client = build(builder.clone().with_checksum_algorithm(Checksum::SHA256))?;
        let client = build(builder)?;
        Ok(S3Location { address, client, checksum_client, sends_checksums: true.into(), credential_source })
    }

    /// Names and sizes of the objects directly below the prefix.
    pub async fn list(&self) -> Result<Vec<(String, u64)>> {
        let prefix = self.address.prefix.as_str();
        let mut objects = Vec::new();
        let mut page_token = None;
        for _ in 0..MAX_PAGES {
            let options = PaginatedListOptions { delimiter: Some("/".into()), page_token, ..Default::default() };
            let page = self.named(self.client().await?.list_paginated(Some(prefix), options).await)?;
            for object in page.result.objects {
                objects.extend(object.location.as_ref().strip_prefix(prefix).map(|name| (name.into(), object.size)));
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(objects);
            }
        }
        Err(self.error("the prefix has too many objects: give the backups one of their own".into()))
    }

    /// Creates or replaces a small object.
    pub async fn write(&self, name: &str, content: Vec<u8>) -> Result<()> {
        self.put(name, Content::Whole(content.into())).await
    }

    /// The content of a small object; `None` if it is missing.
    pub async fn read(&self, name: &str, max_bytes: u64) -> Result<Option<Vec<u8>>> {
        let mut restarts = 0;
        loop {
            let object = match self.client().await?.get(&self.key(name)?).await {
                Err(object_store::Error::NotFound { .. }) => return Ok(None),
                // Amazon also answers so for a missing key, if the right to list is limited to a prefix.
                Err(denied @ object_store::Error::PermissionDenied { .. }) => {
                    let exists = self.list().await?.iter().any(|(other, _)| other == name);
                    return if exists { self.named(Err(denied)) } else { Ok(None) };
                }
                object => self.named(object)?,
            };
            if object.meta.size > max_bytes {
                return Err(self.error(format!("{name} is not a file of Kelson: move it away")));
            }
            match object.bytes().await {
                Err(_) if restarts < MAX_RESTARTS => restarts += 1,
                content => return Ok(Some(self.named(content)?.into())),
            }
        }
    }

    /// Uploads a file that is positioned at its start. The object appears when it is complete.
    pub async fn upload(&self, name: &str, file: File) -> Result<()> {
        let mut file = tokio::fs::File::from_std(file);
        if file.metadata().await?.len() <= PART_BYTES {
            return self.write(name, next_part(&mut file).await?).await;
        }
        self.put(name, Content::InParts(file)).await
    }

    /// Writes an object to a file.
    pub async fn download(&self, name: &str, file: File) -> Result<()> {
        let mut file = tokio::fs::File::from_std(file);
        let mut restarts = 0;
        loop {
            let object = self.named(self.client().await?.get(&self.key(name)?).await)?;
            match self.receive(object, &mut file).await {
                Err(BackupError::S3 { .. }) if restarts < MAX_RESTARTS => restarts += 1,
                received => return received,
            }
        }
    }

    pub async fn delete(&self, name: &str) -> Result<()> {
        let deleted = self.client().await?.delete(&self.key(name)?).await;
        deleted.map_err(|error| {
            let remedy = "check the right to delete, and that no lock of the bucket outlasts the retention";
            self.error(format!("cannot delete {name}: {}; {remedy}", failure::describe(&error)))
        })
    }

    /// Tries both ways with regard to checksums if the first is refused, and remembers the one that works.
    async fn put(&self, name: &str, mut content: Content) -> Result<()> {
        let key = self.key(name)?;
        let plain = self.client().await?;
        let sends_checksums = self.sends_checksums.load(Ordering::Relaxed);
        let [usual, other] =
            if sends_checksums { [&self.checksum_client, plain] } else { [plain, &self.checksum_client] };

        let sent = content.send(usual, &key).await;
        if sent.as_ref().is_err_and(failure::may_lack_checksums) && content.send(other, &key).await.is_ok() {
            self.sends_checksums.store(!sends_checksums, Ordering::Relaxed);
            return Ok(());
        }
        self.named(sent)
    }

    async fn receive(&self, object: GetResult, file: &mut tokio::fs::File) -> Result<()> {
        file.rewind().await?;
        file.set_len(0).await?;
        let mut pieces = object.into_stream();
        while let Some(piece) = pieces.next().await {
            file.write_all(&self.named(piece)?).await?;
        }
        Ok(file.flush().await?)
    }

    /// Fetches the credentials first, which are cached, so that a failure of their source is not blamed on S3.
    async fn client(&self) -> Result<&AmazonS3> {
        let source = self.credential_source;
        let keys = self.client.credentials().get_credential().await;
        let keys =
            keys.map_err(|error| self.error(format!("no credentials from {source}: {}", failure::describe(&error))))?;

        let mut in_headers = keys.token.iter().chain([&keys.key_id]);
        if in_headers.any(|text| text.contains(char::is_control)) {
            return Err(self.error(format!("the credentials from {source} have a control character: remove it")));
        }
        Ok(&self.client)
    }

    fn key(&self, name: &str) -> Result<Path> {
        Path::parse(format!("{}{name}", self.address.prefix)).map_err(|error| self.error(error.to_string()))
    }

    fn named<T>(&self, result: object_store::Result<T>) -> Result<T> {
        result.map_err(|error| self.error(failure::with_remedy(&error)))
    }

    fn error(&self, message: String) -> BackupError {
        BackupError::S3 { endpoint: format!("{}/", self.address.bucket_url), message }
    }
}

enum Content {
    Whole(PutPayload),
    InParts(tokio::fs::File),
}

impl Content {
    async fn send(&mut self, client: &AmazonS3, key: &Path) -> object_store::Result<()> {
        let file = match self {
            Content::Whole(payload) => return client.put(key, payload.clone()).await.map(drop),
            Content::InParts(file) => file,
        };
        let mut upload = client.put_multipart(key).await?;
        let uploaded = send_parts(upload.as_mut(), file).await;
        if uploaded.is_err() {
            // The parts would occupy space. The first failure is the one to report.
            let _ = upload.abort().await;
        }
        uploaded
    }
}

async fn send_parts(upload: &mut dyn MultipartUpload, file: &mut tokio::fs::File) -> object_store::Result<()> {
    let unreadable = |cause: std::io::Error| {
        let source = format!("cannot read a temporary file: {cause}").into();
        object_store::Error::Generic { store: "S3", source }
    };
    file.rewind().await.map_err(unreadable)?;
    loop {
        let part = next_part(file).await.map_err(unreadable)?;
        if part.is_empty() {
            return upload.complete().await.map(drop);
        }
        upload.put_part(part.into()).await?;
    }
}

async fn next_part(file: &mut tokio::fs::File) -> std::io::Result<Vec<u8>> {
    let mut part = Vec::new();
    file.take(PART_BYTES).read_to_end(&mut part).await?;
    Ok(part)
}
