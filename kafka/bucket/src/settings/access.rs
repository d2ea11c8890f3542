//! Decides where requests go and which credentials they carry, from the settings and the standard environment
//! variables.
//!
//! There is no chain of fallbacks. The instance metadata service and a container's agent are used only if a setting
//! asks for them, so a node without credentials fails here, before any client exists.

use super::{
    AzureKey, CloudLocation, ContainerAgent, CredentialSource, Endpoint, Network, Parser, Provider, S3Key, Settings,
    SettingsError, Uploads, Values, keys, name, path, token,
};
use std::path::PathBuf;

/// All three clouds serve instance metadata at this address.
const METADATA_ENDPOINT: &str = "http://169.254.169.254";

const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";

const OTHER_SOURCES: &str = "or choose another source with remote.log.storage.credentials";

/// Everything that the client of a cloud store needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) endpoint: Endpoint,
    pub(crate) network: Network,
    pub(crate) uploads: Uploads,
    pub(crate) service: Service,
}

impl Access {
    /// Google Cloud Storage and Cloudflare R2 allow one change of an object per second.
    pub(crate) fn write_interval_ms(&self) -> u64 {
        let is_r2 = self.endpoint.is_in_domain("r2.cloudflarestorage.com");
        if is_r2 || matches!(self.service, Service::Gcs(_)) { 1000 } else { 0 }
    }
}

/// What differs between the providers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    /// Unless `is_path_style`, the endpoint's host name includes the bucket.
    S3 {
        region: String,
        is_path_style: bool,
        credentials: S3Credentials,
        role: Option<Box<Role>>,
    },
    Gcs(GcsCredentials),
    Azure {
        account: String,
        credentials: AzureCredentials,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum S3Credentials {
    Key(S3Key),
    KeyFile(PathBuf),
    WebIdentity { sts: Endpoint, token_file: PathBuf, role_arn: String, session_name: String },
    Container(ContainerAgent),
    Instance(Endpoint),
}

/// An AWS role that is assumed with the node's own credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Role {
    pub(crate) sts: Endpoint,
    pub(crate) arn: String,
    pub(crate) external_id: Option<String>,
    pub(crate) session_name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GcsCredentials {
    ServiceAccount(PathBuf),
    Instance(Endpoint),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AzureCredentials {
    Key(AzureKey),
    KeyFile(PathBuf),
    WebIdentity { authority: Endpoint, token_file: PathBuf, client_id: String, tenant_id: String },
    Instance { endpoint: Endpoint, client_id: Option<String> },
}

impl Settings {
    /// Completes the settings with the variables that `variable` returns by name.
    pub(crate) fn access(
        &self,
        location: &CloudLocation,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Access, SettingsError> {
        let variables = Values(variable);
        let (endpoint, service) = match location.provider {
            Provider::S3 => self.s3(&location.bucket, variables)?,
            Provider::Gcs => {
                let endpoint = self.endpoint_or(keys::URL, "https://storage.googleapis.com")?;
                (endpoint, Service::Gcs(self.gcs_credentials(variables)?))
            }
            Provider::Azure => self.azure(variables)?,
        };
        Ok(Access { endpoint, network: self.network.clone(), uploads: self.uploads.clone(), service })
    }

    fn s3(&self, bucket: &str, variables: Values<'_>) -> Result<(Endpoint, Service), SettingsError> {
        let region = match &self.region {
            Some(region) => region.clone(),
            None => variables.first(&["AWS_REGION", "AWS_DEFAULT_REGION"], name)?.unwrap_or("us-east-1".to_owned()),
        };
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let mut endpoint = self.endpoint_or(keys::REGION, &format!("https://s3.{region}.{domain}"))?;

        // Other stores seldom have a DNS name for each bucket, and AWS's certificate covers no name with a dot.
        let is_path_style = self.is_path_style.unwrap_or(self.endpoint.is_some() || bucket.contains('.'));
        if !is_path_style {
            let reason = "the bucket and the endpoint do not form a host name; set this to true";
            endpoint = endpoint.with_subdomain(bucket).map_err(|_| SettingsError::new(keys::PATH_STYLE, reason))?;
        }

        let sts = || match variables.get(STS_ENDPOINT, Endpoint::parse)? {
            Some(sts) => Ok(sts),
            None => derived_endpoint(keys::REGION, &format!("https://sts.{region}.{domain}")),
        };
        let session_name =
            || variables.get("AWS_ROLE_SESSION_NAME", token).map(|name| name.unwrap_or("ringlog".to_owned()));

        let credentials = match self.source {
            CredentialSource::Static => self.s3_key(variables)?,
            CredentialSource::Instance => S3Credentials::Instance(self.metadata_endpoint()?),
            CredentialSource::Container => {
                S3Credentials::Container(ContainerAgent::find(variables, self.metadata_endpoint.clone())?)
            }
            CredentialSource::WebIdentity => S3Credentials::WebIdentity {
                token_file: of_web_identity(variables, "AWS_WEB_IDENTITY_TOKEN_FILE", path)?,
                role_arn: of_web_identity(variables, "AWS_ROLE_ARN", token)?,
                session_name: session_name()?,
                sts: sts()?,
            },
        };
        let role = match self.role_arn.clone() {
            Some(arn) => {
                // The request would show AWS the key id and the session token of another vendor's store.
                let is_other_store = self.endpoint.as_ref().is_some_and(|endpoint| !endpoint.is_aws_s3());
                if is_other_store && variables.get(STS_ENDPOINT, Endpoint::parse)?.is_none() {
                    let reason = format!(
                        "{} is not an address of AWS S3, so the role needs the address of its token service. Set the \
                         environment variable {STS_ENDPOINT}, or remove this setting",
                        keys::ENDPOINT
                    );
                    return Err(SettingsError::new(keys::ROLE_ARN, reason));
                }
                let external_id = self.role_external_id.clone();
                Some(Box::new(Role { sts: sts()?, arn, external_id, session_name: session_name()? }))
            }
            None => None,
        };
        Ok((endpoint, Service::S3 { region, is_path_style, credentials, role }))
    }

    /// The parts of a key belong together, so all come from the settings, or else the variables, or else the file.
    fn s3_key(&self, variables: Values<'_>) -> Result<S3Credentials, SettingsError> {
        let parts = if self.has_key(Provider::S3) {
            (self.access_key_id.clone(), self.secret_access_key.clone(), self.session_token.clone())
        } else {
            let parts = S3Key::parts(variables)?;
            match &self.credentials_file {
                Some(file) if S3Key::of(parts.clone()).is_none() => return Ok(S3Credentials::KeyFile(file.clone())),
                Some(_) => warn_of_unused_file(),
                None => {}
            }
            parts
        };

        let missing = if parts.0.is_some() { keys::SECRET_ACCESS_KEY } else { keys::ACCESS_KEY_ID };
        let reason = format!(
            "not set, and an s3:// bucket needs credentials. Set both {} and {}, or both of the variables \
             AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, {OTHER_SOURCES} (web-identity, container or instance)",
            keys::ACCESS_KEY_ID,
            keys::SECRET_ACCESS_KEY
        );
        S3Key::of(parts).map(S3Credentials::Key).ok_or(SettingsError::new(missing, reason))
    }

    fn gcs_credentials(&self, variables: Values<'_>) -> Result<GcsCredentials, SettingsError> {
        match self.source {
            CredentialSource::Static => {
                let file = self.credentials_file.clone().or(variables.get("GOOGLE_APPLICATION_CREDENTIALS", path)?);
                let reason = format!(
                    "not set, and a gs:// bucket needs credentials. Name a service account's key file here or in the \
                     variable GOOGLE_APPLICATION_CREDENTIALS, {OTHER_SOURCES} (instance)"
                );
                file.map(GcsCredentials::ServiceAccount).ok_or(SettingsError::new(keys::CREDENTIALS_FILE, reason))
            }
            CredentialSource::Instance => Ok(GcsCredentials::Instance(self.metadata_endpoint()?)),
            CredentialSource::Container => Err(only_for_s3()),
            CredentialSource::WebIdentity => Err(SettingsError::new(
                keys::CREDENTIALS,
                "a gs:// bucket does not support web-identity; for Workload Identity on GKE, choose instance",
            )),
        }
    }

    fn azure(&self, variables: Values<'_>) -> Result<(Endpoint, Service), SettingsError> {
        let account = match &self.access_key_id {
            Some(account) => Some(name(account).map_err(|reason| SettingsError::new(keys::ACCESS_KEY_ID, reason))?),
            None => variables.first(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"], name)?,
        };
        let reason = "not set, and an az:// container needs the name of its storage account, here or in the variable \
                      AZURE_STORAGE_ACCOUNT";
        let account = account.ok_or(SettingsError::new(keys::ACCESS_KEY_ID, reason))?;
        let endpoint = self.endpoint_or(keys::ACCESS_KEY_ID, &format!("https://{account}.blob.core.windows.net"))?;

        let credentials = match self.source {
            CredentialSource::Static => self.azure_key(variables)?,
            CredentialSource::Container => return Err(only_for_s3()),
            CredentialSource::Instance => AzureCredentials::Instance {
                endpoint: self.metadata_endpoint()?,
                client_id: variables.get("AZURE_CLIENT_ID", name)?,
            },
            CredentialSource::WebIdentity => AzureCredentials::WebIdentity {
                token_file: of_web_identity(variables, "AZURE_FEDERATED_TOKEN_FILE", path)?,
                client_id: of_web_identity(variables, "AZURE_CLIENT_ID", name)?,
                tenant_id: of_web_identity(variables, "AZURE_TENANT_ID", name)?,
                authority: match variables.get("AZURE_AUTHORITY_HOST", Endpoint::parse)? {
                    Some(authority) => authority,
                    None => derived_endpoint(keys::CREDENTIALS, "https://login.microsoftonline.com")?,
                },
            },
        };
        Ok((endpoint, Service::Azure { account, credentials }))
    }

    fn azure_key(&self, variables: Values<'_>) -> Result<AzureCredentials, SettingsError> {
        let parts = if self.has_key(Provider::Azure) {
            (self.secret_access_key.clone(), self.session_token.clone())
        } else {
            let parts = AzureKey::parts(variables)?;
            match &self.credentials_file {
                Some(file) if AzureKey::of(parts.clone()).is_none() => {
                    return Ok(AzureCredentials::KeyFile(file.clone()));
                }
                Some(_) => warn_of_unused_file(),
                None => {}
            }
            parts
        };

        let reason = format!(
            "an az:// container needs either the account key, here or in the variable AZURE_STORAGE_KEY, or a shared \
             access signature, in {} or AZURE_STORAGE_SAS_TOKEN. Set exactly one, {OTHER_SOURCES} (web-identity or \
             instance)",
            keys::SESSION_TOKEN
        );
        AzureKey::of(parts).map(AzureCredentials::Key).ok_or(SettingsError::new(keys::SECRET_ACCESS_KEY, reason))
    }

    fn endpoint_or(&self, derived_from: &'static str, default: &str) -> Result<Endpoint, SettingsError> {
        self.endpoint.clone().map_or_else(|| derived_endpoint(derived_from, default), Ok)
    }

    fn metadata_endpoint(&self) -> Result<Endpoint, SettingsError> {
        assert_eq!(self.source, CredentialSource::Instance, "only the operator may choose the metadata service");
        self.metadata_endpoint.clone().map_or_else(|| derived_endpoint(keys::CREDENTIALS, METADATA_ENDPOINT), Ok)
    }
}

/// Otherwise the operator would replace the key in the file, and revoke the one that is in use.
fn warn_of_unused_file() {
    tracing::warn!("{} has no effect, because the environment variables have a key", keys::CREDENTIALS_FILE);
}

fn only_for_s3() -> SettingsError {
    SettingsError::new(keys::CREDENTIALS, "container is for an s3:// bucket on ECS or EKS; choose another source")
}

/// A cloud's own endpoint, whose host name may depend on the setting `key`.
fn derived_endpoint(key: &'static str, url: &str) -> Result<Endpoint, SettingsError> {
    Endpoint::parse(url).map_err(|_| SettingsError::new(key, format!("{url} is not a valid address")))
}

/// A variable that Kubernetes sets in a pod with a web identity.
fn of_web_identity<T>(variables: Values<'_>, name: &'static str, parse: Parser<T>) -> Result<T, SettingsError> {
    let reason = "remote.log.storage.credentials=web-identity needs this environment variable. Kubernetes sets it in \
                  a pod whose service account is bound to a cloud identity";
    variables.get(name, parse)?.ok_or(SettingsError::new(name, reason))
}
