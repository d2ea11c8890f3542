//! Builds the `object_store` client for each provider.
//!
//! Every builder is given its credentials. Without them it would fall back to the instance metadata service, and
//! Google's also to a file in the home directory.

use super::azure::AzureConnector;
use super::credentials;
use super::http::Connector;
use super::s3::S3Connector;
use crate::settings::{Access, CloudLocation, Service, SettingsError, keys};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GcpSigningCredential, GoogleCloudStorageBuilder};
use object_store::{ObjectStore, RetryConfig, StaticCredentialProvider};
use std::sync::Arc;

pub(super) fn build(location: &CloudLocation, access: Access) -> Result<Arc<dyn ObjectStore>, SettingsError> {
    let Access { endpoint, network, uploads, service } = access;
    let bucket = &location.bucket;
    let connector = Connector::new(&endpoint, &network)?;

    Ok(match service {
        Service::S3 { region, is_path_style, credentials, role } => {
            let mut credentials = credentials::s3(credentials, &network)?;
            if let Some(role) = role {
                credentials = credentials::assumed_role(*role, region.clone(), credentials, &network)?;
            }
            let connector = S3Connector { connector, region: region.clone(), credentials: Arc::clone(&credentials) };
            let mut builder = AmazonS3Builder::new()
                .with_credentials(credentials)
                .with_endpoint(endpoint.as_str())
                .with_bucket_name(bucket)
                .with_region(region)
                .with_virtual_hosted_style_request(!is_path_style)
                // TLS protects the body from tampering, and `Content-MD5` from damage behind a gateway.
                .with_unsigned_payload(endpoint.has_tls())
                // Single deletions are free of charge, all compatible stores have them, and each has its own status.
                .with_disable_bulk_delete(true);
            if location.is_s3_express() {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            if let Some(key_id) = uploads.kms_key_id {
                builder = builder.with_sse_kms_encryption(key_id);
            }
            if let Some(encryption) = uploads.encryption {
                // The library does not export the type that names this option.
                let option: AmazonS3ConfigKey = "aws_server_side_encryption".parse().map_err(unusable)?;
                builder = builder.with_config(option, encryption);
            }
            Arc::new(builder.with_http_connector(connector).with_retry(no_retries()).build().map_err(unusable)?)
        }
        Service::Gcs(credentials) => {
            // No URL is ever signed, but the default signer would use the metadata service.
            let no_signer = GcpSigningCredential { email: String::new(), private_key: None };
            let builder = GoogleCloudStorageBuilder::new()
                .with_credentials(credentials::gcs(credentials, connector.clone(), &network)?)
                .with_signing_credentials(Arc::new(StaticCredentialProvider::new(no_signer)))
                .with_base_url(endpoint.as_str())
                .with_bucket_name(bucket);
            Arc::new(builder.with_http_connector(connector).with_retry(no_retries()).build().map_err(unusable)?)
        }
        Service::Azure { account, credentials } => {
            let credentials = credentials::azure(credentials, &network)?;
            let connector =
                AzureConnector { connector, account: account.clone(), credentials: Arc::clone(&credentials) };
            let builder = MicrosoftAzureBuilder::new()
                .with_credentials(credentials)
                .with_endpoint(endpoint.to_string())
                .with_account(account)
                .with_container_name(bucket);
            Arc::new(builder.with_http_connector(connector).with_retry(no_retries()).build().map_err(unusable)?)
        }
    })
}

/// The service retries, where the simulator can see it.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

pub(super) fn unusable(error: object_store::Error) -> SettingsError {
    SettingsError::new(keys::URL, format!("cannot create the client: {error}"))
}
