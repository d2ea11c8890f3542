//! Log messages about rejected clients. ZooKeeper's protocol carries only error codes, so the reason is logged.

use crate::limits::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX, HELD_BYTES_MAX};
use std::net::SocketAddr;

/// A client's connection or request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the ZooKeeper client at {peer} {reason}")]
pub struct Notice {
    /// The client.
    pub peer: SocketAddr,
    /// The reason for the rejection.
    pub reason: Reason,
}

/// Why a connection or request was rejected.
#[expect(missing_docs, reason = "the message of each variant says what it is")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error(
        "may not {verb} {path:?}: zookeeper.listener is read-only. Change topics and settings with \
         --bootstrap-server; a program that keeps data of its own needs a real ZooKeeper"
    )]
    Write { verb: &'static str, path: String },
    #[error("requests operation {0}, which is not supported")]
    Operation(i32),
    #[error("attempts SASL authentication, which is not supported; start it with -Dzookeeper.sasl.client=false")]
    Sasl,
    #[error(
        "is disconnected: it does not speak ZooKeeper's protocol, or speaks it over TLS. Kafka's clients connect to \
         the port of listeners"
    )]
    Stranger,
    #[error("is disconnected: its request cannot be decoded")]
    Malformed,
    #[error("is disconnected: it announces a request of {got} bytes, and {max} are allowed")]
    FrameSize { got: usize, max: usize },
    #[error("is disconnected: within its timeout it has sent no complete request, or has not read its responses")]
    Timeout,
    #[error(
        "is disconnected: its watches, requests and unread responses take {0} bytes, and all clients together may \
         hold {HELD_BYTES_MAX}"
    )]
    Memory(usize),
    #[error(
        "is rejected: {CONNECTIONS_MAX} connections are allowed, and {CONNECTIONS_PER_ADDRESS_MAX} from one address"
    )]
    Connections,
}
