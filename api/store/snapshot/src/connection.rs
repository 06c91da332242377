//! The connection to the store that a snapshot is taken from.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use kelson_follow::SourceOptions;
use kelson_wire::pb::etcdserverpb::StatusResponse;
use kelson_wire::remote::{ClientTls, RemoteOptions, Transfer};

/// A store and the credentials for it, as the flags of `etcdctl` give them.
pub struct StoreConnection {
    pub endpoints: Vec<String>,
    /// The flag of the endpoints, for errors.
    pub flag: &'static str,
    pub cacert: Option<PathBuf>,
    /// A client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// `NAME` or `NAME:PASSWORD`.
    pub user: Option<String>,
    pub password: Option<String>,
}

impl StoreConnection {
    /// The store as one to be followed.
    pub fn source(&self) -> Result<SourceOptions> {
        let credentials = self.credentials()?.map(|(name, password)| (name.to_owned(), password.to_owned()));
        Ok(SourceOptions::new(self.remote()?, credentials))
    }

    /// Connects to the first endpoint that answers.
    pub(crate) async fn connect(&self) -> Result<(Transfer, StatusResponse)> {
        let connected = Transfer::connect(&self.remote()?, self.credentials()?).await;
        let remedy = "check that it runs, and the client URL and credentials that you gave";
        connected.map_err(|error| anyhow!("cannot use the store at {}: {error}; {remedy}", self.flag))
    }

    fn remote(&self) -> Result<RemoteOptions> {
        let read = |file: &Path, flag: &str| {
            std::fs::read(file).with_context(|| format!("cannot read {} (change it with {flag})", file.display()))
        };
        let mut options = RemoteOptions::new(self.endpoints.iter().map(|url| match url.contains("://") {
            true => url.clone(),
            // As etcdctl takes them.
            false => format!("http://{url}"),
        }));
        if let Some(ca) = &self.cacert {
            let identity = match &self.identity {
                Some((certificate, key)) => Some((read(certificate, "--cert")?, read(key, "--key")?)),
                None => None,
            };
            options.tls = Some(ClientTls { ca: read(ca, "--cacert")?, identity, server_name: None });
        } else if options.endpoints.iter().any(|url| url.starts_with("https://")) {
            anyhow::bail!("{} has https:// URLs: name the authority of their certificates with --cacert", self.flag);
        }
        Ok(options)
    }

    fn credentials(&self) -> Result<Option<(&str, &str)>> {
        let (name, password) = match (self.user.as_deref(), self.password.as_deref()) {
            (Some(user), None) => match user.split_once(':') {
                Some((name, password)) => (name, password),
                None => {
                    anyhow::bail!("--user {user}: the password is missing; add it behind a colon, or with --password")
                }
            },
            (user, password) => (user.unwrap_or_default(), password.unwrap_or_default()),
        };
        Ok((!name.is_empty()).then_some((name, password)))
    }
}
