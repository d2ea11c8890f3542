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
/// The source of credentials: `static`, `web-identity` or `instance`.
pub const CREDENTIALS: &str = "remote.log.storage.credentials";
/// The id of an S3 access key, or the name of an Azure storage account.
pub const ACCESS_KEY_ID: &str = "remote.log.storage.access.key.id";
/// The secret of an S3 access key, or the key of an Azure storage account.
pub const SECRET_ACCESS_KEY: &str = "remote.log.storage.secret.access.key";
/// The session token of a temporary S3 access key, or an Azure shared access signature.
pub const SESSION_TOKEN: &str = "remote.log.storage.session.token";
/// The key file of a Google service account.
pub const CREDENTIALS_FILE: &str = "remote.log.storage.credentials.file";
/// The address of the instance metadata service.
pub const METADATA_ENDPOINT: &str = "remote.log.storage.instance.metadata.endpoint";

/// All of them.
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
