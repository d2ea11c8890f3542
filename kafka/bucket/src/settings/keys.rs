//! The names of the bucket's settings.

/// The bucket and a prefix in it, or a directory.
pub const URL: &str = "remote.log.storage.url";
/// The address of a store other than the cloud's own.
pub const ENDPOINT: &str = "remote.log.storage.endpoint";
/// The region of an S3 bucket.
pub const REGION: &str = "remote.log.storage.region";
/// Whether an S3 bucket is named in the path, and not in the host name.
pub const PATH_STYLE: &str = "remote.log.storage.path.style";
/// A PEM file with CAs to trust besides the system's.
pub const CA_FILE: &str = "remote.log.storage.ca.file";
/// The source of credentials: `static`, `web-identity`, `container` or `instance`.
pub const CREDENTIALS: &str = "remote.log.storage.credentials";
/// The id of an S3 access key, or the name of an Azure storage account.
pub const ACCESS_KEY_ID: &str = "remote.log.storage.access.key.id";
/// The secret of an S3 access key, or the key of an Azure storage account.
pub const SECRET_ACCESS_KEY: &str = "remote.log.storage.secret.access.key";
/// The session token of a temporary S3 access key, or an Azure shared access signature.
pub const SESSION_TOKEN: &str = "remote.log.storage.session.token";
/// A file with a static key, which is reloaded: a Google service account's, or the variables for S3 or Azure.
pub const CREDENTIALS_FILE: &str = "remote.log.storage.credentials.file";
/// The address of the instance metadata service, or of a container's credentials agent.
pub const METADATA_ENDPOINT: &str = "remote.log.storage.instance.metadata.endpoint";
/// An AWS role to assume with the credentials.
pub const ROLE_ARN: &str = "remote.log.storage.role.arn";
/// The external id that the role's trust policy requires.
pub const ROLE_EXTERNAL_ID: &str = "remote.log.storage.role.external.id";
/// A proxy for the connections to the store and to token services.
pub const PROXY_URL: &str = "remote.log.storage.proxy.url";
/// The user name for the proxy's basic authentication.
pub const PROXY_USERNAME: &str = "remote.log.storage.proxy.username";
/// The password for the proxy's basic authentication.
pub const PROXY_PASSWORD: &str = "remote.log.storage.proxy.password";
/// S3's kind of server-side encryption.
pub const ENCRYPTION: &str = "remote.log.storage.encryption";
/// The KMS key on S3 and Google Cloud Storage, or the encryption scope on Azure.
pub const KMS_KEY_ID: &str = "remote.log.storage.kms.key.id";
/// The storage class of extents, or their access tier on Azure.
pub const CLASS: &str = "remote.log.storage.class";

/// All of them.
pub fn all() -> impl Iterator<Item = &'static str> {
    let later = [ROLE_ARN, ROLE_EXTERNAL_ID, PROXY_URL, PROXY_USERNAME, PROXY_PASSWORD, ENCRYPTION, KMS_KEY_ID, CLASS];
    ALL.into_iter().chain(later)
}

/// Those of release 0.4. The length is part of this public type, so [`all`] has the later ones.
pub const ALL: [&str; 11] = [
    URL,
    ENDPOINT,
    REGION,
    PATH_STYLE,
    CA_FILE,
    CREDENTIALS,
    ACCESS_KEY_ID,
    SECRET_ACCESS_KEY,
    SESSION_TOKEN,
    CREDENTIALS_FILE,
    METADATA_ENDPOINT,
];
