//! Why a request has no good answer. What a command makes of it, exit code and hint, is in [`failure`](crate::failure).

use super::address::Address;
use crate::failure::Failure;
use crate::text::escaped;
use protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, VersionRange};
use std::fmt;
use std::io;
use std::time::Duration;

/// What can go wrong between a command and the cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No address of the list led to a broker.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    /// There is no way to brokers over QUIC, or with the properties of TLS and SASL.
    #[error("{0}")]
    Setup(Failure),
    /// A connection that worked has broken.
    #[error("the connection to {address} broke: {}", why_broken(cause))]
    Lost {
        /// The broker.
        address: Address,
        /// What the kernel says.
        cause: io::Error,
    },
    /// No answer in time.
    #[error("{address} did not respond to {api:?} within {} ms", .after.as_millis())]
    Late {
        /// The broker.
        address: Address,
        /// What was asked.
        api: ApiKey,
        /// How long it had.
        after: Duration,
    },
    /// The broker does not serve the API in any version that we speak.
    #[error("{address} does not serve {api:?}{}", versions(.ours, .theirs))]
    NotServed {
        /// The broker.
        address: Address,
        /// The API.
        api: ApiKey,
        /// The versions that we speak.
        ours: VersionRange,
        /// The versions that it serves, if it serves any.
        theirs: Option<VersionRange>,
    },
    /// An answer that is none.
    #[error("{address} sent a malformed {api:?} response: {cause}")]
    Unreadable {
        /// The broker.
        address: Address,
        /// What was asked.
        api: ApiKey,
        /// Where and how.
        cause: DecodeError,
    },
    /// What is asked cannot be said in the version that both sides speak.
    #[error("{address} supports {api:?} up to version {version}, which cannot express this request: {cause}")]
    Unsayable {
        /// The broker.
        address: Address,
        /// What was asked.
        api: ApiKey,
        /// The version both speak.
        version: i16,
        /// The field that has no place.
        cause: EncodeError,
    },
    /// A broker id that metadata does not know.
    #[error("the cluster has no broker {id}; it has {}", crate::text::joined(.known, ", "))]
    UnknownBroker {
        /// The id.
        id: i32,
        /// The ids it has.
        known: Vec<i32>,
    },
    /// The cluster understood and said no.
    #[error("{}", refusal(.what, *.code, .message))]
    Refused {
        /// What was asked, to stand before a colon: `topic "a"`.
        what: String,
        /// Kafka's error.
        code: ErrorCode,
        /// The broker's own words.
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
    let words = message.as_deref().map_or(code.message(), |message| message.trim_end_matches('.'));
    escaped(if what.is_empty() { format!("{words} ({code})") } else { format!("{what}: {words} ({code})") })
}

impl Error {
    /// `Ok` for code 0, otherwise the refusal that a response field stands for.
    pub fn check(code: i16, message: Option<&str>, what: impl FnOnce() -> String) -> Result<(), Error> {
        if code == 0 { Ok(()) } else { Err(Error::from_code(code, message, what())) }
    }

    /// A refusal without a message from the broker.
    pub fn refused(code: ErrorCode, what: impl Into<String>) -> Error {
        Error::Refused { what: what.into(), code, message: None }
    }

    /// The response has no entry for `what`, which must not count as success.
    pub(crate) fn omitted(what: String) -> Error {
        let message = Some("the broker's response omits it".to_owned());
        Error::Refused { what, code: ErrorCode::UnknownServerError, message }
    }

    fn from_code(code: i16, message: Option<&str>, what: String) -> Error {
        // A code from a newer Kafka is still an error: it keeps its number in the words.
        let (code, message) = match ErrorCode::try_from(code) {
            Ok(known) => (known, message.map(str::to_owned)),
            Err(unknown) => (ErrorCode::UnknownServerError, Some(unknown.to_string())),
        };
        Error::Refused { what, code, message }
    }

    /// The cluster's own words for a refusal, which Kafka's tools print as they are.
    pub fn words(&self) -> String {
        match self {
            Error::Refused { code, message, .. } => escaped(message.as_deref().unwrap_or(code.message())),
            other => other.to_string(),
        }
    }

    /// Kafka's error, where the cluster gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the same request may succeed a moment later. A topic that does not exist is not waited for.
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

fn why_broken(cause: &io::Error) -> String {
    match cause.kind() {
        io::ErrorKind::UnexpectedEof => "the broker closed it".to_owned(),
        _ => cause.to_string(),
    }
}

/// Every address that was tried, with what stopped it.
#[derive(Debug)]
pub struct Unreachable {
    /// In the order they were tried.
    pub attempts: Vec<(Address, Cause)>,
    /// Whether the cluster gave the address, not the user: a broker answered, and said where others, or itself, are.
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

/// What stopped one address.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// The name leads nowhere.
    #[error("the name cannot be resolved ({0})")]
    Name(String),
    /// The machine answers, nothing listens.
    #[error("connection refused: nothing listens on this port")]
    RefusedConnection,
    /// No answer at all.
    #[error("no response within {} ms (wrong address, or a firewall drops packets), or the node is starting or waits for its controllers", .0.as_millis())]
    Timeout(Duration),
    /// Connected, but what came is no answer of a Kafka broker.
    #[error("not a plaintext Kafka listener ({0})")]
    NotKafka(String),
    /// TLS or the login.
    #[error("{0}")]
    Security(io::Error),
    /// Anything else the kernel says.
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
    fn the_brokers_words_come_first() {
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
    fn what_is_worth_waiting_for() {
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
