//! Classifies the failures of a cloud store, and words them for the operator.

use crate::settings::{Endpoint, is_name};
use hyper::{HeaderMap, StatusCode};
use std::error::Error;
use std::iter::successors;
use tiering::bucket::BucketError;

/// The most characters of a store's own text that a message repeats.
const QUOTE_CHARS_MAX: usize = 200;

/// Why a request failed. What the first three mean depends on the call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CallError {
    /// The store has said that the bucket exists and the key does not.
    #[error("the store reports a missing key")]
    NoSuchKey,
    /// A condition did not hold, or the request raced with a write.
    #[error("the store reports a conflict with another write")]
    Conflict,
    #[error("the store reports a range beyond the end of the object")]
    RangePastEnd,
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

    /// Classifies an error response. All three providers put `<Code>` and `<Message>` into its body.
    pub(super) fn of_response(status: StatusCode, headers: &HeaderMap, body: &str) -> CallError {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let code = element(body, "Code").or(header("x-ms-error-code")).filter(|code| is_name(code)).unwrap_or("");
        let described = format!("HTTP {} {code}", status.as_u16()).trim_end().to_owned();

        let remedy = match (status.as_u16(), code) {
            (404, "NoSuchKey" | "BlobNotFound") => return CallError::NoSuchKey,
            (304 | 412, _) | (409, "" | "ConditionalRequestConflict" | "OperationAborted" | "BlobAlreadyExists") => {
                return CallError::Conflict;
            }
            (416, _) => return CallError::RangePastEnd,
            (408 | 429 | 499 | 500 | 502.., _)
            | (400, "RequestTimeout" | "IncompleteBody" | "BadDigest" | "XAmzContentSHA256Mismatch") => {
                return CallError::Failed(described);
            }
            (_, "NoSuchBucket" | "ContainerNotFound") => {
                "the bucket does not exist. Create it, or correct remote.log.storage.url".to_owned()
            }
            (300..400, _) | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                match element(body, "Region").or(header("x-amz-bucket-region")).filter(|region| is_name(region)) {
                    Some(region) => format!("the bucket is in another region. Set remote.log.storage.region={region}"),
                    None => "check remote.log.storage.region and remote.log.storage.endpoint".to_owned(),
                }
            }
            (_, "RequestTimeTooSkewed") => "this machine's clock differs from the store's. Correct it".to_owned(),
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => {
                "access is denied. Check that the credentials are valid, and that they may read, write, list and \
                 delete the objects below remote.log.storage.url"
                    .to_owned()
            }
            (501, _) => "the store lacks a feature. Tiered storage needs conditional writes".to_owned(),
            // This includes a 404 without a code, as from a proxy. It must not make the bucket look empty.
            _ => {
                let message = element(body, "Message").map(|text| format!("{}; ", quote(text))).unwrap_or_default();
                format!("{message}check remote.log.storage.url and remote.log.storage.endpoint")
            }
        };
        CallError::Refused { status: described, remedy }
    }

    /// Classifies the failure of a connection. The innermost cause says the most, and never has the request's URL.
    pub(super) fn of_transport(endpoint: &Endpoint, error: &(dyn Error + 'static)) -> CallError {
        let status = format!("{endpoint}: {}", causes(error).last().unwrap_or(error));

        // rustls's error is wrapped in two `io::Error`s, which `source` skips.
        if status.contains("invalid peer certificate") {
            let remedy = "check the endpoint's host name, and name the store's CA in remote.log.storage.ca.file";
            return CallError::Refused { status, remedy: remedy.to_owned() };
        }
        CallError::Failed(status)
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
    pub(super) fn find(error: &object_store::Error) -> Option<CallError> {
        causes(error).find_map(|cause| cause.downcast_ref::<CallError>()).cloned()
    }
}

impl From<object_store::Error> for CallError {
    fn from(error: object_store::Error) -> CallError {
        CallError::find(&error).unwrap_or_else(|| match error {
            // Azure reports each key of a deletion inside a successful response.
            object_store::Error::NotFound { .. } => CallError::NoSuchKey,
            other => CallError::Failed(quote(&other.to_string())),
        })
    }
}

/// For an error that the call does not expect, so that only `Refused` keeps its meaning.
impl From<CallError> for BucketError {
    fn from(error: CallError) -> BucketError {
        match error {
            CallError::Refused { .. } => BucketError::Refused(error.to_string()),
            _ => BucketError::Unknown(error.to_string()),
        }
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}

/// The text of the first XML element called `name`.
fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// The beginning of a store's text, fit for one log line.
fn quote(text: &str) -> String {
    text.chars().take_while(|char| !char.is_control()).take(QUOTE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(status: u16, code: &str) -> CallError {
        let body = format!("<Error><Code>{code}</Code><Message>Why</Message><Token-0>hunter2</Token-0></Error>");
        CallError::of_response(StatusCode::from_u16(status).unwrap(), &HeaderMap::new(), &body)
    }

    #[test]
    fn responses_are_classified_by_status_and_code() {
        for (status, code, expected) in [
            (404, "NoSuchKey", CallError::NoSuchKey),
            (404, "BlobNotFound", CallError::NoSuchKey),
            (412, "PreconditionFailed", CallError::Conflict),
            (409, "ConditionalRequestConflict", CallError::Conflict),
            (409, "BlobAlreadyExists", CallError::Conflict),
            (416, "InvalidRange", CallError::RangePastEnd),
            (503, "SlowDown", CallError::Failed("HTTP 503 SlowDown".into())),
            (400, "RequestTimeout", CallError::Failed("HTTP 400 RequestTimeout".into())),
            (429, "", CallError::Failed("HTTP 429".into())),
        ] {
            assert_eq!(classify(status, code), expected, "{status} {code}");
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
            (501, "NotImplemented", "conditional writes"),
        ] {
            let error = BucketError::from(classify(status, code));
            assert!(matches!(&error, BucketError::Refused(text) if text.contains(remedy)), "{error:?}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
