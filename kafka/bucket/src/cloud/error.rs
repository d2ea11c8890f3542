//! Classifies the failures of a cloud store, and words them for the operator.

use super::response::{ErrorResponse, quote};
use crate::settings::Endpoint;
use std::error::Error;
use std::iter::successors;
use tiering::bucket::BucketError;

/// Why a request failed. Each variant has the store's own reason. What the first three mean depends on the call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CallError {
    /// The store has said that the bucket exists and the key does not.
    #[error("{0}")]
    NoSuchKey(String),
    /// A condition did not hold, or the request raced with a write.
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    RangePastEnd(String),
    /// The operator must act. `status` is what happened, and `remedy` what to do.
    #[error("{status}: {remedy}")]
    Refused { status: String, remedy: String },
    /// Another attempt may succeed.
    #[error("{0}")]
    Failed(String),
}

impl CallError {
    pub(super) fn invalid_response() -> CallError {
        CallError::Failed("the response is invalid".to_owned())
    }

    /// Classifies an error response.
    pub(super) fn of_response(response: &ErrorResponse) -> CallError {
        let (described, code) = (response.to_string(), response.code.as_str());
        let is_about_kms = code.starts_with("KMS.") || response.message.contains("kms:");

        let remedy = match (response.status, code) {
            (404, "NoSuchKey" | "BlobNotFound") => return CallError::NoSuchKey(described),
            (304 | 412, _) | (409, "" | "ConditionalRequestConflict" | "OperationAborted" | "BlobAlreadyExists") => {
                return CallError::Conflict(described);
            }
            (416, _) => return CallError::RangePastEnd(described),
            (408 | 429 | 499 | 500 | 502.., _)
            | (400, "RequestTimeout" | "IncompleteBody" | "KMS.ThrottlingException")
            // STS is overloaded, or cannot reach the provider of a web identity.
            | (400, "Throttling" | "ThrottlingException" | "RequestLimitExceeded" | "IDPCommunicationError")
            // The body was damaged on the way.
            | (400, "BadDigest" | "InvalidDigest" | "Md5Mismatch" | "XAmzContentSHA256Mismatch") => {
                return CallError::Failed(described);
            }
            _ if is_about_kms => "check that the KMS key is enabled, and that the credentials may use it".to_owned(),
            (_, "InvalidObjectState" | "BlobArchived") => {
                "the object is archived. Restore it, and remove the lifecycle rule that archives objects".to_owned()
            }
            (_, "InvalidStorageClass") => "correct remote.log.storage.class".to_owned(),
            (_, "NoSuchBucket" | "ContainerNotFound") => {
                "the bucket does not exist. Create it, or correct remote.log.storage.url".to_owned()
            }
            (300..400, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                match response.region.as_str() {
                    "" => "check remote.log.storage.region and remote.log.storage.endpoint".to_owned(),
                    region => format!("the bucket is in another region. Set remote.log.storage.region={region}"),
                }
            }
            (_, "RequestTimeTooSkewed") => "this machine's clock differs from the store's. Correct it".to_owned(),
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => {
                "access is denied. Check that the credentials are valid, and that they may read, write, list and \
                 delete the objects below remote.log.storage.url"
                    .to_owned()
            }
            (501, _) => "the store lacks a feature. Tiered storage needs conditional writes, and the encryption and the \
                         storage class that are set"
                .to_owned(),
            // This includes a 404 without a code, as from a proxy. It must not make the bucket look empty.
            _ => "check remote.log.storage.url, remote.log.storage.endpoint and the bucket's other settings".to_owned(),
        };
        CallError::Refused { status: described, remedy }
    }

    /// Classifies the failure of a connection. The innermost cause says the most, and never has the request's URL.
    pub(super) fn of_transport(endpoint: &Endpoint, error: &(dyn Error + 'static)) -> CallError {
        if let Some(classified) = CallError::find(error) {
            return classified;
        }
        let status = format!("{endpoint}: {}", causes(error).last().unwrap_or(error));

        // rustls's error is wrapped in two `io::Error`s, which `source` skips.
        if status.contains("invalid peer certificate") {
            let remedy = "check the endpoint's host name, and name the store's CA in remote.log.storage.ca.file";
            return CallError::Refused { status, remedy: remedy.to_owned() };
        }
        CallError::Failed(status)
    }

    /// Classifies the failure to open a tunnel. The type of that error is private.
    pub(super) fn of_proxy(proxy: &Endpoint, error: &(dyn Error + 'static)) -> CallError {
        let status = format!("the proxy {proxy}: {}", causes(error).last().unwrap_or(error));
        let remedy = if status.contains("authorization required") {
            "check remote.log.storage.proxy.username and remote.log.storage.proxy.password"
        } else if status.contains("invalid peer certificate") {
            "check the proxy's host name, and name its CA in remote.log.storage.ca.file"
        } else if status.contains("unsuccessful") {
            return CallError::Failed(format!(
                "the proxy {proxy} did not allow CONNECT, or cannot reach the destination"
            ));
        } else {
            return CallError::Failed(status);
        };
        CallError::Refused { status, remedy: remedy.to_owned() }
    }

    /// Rewords the failure of a request for credentials, so that it says nothing about an object or the bucket.
    pub(super) fn of_credentials(self, source: &str) -> CallError {
        let context = format!("cannot get credentials from {source}");
        match self {
            CallError::Refused { status, .. } => CallError::Refused {
                status: format!("{context}: {status}"),
                remedy: "check the role or identity that is assigned to this node".to_owned(),
            },
            other => CallError::Failed(format!("{context}: {other}")),
        }
    }

    /// The error of the transport or of a credential provider that the library has wrapped in `error`.
    pub(super) fn find(error: &(dyn Error + 'static)) -> Option<CallError> {
        causes(error).find_map(|cause| cause.downcast_ref::<CallError>()).cloned()
    }

    /// For a credential provider to return.
    pub(super) fn into_library(self) -> object_store::Error {
        object_store::Error::Generic { store: "credentials", source: Box::new(self) }
    }

    /// For an error that the call for `key` does not expect, so that only `Refused` keeps its meaning.
    pub(super) fn for_key(self, key: &str) -> BucketError {
        match self {
            CallError::Refused { status, remedy } => BucketError::Refused(format!("{status}, for {key}: {remedy}")),
            other => BucketError::Unknown(format!("{other}, for {key}")),
        }
    }
}

impl From<object_store::Error> for CallError {
    fn from(error: object_store::Error) -> CallError {
        CallError::find(&error).unwrap_or_else(|| match error {
            // Azure reports each key of a deletion inside a successful response.
            object_store::Error::NotFound { .. } => CallError::NoSuchKey("HTTP 404".to_owned()),
            other => CallError::Failed(quote(&other.to_string())),
        })
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}

#[cfg(test)]
mod tests {
    use super::super::response::Secrets;
    use super::*;
    use hyper::{HeaderMap, StatusCode};

    fn classify(status: u16, code: &str) -> CallError {
        let body = format!("<Error><Code>{code}</Code><Message>Why</Message><Token-0>hunter2</Token-0></Error>");
        let status = StatusCode::from_u16(status).unwrap();
        CallError::of_response(&ErrorResponse::parse(status, &HeaderMap::new(), &body, &Secrets::default()))
    }

    #[test]
    fn responses_are_classified_by_status_and_code() {
        for (status, code, expected) in [
            (404, "NoSuchKey", CallError::NoSuchKey as fn(String) -> CallError),
            (404, "BlobNotFound", CallError::NoSuchKey),
            (412, "PreconditionFailed", CallError::Conflict),
            (409, "ConditionalRequestConflict", CallError::Conflict),
            (409, "BlobAlreadyExists", CallError::Conflict),
            (416, "InvalidRange", CallError::RangePastEnd),
            (503, "SlowDown", CallError::Failed),
            (400, "RequestTimeout", CallError::Failed),
            (400, "Throttling", CallError::Failed),
            (400, "BadDigest", CallError::Failed),
            (400, "Md5Mismatch", CallError::Failed),
            (429, "TooManyRequests", CallError::Failed),
        ] {
            assert_eq!(classify(status, code), expected(format!("HTTP {status} {code} \"Why\"")));
        }
    }

    #[test]
    fn a_refusal_names_its_remedy_and_no_secret() {
        for (status, code, remedy) in [
            (404, "NoSuchBucket", "Create it"),
            (404, "ContainerNotFound", "Create it"),
            (404, "", "remote.log.storage.endpoint"),
            (403, "SignatureDoesNotMatch", "access is denied"),
            (400, "ExpiredToken", "access is denied"),
            (403, "RequestTimeTooSkewed", "clock"),
            (301, "PermanentRedirect", "remote.log.storage.region"),
            (409, "ContainerBeingDeleted", "Why"),
            (403, "InvalidObjectState", "archived"),
            (409, "BlobArchived", "archived"),
            (400, "KMS.DisabledException", "KMS key"),
            (501, "NotImplemented", "conditional writes"),
        ] {
            let error = classify(status, code).for_key("c/a");
            assert!(matches!(&error, BucketError::Refused(text) if text.contains(remedy)), "{error:?}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
