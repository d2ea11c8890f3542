//! Fetches the credentials of this machine from a cloud's instance metadata service.
//!
//! The library's own providers are not used. Google's reads the home directory first and has a fixed fallback address,
//! and Amazon's panics on an unexpected response.

use super::error::CallError;
use super::http::Connector;
use crate::settings::{Endpoint, Network, SettingsError};
use bytes::Bytes;
use hyper::Method;
use object_store::aws::AwsCredential;
use object_store::azure::AzureCredential;
use object_store::client::HttpRequestBody;
use object_store::gcp::GcpCredential;
use serde_json::Value;
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct MetadataService {
    endpoint: Endpoint,
    connector: Connector,
}

impl MetadataService {
    pub(super) fn new(endpoint: Endpoint, network: &Network) -> Result<MetadataService, SettingsError> {
        Ok(MetadataService { connector: Connector::new(&endpoint, &network.without_proxy())?, endpoint })
    }

    /// The credentials of an EC2 instance's role, by IMDSv2.
    pub(super) async fn aws(self) -> Result<Arc<AwsCredential>, CallError> {
        const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
        let lifetime = ("x-aws-ec2-metadata-token-ttl-seconds", "60");
        let session = self.request(Method::PUT, "/latest/api/token", lifetime).await?;
        let session = String::from_utf8_lossy(&session);
        let header = ("x-aws-ec2-metadata-token", session.trim());

        let role = self.request(Method::GET, ROLES, header).await?;
        let key = self.json(&format!("{ROLES}{}", String::from_utf8_lossy(&role).trim()), header).await?;
        aws_credential(&key)
    }

    /// The token of a Compute Engine instance's service account, or of a GKE pod's.
    pub(super) async fn google(self) -> Result<Arc<GcpCredential>, CallError> {
        let path = "/computeMetadata/v1/instance/service-accounts/default/token";
        let token = self.json(path, ("metadata-flavor", "Google")).await?;
        Ok(Arc::new(GcpCredential { bearer: field(&token, "access_token")? }))
    }

    /// The token of an Azure managed identity. `client_id` selects one of several.
    pub(super) async fn azure(self, client_id: Option<String>) -> Result<Arc<AzureCredential>, CallError> {
        let path = "/metadata/identity/oauth2/token?api-version=2019-08-01&resource=https%3A%2F%2Fstorage.azure.com";
        let identity = client_id.map(|id| format!("&client_id={id}")).unwrap_or_default();
        let token = self.json(&format!("{path}{identity}"), ("metadata", "true")).await?;
        Ok(Arc::new(AzureCredential::BearerToken(field(&token, "access_token")?)))
    }

    async fn json(&self, path: &str, header: (&str, &str)) -> Result<Value, CallError> {
        let body = self.request(Method::GET, path, header).await?;
        serde_json::from_slice(&body).map_err(|_| CallError::invalid_response())
    }

    async fn request(&self, method: Method, path: &str, (name, value): (&str, &str)) -> Result<Bytes, CallError> {
        // The path and the header may come from an earlier response.
        let request = hyper::Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.endpoint))
            .header(name, value)
            .header(hyper::header::CONTENT_LENGTH, 0)
            .body(HttpRequestBody::empty())
            .map_err(|_| CallError::invalid_response())?;
        let response = self.connector.send(request).await?;
        response.into_body().bytes().await.map_err(|_| CallError::invalid_response())
    }
}

/// An instance's metadata service and a container's agent respond in the same format.
pub(super) fn aws_credential(key: &Value) -> Result<Arc<AwsCredential>, CallError> {
    Ok(Arc::new(AwsCredential {
        key_id: field(key, "AccessKeyId")?,
        secret_key: field(key, "SecretAccessKey")?,
        token: Some(field(key, "Token")?),
    }))
}

fn field(object: &Value, name: &str) -> Result<String, CallError> {
    object.get(name).and_then(Value::as_str).map(str::to_owned).ok_or_else(CallError::invalid_response)
}
