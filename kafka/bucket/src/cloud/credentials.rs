//! Turns the chosen source of credentials into a provider for `object_store`.
//!
//! The library exports its providers for service accounts and web identities only as parts of a client. So a client is
//! built with that one source, and its provider is taken.

use super::aws;
use super::client::{no_retries, unusable};
use super::error::CallError;
use super::http::Connector;
use super::instance::MetadataService;
use super::key_file::KeyFile;
use super::temporary::{Fetch, Lifetime, temporary};
use crate::settings::{
    AzureCredentials, AzureKey, ContainerToken, GcsCredentials, Network, Role, S3Credentials, S3Key, SettingsError,
    is_token, keys,
};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::azure::{AzureAccessKey, AzureCredential, MicrosoftAzureBuilder, split_sas};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use object_store::{CredentialProvider, StaticCredentialProvider};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Every source replaces its credentials more than three minutes before they expire.
const LIFETIME: Lifetime = Lifetime { refresh_after: Duration::from_secs(60), valid_for: Duration::from_secs(180) };

/// An assumed role is valid for an hour, and each request for one appears in the account's audit log.
const ROLE_LIFETIME: Lifetime =
    Lifetime { refresh_after: Duration::from_secs(600), valid_for: Duration::from_secs(55 * 60) };

/// The bucket and the account of a client that exists only for its provider.
const PLACEHOLDER: &str = "unused";

pub(super) type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

pub(super) fn s3(source: S3Credentials, network: &Network) -> Result<Provider<AwsCredential>, SettingsError> {
    match source {
        S3Credentials::Key(key) => Ok(s3_key(key)),
        S3Credentials::KeyFile(file) => KeyFile::open(file, |text| S3Key::from_file(text).map(s3_key)),
        S3Credentials::Container(agent) => {
            if let Some(ContainerToken::File(file)) = &agent.token {
                check_token_file("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file)?;
            }
            let connector = Connector::new(&agent.endpoint, &network.without_proxy())?;
            Ok(temporary("the container's agent".to_owned(), LIFETIME, move || {
                let (agent, connector) = (agent.clone(), connector.clone());
                Box::pin(async move { aws::container(&agent, &connector).await })
            }))
        }
        S3Credentials::WebIdentity { sts, token_file, role_arn, session_name } => {
            check_token_file("AWS_WEB_IDENTITY_TOKEN_FILE", &token_file)?;
            let client = AmazonS3Builder::new()
                .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file.to_string_lossy())
                .with_config(AmazonS3ConfigKey::RoleArn, role_arn)
                .with_config(AmazonS3ConfigKey::RoleSessionName, session_name)
                .with_config(AmazonS3ConfigKey::StsEndpoint, format!("{sts}/"))
                .with_bucket_name(PLACEHOLDER)
                .with_http_connector(Connector::new(&sts, network)?)
                .with_retry(no_retries())
                .build();
            Ok(web_identity(&token_file, Arc::clone(client.map_err(unusable)?.credentials())))
        }
        S3Credentials::Instance(endpoint) => {
            let service = MetadataService::new(endpoint, network)?;
            Ok(instance(move || Box::pin(service.clone().aws())))
        }
    }
}

/// The credentials of `role`, which is assumed with those of `caller`.
pub(super) fn assumed_role(
    role: Role,
    region: String,
    caller: Provider<AwsCredential>,
    network: &Network,
) -> Result<Provider<AwsCredential>, SettingsError> {
    let connector = Connector::new(&role.sts, network)?;
    Ok(temporary(format!("the role {}", role.arn), ROLE_LIFETIME, move || {
        let (role, region, caller, connector) = (role.clone(), region.clone(), Arc::clone(&caller), connector.clone());
        Box::pin(async move {
            let caller = caller.get_credential().await?;
            aws::assume_role(&role, &region, &caller, &connector).await
        })
    }))
}

pub(super) fn gcs(
    source: GcsCredentials,
    connector: Connector,
    network: &Network,
) -> Result<Provider<GcpCredential>, SettingsError> {
    match source {
        GcsCredentials::ServiceAccount(file) => KeyFile::open(file, move |key| {
            let client = GoogleCloudStorageBuilder::new()
                .with_service_account_key(key)
                .with_bucket_name(PLACEHOLDER)
                .with_http_connector(connector.clone())
                .build();

            // The library's error may quote the file.
            let client = client.map_err(|_| "it is not the JSON key file of a service account".to_owned())?;
            Ok(Arc::clone(client.credentials()))
        }),
        GcsCredentials::Instance(endpoint) => {
            let service = MetadataService::new(endpoint, network)?;
            Ok(instance(move || Box::pin(service.clone().google())))
        }
    }
}

pub(super) fn azure(source: AzureCredentials, network: &Network) -> Result<Provider<AzureCredential>, SettingsError> {
    match source {
        AzureCredentials::Key(key) => azure_key(key),
        AzureCredentials::KeyFile(file) => {
            KeyFile::open(file, |text| azure_key(AzureKey::from_file(text)?).map_err(|error| error.reason))
        }
        AzureCredentials::WebIdentity { authority, token_file, client_id, tenant_id } => {
            check_token_file("AZURE_FEDERATED_TOKEN_FILE", &token_file)?;
            let client = MicrosoftAzureBuilder::new()
                .with_credential_type("workload_identity")
                .with_federated_token_file(token_file.to_string_lossy())
                .with_client_id(client_id)
                .with_tenant_id(tenant_id)
                .with_authority_host(authority.as_str())
                .with_account(PLACEHOLDER)
                .with_container_name(PLACEHOLDER)
                .with_http_connector(Connector::new(&authority, network)?)
                .with_retry(no_retries())
                .build();
            Ok(web_identity(&token_file, Arc::clone(client.map_err(unusable)?.credentials())))
        }
        AzureCredentials::Instance { endpoint, client_id } => {
            let service = MetadataService::new(endpoint, network)?;
            Ok(instance(move || Box::pin(service.clone().azure(client_id.clone()))))
        }
    }
}

fn s3_key(S3Key { id, secret, session_token }: S3Key) -> Provider<AwsCredential> {
    fixed(AwsCredential { key_id: id, secret_key: secret.0, token: session_token.map(|token| token.0) })
}

fn azure_key(key: AzureKey) -> Result<Provider<AzureCredential>, SettingsError> {
    match key {
        AzureKey::Account(key) => {
            let invalid = |_| SettingsError::new(keys::SECRET_ACCESS_KEY, "an Azure account key is in base64");
            Ok(fixed(AzureCredential::AccessKey(AzureAccessKey::try_new(&key.0).map_err(invalid)?)))
        }
        AzureKey::SharedAccessSignature(signature) => {
            let invalid = |_| SettingsError::new(keys::SESSION_TOKEN, "a shared access signature is like sv=…&sig=…");
            Ok(fixed(AzureCredential::SASToken(split_sas(&signature.0).map_err(invalid)?)))
        }
    }
}

/// The library reads the file itself, and decodes nothing.
fn check_token_file(key: &'static str, path: &Path) -> Result<(), SettingsError> {
    let unreadable = |error| SettingsError::new(key, format!("cannot read {}: {error}", path.display()));
    let token = std::fs::read_to_string(path).map_err(unreadable)?;
    if is_token(token.trim()) {
        return Ok(());
    }
    Err(SettingsError::new(key, format!("{} does not contain a token", path.display())))
}

fn fixed<T: Credential>(credential: T) -> Provider<T> {
    Arc::new(StaticCredentialProvider::new(credential))
}

fn instance<T: Credential>(fetch: impl Fn() -> Fetch<T> + Send + Sync + 'static) -> Provider<T> {
    temporary("the instance metadata service".to_owned(), LIFETIME, fetch)
}

fn web_identity<T: Credential>(token_file: &Path, provider: Provider<T>) -> Provider<T> {
    let source = format!("the web identity in {}", token_file.display());
    let fetch = move || -> Fetch<T> {
        let provider = Arc::clone(&provider);
        Box::pin(async move {
            // Any other error of the library may quote the response, which has secrets.
            let other = || CallError::Failed("the file cannot be read, or the response is invalid".to_owned());
            provider.get_credential().await.map_err(|error| CallError::find(&error).unwrap_or_else(other))
        })
    };
    temporary(source, LIFETIME, fetch)
}

pub(super) trait Credential: fmt::Debug + Send + Sync + 'static {
    /// Whether the library can put it into headers. It panics otherwise.
    fn fits_headers(&self) -> bool;
}

impl Credential for AwsCredential {
    fn fits_headers(&self) -> bool {
        is_token(&self.key_id) && self.token.as_deref().is_none_or(is_token)
    }
}

impl Credential for GcpCredential {
    fn fits_headers(&self) -> bool {
        is_token(&self.bearer)
    }
}

impl Credential for AzureCredential {
    fn fits_headers(&self) -> bool {
        !matches!(self, AzureCredential::BearerToken(token) if !is_token(token))
    }
}
