//! Finds the agent that gives a container its AWS credentials, from the variables that ECS and EKS Pod Identity set.

use super::{Endpoint, Secret, SettingsError, Values, keys, path, secret};
use hyper::http::uri::PathAndQuery;
use object_store::signer::Url;
use std::net::IpAddr;
use std::path::PathBuf;

const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

const ECS_HOST: &str = "169.254.170.2";
const EKS_HOSTS: [&str; 2] = ["169.254.170.23", "[fd00:ec2::23]"];

const EXPECTED_URL: &str = "expected an https:// URL, or an http:// URL of the loopback interface or of AWS's agent";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ContainerAgent {
    pub(crate) endpoint: Endpoint,
    /// With the query.
    pub(crate) path: String,
    pub(crate) token: Option<ContainerToken>,
}

/// The value of the `Authorization` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ContainerToken {
    Fixed(Secret),
    File(PathBuf),
}

impl ContainerAgent {
    /// The variables have the same precedence as in AWS's SDKs. `endpoint` replaces the address that they imply.
    pub(super) fn find(variables: Values<'_>, endpoint: Option<Endpoint>) -> Result<ContainerAgent, SettingsError> {
        let token = match variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", path)? {
            Some(file) => Some(ContainerToken::File(file)),
            None => variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN", secret)?.map(ContainerToken::Fixed),
        };
        let uri = match variables.get(RELATIVE_URI, relative_uri)? {
            Some(uri) => Some(uri),
            None => variables.get(FULL_URI, full_uri)?,
        };
        let reason = format!(
            "remote.log.storage.credentials=container needs this environment variable, which EKS sets in a pod with a \
             Pod Identity association, or {RELATIVE_URI}, which ECS sets in a task with a role"
        );
        let (implied, path) = uri.ok_or(SettingsError::new(FULL_URI, reason))?;
        let key = if endpoint.is_some() { keys::METADATA_ENDPOINT } else { FULL_URI };
        let endpoint = endpoint.unwrap_or(implied);
        if !is_confidential(&endpoint) {
            return Err(SettingsError::new(key, EXPECTED_URL));
        }
        Ok(ContainerAgent { endpoint, path, token })
    }
}

fn relative_uri(text: &str) -> Result<(Endpoint, String), &'static str> {
    if !text.starts_with('/') || text.parse::<PathAndQuery>().is_err() {
        return Err("expected a path that begins with /");
    }
    Ok((Endpoint::parse(&format!("http://{ECS_HOST}"))?, text.to_owned()))
}

fn full_uri(text: &str) -> Result<(Endpoint, String), &'static str> {
    let url = Url::parse(text).map_err(|_| EXPECTED_URL)?;
    let endpoint = Endpoint::parse(&url.origin().ascii_serialization()).map_err(|_| EXPECTED_URL)?;
    let path = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    path.parse::<PathAndQuery>().map_err(|_| EXPECTED_URL)?;
    Ok((endpoint, path))
}

/// Without TLS, the token and the credentials must not leave the machine.
fn is_confidential(endpoint: &Endpoint) -> bool {
    let host = endpoint.host();
    let host = host.as_str();
    let is_loopback = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    endpoint.has_tls() || is_loopback || ["localhost", ECS_HOST].contains(&host) || EKS_HOSTS.contains(&host)
}
