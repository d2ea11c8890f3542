//! Validates the bucket's settings, without I/O. `access` combines them with the environment variables.

pub mod keys;

mod access;
mod container;
mod network;
mod static_key;
mod uploads;
mod url;

#[cfg(test)]
mod tests;

pub(crate) use access::{Access, AzureCredentials, GcsCredentials, Role, S3Credentials, Service};
pub(crate) use container::{ContainerAgent, ContainerToken};
pub(crate) use network::{Network, Proxy};
pub(crate) use static_key::{AzureKey, S3Key};
pub(crate) use uploads::Uploads;
pub(crate) use url::{CloudLocation, Endpoint, Location, Provider, is_name, is_relative_path};

use std::fmt;
use std::path::PathBuf;

/// The validated settings of a bucket. They are displayed as its URL and endpoint.
#[derive(Clone, Debug)]
pub struct Settings {
    location: Location,
    endpoint: Option<Endpoint>,
    region: Option<String>,
    is_path_style: Option<bool>,
    network: Network,
    uploads: Uploads,
    source: CredentialSource,
    access_key_id: Option<String>,
    secret_access_key: Option<Secret>,
    session_token: Option<Secret>,
    credentials_file: Option<PathBuf>,
    metadata_endpoint: Option<Endpoint>,
    role_arn: Option<String>,
    role_external_id: Option<String>,
}

/// The value of `remote.log.storage.credentials`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CredentialSource {
    Static,
    WebIdentity,
    Container,
    Instance,
}

/// Why the bucket cannot be used as configured. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct SettingsError {
    /// The setting or the environment variable at fault.
    pub key: &'static str,
    /// What is wrong, and what to do.
    pub reason: String,
}

impl SettingsError {
    pub(crate) fn new(key: &'static str, reason: impl Into<String>) -> SettingsError {
        SettingsError { key, reason: reason.into() }
    }
}

/// A key or a token, which `Debug` hides.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("(secret)")
    }
}

/// Named values: the node's settings, or its environment variables. An empty value counts as not set.
#[derive(Clone, Copy)]
struct Values<'a>(&'a dyn Fn(&str) -> Option<String>);

type Parser<T> = fn(&str) -> Result<T, &'static str>;

impl Values<'_> {
    fn get<T>(self, key: &'static str, parse: Parser<T>) -> Result<Option<T>, SettingsError> {
        let value = self.0(key).filter(|value| !value.trim().is_empty());
        value.map(|value| parse(value.trim()).map_err(|reason| SettingsError::new(key, reason))).transpose()
    }

    /// The first of `keys` that is set.
    fn first<T>(self, keys: &[&'static str], parse: Parser<T>) -> Result<Option<T>, SettingsError> {
        keys.iter().find_map(|key| self.get(key, parse).transpose()).transpose()
    }
}

impl Settings {
    /// Validates the settings that `setting` returns by key. The result is `None` if they name no bucket.
    pub fn parse(setting: &dyn Fn(&str) -> Option<String>) -> Result<Option<Settings>, SettingsError> {
        let values = Values(setting);
        let Some(location) = values.get(keys::URL, Location::parse)? else { return Ok(None) };
        let source = values.get(keys::CREDENTIALS, credential_source)?;
        let uploads = match &location {
            Location::Cloud(cloud) => Uploads::parse(cloud.provider, values)?,
            Location::Directory(_) => Uploads::default(),
        };
        Ok(Some(Settings {
            location,
            endpoint: values.get(keys::ENDPOINT, Endpoint::parse)?,
            region: values.get(keys::REGION, name)?,
            is_path_style: values.get(keys::PATH_STYLE, boolean)?,
            network: Network::parse(values)?,
            uploads,
            source: source.unwrap_or(CredentialSource::Static),
            access_key_id: values.get(keys::ACCESS_KEY_ID, token)?,
            secret_access_key: values.get(keys::SECRET_ACCESS_KEY, secret)?,
            session_token: values.get(keys::SESSION_TOKEN, secret)?,
            credentials_file: values.get(keys::CREDENTIALS_FILE, path)?,
            metadata_endpoint: values.get(keys::METADATA_ENDPOINT, Endpoint::parse)?,
            role_arn: values.get(keys::ROLE_ARN, arn)?,
            role_external_id: values.get(keys::ROLE_EXTERNAL_ID, token)?,
        }))
    }

    /// Whether `key` has an effect with this kind of bucket and this source of credentials.
    pub fn uses(&self, key: &str) -> bool {
        let Location::Cloud(CloudLocation { provider, .. }) = self.location else { return key == keys::URL };
        let is_static = self.source == CredentialSource::Static;
        match key {
            keys::URL | keys::ENDPOINT | keys::CA_FILE | keys::CREDENTIALS => true,
            keys::PROXY_URL | keys::KMS_KEY_ID | keys::CLASS => true,
            keys::PROXY_USERNAME | keys::PROXY_PASSWORD => self.network.proxy.is_some(),
            keys::REGION | keys::PATH_STYLE | keys::ENCRYPTION | keys::ROLE_ARN => provider == Provider::S3,
            keys::ROLE_EXTERNAL_ID => provider == Provider::S3 && self.role_arn.is_some(),
            keys::ACCESS_KEY_ID => provider == Provider::Azure || (provider == Provider::S3 && is_static),
            keys::SECRET_ACCESS_KEY | keys::SESSION_TOKEN => provider != Provider::Gcs && is_static,
            keys::CREDENTIALS_FILE => is_static && !self.has_key(provider),
            keys::METADATA_ENDPOINT => matches!(self.source, CredentialSource::Instance | CredentialSource::Container),
            _ => false,
        }
    }

    /// Whether the settings have a part of a static key. They then take precedence over a file and the variables.
    fn has_key(&self, provider: Provider) -> bool {
        let has_secret = self.secret_access_key.is_some() || self.session_token.is_some();
        match provider {
            Provider::S3 => has_secret || self.access_key_id.is_some(),
            Provider::Azure => has_secret,
            Provider::Gcs => false,
        }
    }

    pub(crate) fn location(&self) -> &Location {
        &self.location
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.endpoint.as_ref().filter(|_| self.uses(keys::ENDPOINT)) {
            Some(endpoint) => write!(out, "{} at {endpoint}", self.location),
            None => self.location.fmt(out),
        }
    }
}

fn credential_source(text: &str) -> Result<CredentialSource, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "static" => Ok(CredentialSource::Static),
        "web-identity" => Ok(CredentialSource::WebIdentity),
        "container" => Ok(CredentialSource::Container),
        "instance" => Ok(CredentialSource::Instance),
        _ => Err("expected static, web-identity, container or instance"),
    }
}

fn boolean(text: &str) -> Result<bool, &'static str> {
    text.to_ascii_lowercase().parse().map_err(|_| "expected true or false")
}

fn path(text: &str) -> Result<PathBuf, &'static str> {
    Ok(text.into())
}

fn name(text: &str) -> Result<String, &'static str> {
    if is_name(text) { Ok(text.to_owned()) } else { Err("expected letters, digits, dots, hyphens and underscores") }
}

fn arn(text: &str) -> Result<String, &'static str> {
    token(text).ok().filter(|text| text.starts_with("arn:")).ok_or("expected arn:aws:iam::ACCOUNT:role/NAME")
}

fn token(text: &str) -> Result<String, &'static str> {
    if is_token(text) { Ok(text.to_owned()) } else { Err("expected printable ASCII characters, on one line") }
}

fn secret(text: &str) -> Result<Secret, &'static str> {
    token(text).map(Secret)
}

/// Whether `text` can be sent in a header or a query. `object_store` panics on a credential that cannot.
pub(crate) fn is_token(text: &str) -> bool {
    (1..=16 << 10).contains(&text.len()) && text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}
