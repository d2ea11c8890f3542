//! Fetches AWS credentials from the agent of ECS or EKS Pod Identity, and those of an assumed role from STS.
//!
//! The library cannot assume a role. Its providers for containers have a fixed address for ECS, and support neither a
//! token in a variable nor a full URI without a token file.

use super::error::CallError;
use super::http::Connector;
use super::instance::aws_credential;
use super::response::element;
use crate::settings::{ContainerAgent, ContainerToken, Role};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequestBody;
use object_store::signer::Url;
use std::sync::Arc;

pub(super) async fn container(agent: &ContainerAgent, connector: &Connector) -> Result<Arc<AwsCredential>, CallError> {
    let mut request = hyper::Request::get(format!("{}{}", agent.endpoint, agent.path));
    match &agent.token {
        None => {}
        Some(ContainerToken::Fixed(token)) => request = request.header(AUTHORIZATION, &token.0),
        // Kubernetes replaces the token before it expires.
        Some(ContainerToken::File(path)) => {
            let unreadable = |error| CallError::Failed(format!("cannot read {}: {error}", path.display()));
            request = request.header(AUTHORIZATION, text_file::read(path).map_err(unreadable)?.trim());
        }
    }

    let request = request.body(HttpRequestBody::empty());
    let request = request.map_err(|_| CallError::Failed("the authorization token is malformed".to_owned()))?;
    let body = connector.read(connector.send(request).await?.into_body()).await?;
    aws_credential(&serde_json::from_slice(&body).map_err(|_| CallError::invalid_response())?)
}

/// Calls AssumeRole as `caller`. The result is valid for an hour.
pub(super) async fn assume_role(
    role: &Role,
    region: &str,
    caller: &AwsCredential,
    connector: &Connector,
) -> Result<Arc<AwsCredential>, CallError> {
    let invalid = || CallError::Failed(format!("{} is not a valid address", role.sts));
    let mut form = Url::parse(role.sts.as_str()).map_err(|_| invalid())?;
    form.query_pairs_mut()
        .extend_pairs([("Action", "AssumeRole"), ("Version", "2011-06-15"), ("DurationSeconds", "3600")])
        .extend_pairs([("RoleArn", &role.arn), ("RoleSessionName", &role.session_name)])
        .extend_pairs(role.external_id.iter().map(|id| ("ExternalId", id)));
    let form = form.query().unwrap_or_default().to_owned();

    let mut request = hyper::Request::post(format!("{}/", role.sts))
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header(CONTENT_LENGTH, form.len())
        .body(HttpRequestBody::from(form))
        .map_err(|_| invalid())?;
    AwsAuthorizer::new(caller, "sts", region).try_authorize(&mut request, None)?;

    let body = connector.read(connector.send(request).await?.into_body()).await?;
    let body = String::from_utf8_lossy(&body);
    let field = |name| element(&body, name).map(|text| text.trim().to_owned()).ok_or_else(CallError::invalid_response);
    Ok(Arc::new(AwsCredential {
        key_id: field("AccessKeyId")?,
        secret_key: field("SecretAccessKey")?,
        token: Some(field("SessionToken")?),
    }))
}
