//! The connection to the store that a snapshot is taken from.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use kelson_follow::SourceOptions;
use kelson_wire::pb::etcdserverpb::StatusResponse;
use kelson_wire::remote::{ClientTls, RemoteOptions, Transfer};

/// Credentials and CA for a connection to a store.
#[derive(Args)]
pub struct ConnectionOptions {
    /// CA of the endpoint's certificates.
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, value_name = "FILE", requires = "key")]
    pub cert: Option<PathBuf>,
    /// Key of that certificate.
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub key: Option<PathBuf>,
    /// User, as NAME or NAME:PASSWORD.
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub user: Option<String>,
    /// The user's password, where --user does not hold it.
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true, requires = "user")]
    pub password: Option<String>,
}

impl ConnectionOptions {
    /// The store at `endpoints`, to be followed. Errors name them as `flag`.
    pub fn source(&self, endpoints: &[String], flag: &str) -> Result<SourceOptions> {
        let credentials = self.credentials()?.map(|(name, password)| (name.to_owned(), password.to_owned()));
        Ok(SourceOptions::new(self.remote(endpoints, flag)?, credentials))
    }

    fn remote(&self, endpoints: &[String], flag: &str) -> Result<RemoteOptions> {
        let read = |file: &Path, flag: &str| {
            std::fs::read(file).with_context(|| format!("cannot read {} (change it with {flag})", file.display()))
        };
        let mut options = RemoteOptions::new(endpoints.iter().map(|url| match url.contains("://") {
            true => url.clone(),
            // As etcdctl takes them.
            false => format!("http://{url}"),
        }));
        if let Some(ca) = &self.cacert {
            let identity = match (&self.cert, &self.key) {
                (Some(certificate), Some(key)) => Some((read(certificate, "--cert")?, read(key, "--key")?)),
                _ => None,
            };
            options.tls = Some(ClientTls { ca: read(ca, "--cacert")?, identity, server_name: None });
        } else if options.endpoints.iter().any(|url| url.starts_with("https://")) {
            anyhow::bail!("{flag} has https:// URLs: name the authority of their certificates with --cacert");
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

/// Connects to the first endpoint that answers; `flag` is named where none does.
pub async fn connect(
    endpoints: &[String],
    connection: &ConnectionOptions,
    flag: &str,
) -> Result<(Transfer, StatusResponse)> {
    let options = connection.remote(endpoints, flag)?;
    let credentials = connection.credentials()?;
    Transfer::connect(&options, credentials).await.with_context(|| format!("cannot use the store at {flag}"))
}
