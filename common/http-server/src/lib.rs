//! The HTTP server of the console, the metrics port and the schema registry.
//!
//! hyper runs on one thread. A [`Handler`] responds there if it can do so without blocking, and otherwise on a pooled thread.
//! Everything that a peer can hold is bounded by the [`Limits`] of its listener.

mod connection;
mod listener;
mod rejection;
mod request;
mod response;

#[cfg(test)]
mod tests;

pub use hyper::Method;
pub use hyper::body::Bytes;
pub use listener::{Listener, Server, affordable_connections};
pub use rejection::Rejection;
pub use request::{Request, decoded};
pub use response::{CHUNK_BYTES, Headers, JSON, Response, TEXT};

use std::time::Duration;

/// Responds to the requests of one listener.
pub trait Handler: Send + Sync + 'static {
    /// Responds on the thread that serves all connections, so it must not block. `None` passes the request to
    /// [`respond`](Self::respond). Every connection can hold such a response, so it should not exceed [`CHUNK_BYTES`].
    fn respond_inline(&self, _request: &Request) -> Option<Response> {
        None
    }

    /// Whether the request has credentials that may be wrong, and slow to check. Such requests share a quarter of the threads, so
    /// that guessing does not keep known clients out. It must not block.
    fn is_unverified(&self, _request: &Request) -> bool {
        false
    }

    /// Whether [`respond`](Self::respond) may wait for another server. Such requests share half of the threads, so that an outage
    /// there does not hold up those that can be served from memory. It must not block.
    fn may_stall(&self, _request: &Request) -> bool {
        false
    }

    /// Responds on a thread of its own, and may block. A GET with a large response may be run twice.
    fn respond(&self, request: &Request) -> Response;

    /// The response to a body that is malformed or exceeds [`Limits::body_bytes_max`]. It must not block.
    fn body_too_large(&self) -> Response {
        Response::new(413, TEXT, "the request body is too large\n")
    }
}

/// What the peers of one listener can hold.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// At most [`affordable_connections`]. The oldest is closed for a new one, so that no crowd keeps a probe out.
    pub connections_max: usize,
    /// How many threads run [`Handler::respond`] at a time. Further requests wait.
    pub handlers_max: usize,
    /// The size of one request body. All bodies above 16 KiB together take at most `handlers_max` times this.
    pub body_bytes_max: usize,
    /// How long a connection may take to send its next request head.
    pub idle_timeout: Duration,
}
