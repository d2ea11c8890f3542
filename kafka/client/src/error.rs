//! Why a request failed. The exit code and hints that a command derives from it are in [`failure`](crate::failure).

use super::address::Address;
use crate::failure::Failure;
use crate::text::escaped;
use protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, VersionRange};
use std::fmt;
use std::io;
use std::time::Duration;

/// A failed request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No broker responded at any of the addresses.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    /// The QUIC gateway could not be started, or the TLS or SASL properties are unusable.
    #[error("{0}")]
    Setup(Failure),
    /// An established connection was lost.
    #[error("the connection to {address} broke: {}", disconnect_reason(cause))]
    Lost {
        /// The broker.
        address: Address,
        /// The I/O error.
        cause: io::Error,
    },
    /// The request timed out.
    #[error("{address} did not respond to {api:?} within {} ms", .after.as_millis())]
    Late {
        /// The broker.
        address: Address,
        /// The request's API.
        api: ApiKey,
        /// The timeout.
        after: Duration,
    },
    /// The broker supports no version of the API that this client does.
    #[error("{address} does not serve {api:?}{}", versions(.ours, .theirs))]
    NotServed {
        /// The broker.
        address: Address,
        /// The API.
        api: ApiKey,
        /// The versions that this client supports.
        ours: VersionRange,
        /// The versions that the broker supports, if any.
        theirs: Option<VersionRange>,
    },
    /// The response is malformed.
    #[error("{address} sent a malformed {api:?} response: {cause}")]
    Unreadable {
        /// The broker.
        address: Address,
        /// The request's API.
        api: ApiKey,
        /// The decoding error.
        cause: DecodeError,
    },
    /// The request cannot be encoded in the negotiated version.
    #[error("{address} supports {api:?} up to version {version}, which cannot express this request: {cause}")]
    Unsayable {
        /// The broker.
        address: Address,
        /// The request's API.
        api: ApiKey,
        /// The negotiated version.
        version: i16,
        /// The field that this version cannot express.
        cause: EncodeError,
    },
    /// The broker id is not in the metadata.
    #[error("the cluster has no broker {id}; it has {}", crate::text::joined(.known, ", "))]
    UnknownBroker {
        /// The id.
        id: i32,
        /// The broker ids in the metadata.
        known: Vec<i32>,
    },
    /// The response has an error code.
    #[error("{}", refusal(.what, *.code, .message))]
    Refused {
        /// The subject of the request, such as `topic "a"`. It is shown before a colon.
        what: String,
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's error message.
        message: Option<String>,
    },
}

fn versions(ours: &VersionRange, theirs: &Option<VersionRange>) -> String {
    match theirs {
        None => String::new(),
        Some(theirs) => format!(" in versions {ours}, only in {theirs}"),
    }
}

fn refusal(what: &str, code: ErrorCode, message: &Option<String>) -> String {
    let text = message.as_deref().map_or(code.message(), |message| message.trim_end_matches('.'));
    escaped(if what.is_empty() { format!("{text} ({code})") } else { format!("{what}: {text} ({code})") })
}

impl Error {
    /// Converts a response's error code: `Ok` for 0, and [`Error::Refused`] otherwise.
    pub fn check(code: i16, message: Option<&str>, what: impl FnOnce() -> String) -> Result<(), Error> {
        if code == 0 { Ok(()) } else { Err(Error::from_code(code, message, what())) }
    }

    /// An [`Error::Refused`] without a message from the broker.
    pub fn refused(code: ErrorCode, what: impl Into<String>) -> Error {
        Error::Refused { what: what.into(), code, message: None }
    }

    /// The response has no entry for `what`, which must not count as success.
    pub(crate) fn omitted(what: String) -> Error {
        let message = Some("the broker's response omits it".to_owned());
        Error::Refused { what, code: ErrorCode::UnknownServerError, message }
    }

    fn from_code(code: i16, message: Option<&str>, what: String) -> Error {
        // An unknown code from a newer Kafka is still an error. The message keeps its number.
        let (code, message) = match ErrorCode::try_from(code) {
            Ok(known) => (known, message.map(str::to_owned)),
            Err(unknown) => (ErrorCode::UnknownServerError, Some(unknown.to_string())),
        };
        Error::Refused { what, code, message }
    }

    /// The broker's error message without our context, as Kafka's tools print it.
    pub fn broker_message(&self) -> String {
        match self {
            Error::Refused { code, message, .. } => escaped(message.as_deref().unwrap_or(code.message())),
            other => other.to_string(),
        }
    }

    /// Kafka's error code, if the broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the same request may succeed shortly. Unlike in Kafka, `UNKNOWN_TOPIC_OR_PARTITION` is not retriable, so
    /// that a command fails at once for a missing topic.
    pub fn is_retriable(&self) -> bool {
        match self {
            Error::Lost { .. } => true,
            Error::Refused { code, .. } => code.is_retriable() && *code != ErrorCode::UnknownTopicOrPartition,
            _ => false,
        }
    }

    /// Whether a failover or a restart explains the error: it is retriable, or a broker is down or slow.
    pub fn is_transient(&self) -> bool {
        self.is_retriable() || matches!(self, Error::Unreachable(_) | Error::Late { .. } | Error::UnknownBroker { .. })
    }
}

fn disconnect_reason(cause: &io::Error) -> String {
    match cause.kind() {
        io::ErrorKind::UnexpectedEof => "the broker closed it".to_owned(),
        _ => cause.to_string(),
    }
}

/// Every address that was tried, and why it failed.
#[derive(Debug)]
pub struct Unreachable {
    /// In the order they were tried.
    pub attempts: Vec<(Address, Cause)>,
    /// Whether the address was advertised in a broker's response, rather than given by the user.
    pub named_by_cluster: bool,
}

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot connect to a broker")?;
        for (address, cause) in &self.attempts {
            write!(f, "\n  {address}: {cause}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Unreachable {}

/// Why connecting to one address failed.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// The host name cannot be resolved.
    #[error("the name cannot be resolved ({0})")]
    Name(String),
    /// The host is reachable, but the port is closed.
    #[error("connection refused: nothing listens on this port")]
    RefusedConnection,
    /// The connection or the first request timed out.
    #[error("no response within {} ms (wrong address, or a firewall drops packets), or the node is starting or waits for its controllers", .0.as_millis())]
    Timeout(Duration),
    /// The peer accepted the connection, but does not speak Kafka's protocol.
    #[error("not a plaintext Kafka listener ({0})")]
    NotKafka(String),
    /// The TLS handshake or SASL authentication failed.
    #[error("{0}")]
    Security(io::Error),
    /// Any other I/O error.
    #[error("{0}")]
    Io(io::Error),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: i16, message: Option<&str>) -> Error {
        Error::check(code, message, || "topic \"a\"".to_owned()).unwrap_err()
    }

    #[test]
    fn a_code_of_zero_is_no_error() {
        assert!(Error::check(0, None, String::new).is_ok());
    }

    #[test]
    fn the_brokers_message_overrides_the_default() {
        let table = [
            (
                refused(36, Some("Topic 'a' already exists.")),
                "topic \"a\": Topic 'a' already exists (TOPIC_ALREADY_EXISTS)",
            ),
            (refused(36, None), "topic \"a\": a topic of this name exists (TOPIC_ALREADY_EXISTS)"),
            (refused(999, None), "topic \"a\": error code 999 is unknown (UNKNOWN_SERVER_ERROR)"),
        ];
        for (error, expect) in table {
            assert_eq!(error.to_string(), expect);
        }
    }

    #[test]
    fn retriable_errors() {
        assert!(refused(6, None).is_retriable(), "a leader that moved");
        assert!(!refused(3, None).is_retriable(), "a topic that is not there");
        assert!(!refused(36, None).is_retriable());
    }

    #[test]
    fn every_address_is_named_with_its_cause() {
        let attempts = vec![
            (Address::new("a", 1), Cause::RefusedConnection),
            (Address::new("b", 2), Cause::Timeout(Duration::from_secs(3))),
        ];
        let text = Unreachable { attempts, named_by_cluster: false }.to_string();
        assert!(
            text.contains("\n  a:1: connection refused") && text.contains("\n  b:2: no response within 3000 ms"),
            "{text}"
        );
    }
}
