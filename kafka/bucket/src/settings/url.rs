//! Parses the bucket's URL and the endpoints. No error repeats its input, which may contain a password.

use object_store::signer::Url;
use std::fmt;
use std::path::PathBuf;

/// S3's limit for a whole key. It also keeps every request's URI within what `hyper` accepts.
const URL_BYTES_MAX: usize = 1024;

const EXPECTED_URL: &str =
    "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";
const EXPECTED_ENDPOINT: &str = "expected https://HOST[:PORT], or http://HOST[:PORT] for a connection without TLS";
const HAS_CREDENTIALS: &str = "a URL must not contain credentials or a query, because it appears in logs; set \
                               remote.log.storage.access.key.id and remote.log.storage.secret.access.key instead";

/// The API of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    S3,
    Gcs,
    Azure,
}

/// What `remote.log.storage.url` names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    Cloud(CloudLocation),
}

/// A bucket, or an Azure container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CloudLocation {
    pub(crate) provider: Provider,
    pub(crate) bucket: String,
    /// Empty, or ends with `/`.
    pub(crate) prefix: String,
}

impl CloudLocation {
    /// Whether this is a directory bucket of S3 Express One Zone, or an access point of one.
    pub(crate) fn is_s3_express(&self) -> bool {
        self.provider == Provider::S3 && ["--x-s3", "--xa-s3"].iter().any(|suffix| self.bucket.ends_with(suffix))
    }
}

impl Location {
    pub(super) fn parse(text: &str) -> Result<Location, &'static str> {
        let (scheme, rest) = text.split_once("://").filter(|_| text.len() <= URL_BYTES_MAX).ok_or(EXPECTED_URL)?;
        let provider = match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => return Ok(Location::Directory(rest.into())),
            "file" => return Err("a directory needs an absolute path, as in file:///var/lib/ringlog-bucket"),
            "s3" => Provider::S3,
            "gs" => Provider::Gcs,
            "az" => Provider::Azure,
            "http" | "https" => {
                return Err("expected s3://BUCKET/PREFIX; the store's address belongs in remote.log.storage.endpoint");
            }
            _ => return Err(EXPECTED_URL),
        };

        // A secret key may contain slashes, so the `@` after it can be anywhere.
        if rest.contains(['@', '?']) {
            return Err(HAS_CREDENTIALS);
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_name(bucket) {
            return Err("a bucket's name has only letters, digits, dots, hyphens and underscores; a host and port \
                        belong in remote.log.storage.endpoint");
        }

        let prefix = prefix.trim_end_matches('/');
        let is_plain = |char: char| char.is_ascii_alphanumeric() || "._-=/".contains(char);
        let prefix = match prefix {
            "" => String::new(),
            _ if prefix.chars().all(is_plain) && is_relative_path(prefix) => format!("{prefix}/"),
            _ => return Err("a prefix has names of letters, digits and ._-= between single slashes, and no . or .."),
        };
        Ok(Location::Cloud(CloudLocation { provider, bucket: bucket.to_owned(), prefix }))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(path) => write!(out, "file://{}", path.display()),
            Location::Cloud(CloudLocation { provider, bucket, prefix }) => {
                let scheme = match provider {
                    Provider::S3 => "s3",
                    Provider::Gcs => "gs",
                    Provider::Azure => "az",
                };
                out.write_str(format!("{scheme}://{bucket}/{prefix}").trim_end_matches('/'))
            }
        }
    }
}

/// The address of an HTTP service, without a trailing slash. `object_store` panics on one that is invalid for either
/// of its two URL parsers, so both have accepted it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint(String);

impl Endpoint {
    pub(crate) fn parse(text: &str) -> Result<Endpoint, &'static str> {
        if text.contains(['@', '?', '#']) {
            return Err(HAS_CREDENTIALS);
        }
        let url = Url::parse(text).map_err(|_| EXPECTED_ENDPOINT)?;
        let is_http = ["http", "https"].contains(&url.scheme());
        if !is_http || text.len() > URL_BYTES_MAX || url.as_str().parse::<hyper::Uri>().is_err() {
            return Err(EXPECTED_ENDPOINT);
        }
        Ok(Endpoint(url.as_str().trim_end_matches('/').to_owned()))
    }

    /// This endpoint with `bucket` before its host name. It fails if the host is an IP address.
    pub(super) fn with_subdomain(&self, bucket: &str) -> Result<Endpoint, &'static str> {
        Endpoint::parse(&self.0.replacen("://", &format!("://{bucket}."), 1))
    }

    /// Whether the host is below `domain`.
    pub(super) fn is_in_domain(&self, domain: &str) -> bool {
        self.host().ends_with(&format!(".{domain}"))
    }

    /// AWS's domains also have the names of its customers' machines and load balancers, which may run any store.
    pub(super) fn is_aws_s3(&self) -> bool {
        let is_s3 = |label: &str| label == "s3" || label.starts_with("s3-") || label.starts_with("s3express-");
        let is_aws = self.is_in_domain("amazonaws.com") || self.is_in_domain("amazonaws.com.cn");
        is_aws && self.host().split('.').any(is_s3) && !self.host().contains(".elb.")
    }

    /// An IPv6 address has its brackets.
    pub(super) fn host(&self) -> String {
        Url::parse(&self.0).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.0.starts_with("https:")
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

/// Whether `text` is safe as one segment of a URL's path.
pub(crate) fn is_name(text: &str) -> bool {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    text.starts_with(|first: char| first.is_ascii_alphanumeric()) && text.len() <= 255 && text.chars().all(is_plain)
}

/// Whether `path` names something below the directory that it is appended to.
pub(crate) fn is_relative_path(path: &str) -> bool {
    let is_segment = |segment: &str| !["", ".", ".."].contains(&segment) && !segment.contains(char::is_control);
    path.len() <= URL_BYTES_MAX && path.split('/').all(is_segment)
}
