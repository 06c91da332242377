//! Chooses the source of credentials by the variables of Amazon's tools. The choice itself makes no request.
//!
//! The instance metadata service is used only on request. So missing credentials are an error at the start, and the
//! role of a machine is never presented to another provider's endpoint by accident.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use object_store::aws::AmazonS3ConfigKey as Key;
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use object_store::{RetryConfig, StaticCredentialProvider};
use url::{Host, Url};

use super::address::{Address, http_url};
use super::profile::Profile;
use super::transport::Transport;

/// Time for one request for credentials, and after which none is repeated.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RETRIES: usize = 3;
/// The agents of ECS and EKS, which get a container's token without TLS.
const CONTAINER_AGENTS: [IpAddr; 3] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2)),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];
const MISSING: &str = "backups in S3 need the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile in \
    ~/.aws/credentials, a web identity, the role of a container, or on EC2 `credentials=instance` in the location";

/// `None` if the source is not configured. One that is configured wrongly is an error, and no other takes its place.
type Found = Result<Option<AwsCredentialProvider>, String>;
type Finder = fn(&Address) -> Found;

const INSTANCE: (&str, Finder) = ("the instance metadata service", instance);
/// In the order of Amazon's tools.
const SOURCES: &[(&str, Finder)] = &[
    ("the environment", environment),
    ("the web identity", web_identity),
    ("the shared files", shared_files),
    ("the container's agent", container),
    INSTANCE,
];

/// The name of the first source that is configured, and its credentials.
pub fn choose(address: &Address) -> Result<(&'static str, AwsCredentialProvider), String> {
    let sources = if address.uses_instance_role { &[INSTANCE] } else { SOURCES };
    for (name, find) in sources {
        if let Some(provider) = find(address)? {
            return Ok((name, provider));
        }
    }
    Err(MISSING.into())
}

fn environment(_: &Address) -> Found {
    let (key_id, secret_key) = match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(key_id), Some(secret_key)) => (key_id, secret_key),
        (None, None) => return Ok(None),
        _ => return Err("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither".into()),
    };
    let keys = AwsCredential { key_id, secret_key, token: variable("AWS_SESSION_TOKEN") };
    Ok(Some(Arc::new(StaticCredentialProvider::new(keys))))
}

fn web_identity(address: &Address) -> Found {
    let Some(token_file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") else { return Ok(None) };
    let role = variable("AWS_ROLE_ARN").ok_or("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")?;
    let builder = AmazonS3Builder::new()
        .with_region(variable("AWS_REGION").unwrap_or_else(|| address.region.clone()))
        .with_config(Key::WebIdentityTokenFile, token_file)
        .with_config(Key::RoleArn, role)
        .with_config(Key::RoleSessionName, variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "kelson".into()));

    match url_variable("AWS_ENDPOINT_URL_STS")?.or(url_variable("AWS_ENDPOINT_URL")?) {
        Some(url) => provider_of(builder.with_config(Key::StsEndpoint, url), address.ca_file.clone(), None),
        None => provider_of(builder, None, None),
    }
}

fn shared_files(_: &Address) -> Found {
    let in_home = |file| Some(Path::new(&variable("HOME")?).join(".aws").join(file)).filter(|path| path.exists());
    let path = |(name, file)| variable(name).map(PathBuf::from).or_else(|| in_home(file));
    let files = [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")];
    let chosen = variable("AWS_PROFILE");
    let name = chosen.clone().unwrap_or_else(|| "default".into());
    let profile = Profile { name, files: files.into_iter().filter_map(path).collect() };

    match profile.read()? {
        Some(_) => Ok(Some(Arc::new(profile))),
        None if chosen.is_some() => Err(profile.lacks_keys()),
        None => Ok(None),
    }
}

fn container(_: &Address) -> Found {
    let builder = AmazonS3Builder::new();
    if let Some(path) = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        return provider_of(builder.with_config(Key::ContainerCredentialsRelativeUri, path), None, None);
    }
    let Some(url) = url_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")? else { return Ok(None) };
    if url.scheme() == "http" && !is_local_agent(&url) {
        return Err("AWS_CONTAINER_CREDENTIALS_FULL_URI names another machine: use https://".into());
    }
    let builder = builder.with_config(Key::ContainerCredentialsFullUri, url);
    if let Some(file) = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        return provider_of(builder.with_config(Key::ContainerAuthorizationTokenFile, file), None, None);
    }

    let token = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").unwrap_or_default();
    let mut token = HeaderValue::try_from(token).map_err(|_| "AWS_CONTAINER_AUTHORIZATION_TOKEN is malformed")?;
    token.set_sensitive(true);
    // Without a token file, `object_store` would ignore the URL and ask the instance metadata service.
    provider_of(builder.with_config(Key::ContainerAuthorizationTokenFile, "/dev/null"), None, Some(token))
}

fn is_local_agent(url: &Url) -> bool {
    let address = match url.host() {
        Some(Host::Ipv4(address)) => IpAddr::from(address),
        Some(Host::Ipv6(address)) => IpAddr::from(address),
        name => return name == Some(Host::Domain("localhost")),
    };
    address.is_loopback() || CONTAINER_AGENTS.contains(&address)
}

fn instance(address: &Address) -> Found {
    if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        let conflict = "the location asks for the role of the instance: unset AWS_EC2_METADATA_DISABLED";
        return if address.uses_instance_role { Err(conflict.into()) } else { Ok(None) };
    }
    let builder = AmazonS3Builder::new();
    match url_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT")? {
        Some(url) => provider_of(builder.with_metadata_endpoint(url.as_str().trim_end_matches('/')), None, None),
        None if address.uses_instance_role => provider_of(builder, None, None),
        None => Ok(None),
    }
}

/// `object_store` creates its providers only with a client. One of their own gives them other CAs and timeouts than S3.
fn provider_of(builder: AmazonS3Builder, ca_file: Option<PathBuf>, authorization: Option<HeaderValue>) -> Found {
    let client = builder
        .with_bucket_name("unused")
        .with_retry(RetryConfig { max_retries: MAX_RETRIES, retry_timeout: TIMEOUT, ..RetryConfig::default() })
        .with_http_connector(Transport { ca_file, read_timeout: TIMEOUT, authorization })
        .build();
    Ok(Some(client.map_err(|error| error.to_string())?.credentials().clone()))
}

/// A value from a Secret often ends with a newline.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn url_variable(name: &str) -> Result<Option<Url>, String> {
    let malformed = || format!("{name} is not an http:// or https:// URL without a user");
    variable(name).map(|text| http_url(&text).ok_or_else(malformed)).transpose()
}
