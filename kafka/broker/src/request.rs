//! A received request: its sender, its decoded header, and the frame that its body borrows from. Each API's handler
//! decodes the body.

#[doc(hidden)]
pub use crate::compat::in_request::*;

use crate::client::Client;
use crate::io::Origin;
use crate::store::Chunk;
use protocol::header::RequestHeader;
use protocol::limits::REQUEST_ITEMS_MAX;
use protocol::messages::keys::ApiKey;
use protocol::{DecodeError, EncodeError, Reader};
use std::sync::Arc;

/// A request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The API key.
    pub key: ApiKey,
    /// The API version. The header is decoded even if that version is not supported.
    pub version: i16,
    /// Echoed in the response header.
    pub correlation_id: i32,
    /// The client's `client.id`.
    pub client_id: Option<Arc<str>>,
    /// The `throttle_time_ms` of the response.
    pub throttle_ms: i32,
}

/// A request whose header has been decoded.
#[derive(Clone, Debug)]
pub struct Request<C> {
    /// The connection and sequence number of the request.
    pub origin: Origin,
    /// The request header.
    pub header: Header,
    /// The whole frame.
    pub frame: C,
    /// Index in the frame where the body starts.
    pub body: usize,
    /// The client that sent it.
    pub client: Client,
}

/// Why a request closes its connection instead of getting a response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Disconnect {
    /// The header or body is malformed for its API key and version.
    #[error("undecodable {what}: {error}")]
    Decode {
        /// The header, or the API's name.
        what: &'static str,
        /// The decoder's error.
        error: DecodeError,
    },
    /// An API key that is unknown or not supported.
    #[error("api key {key} is not served")]
    Key {
        /// The key.
        key: i16,
    },
    /// A version outside the advertised range, or one that is advertised for old clients' sake only (Produce 0 to 2).
    #[error("{} version {version} is not served", .key.name())]
    Version {
        /// The API.
        key: ApiKey,
        /// The version.
        version: i16,
    },
    /// The client is not authorized, and the response has no field for an error code.
    #[error("{} is not authorized", .0.name())]
    Denied(ApiKey),
    /// The response could not be encoded. That is a bug in the broker, but the client must not be left waiting.
    #[error("the response cannot be encoded: {0}")]
    Answer(EncodeError),
    /// No response is possible, for the given reason: for example, a Produce with acks=0 failed, or the response would
    /// take too much memory.
    #[error("{0}")]
    Unanswerable(String),
}

impl Disconnect {
    /// The response could not be encoded.
    pub(crate) fn encoding_failed(error: EncodeError) -> Disconnect {
        Disconnect::Answer(error)
    }

    /// The request cannot get a response, for the given reason.
    pub(crate) fn cannot_respond(reason: String) -> Disconnect {
        Disconnect::Unanswerable(reason)
    }
}

impl Header {
    /// The header of `frame`, without a throttle time, and its size in bytes.
    pub(crate) fn decode(frame: &[u8]) -> Result<(Header, usize), Disconnect> {
        let mut reader = Reader::new(frame);
        let undecodable = |error| Disconnect::Decode { what: "request header", error };
        let wire = RequestHeader::decode(&mut reader).map_err(undecodable)?;
        let key = ApiKey::try_from(wire.api_key).map_err(|_| Disconnect::Key { key: wire.api_key })?;
        let header = Header {
            key,
            version: wire.api_version,
            correlation_id: wire.correlation_id,
            client_id: wire.client_id.as_deref().map(Arc::from),
            throttle_ms: 0,
        };
        Ok((header, reader.position()))
    }
}

impl<C: Chunk> Request<C> {
    /// Decodes the header of `frame`. Does not check whether its API key and version are supported.
    pub fn decode(origin: Origin, client: Client, frame: C) -> Result<Self, Disconnect> {
        let (mut header, body) = Header::decode(&frame)?;
        header.throttle_ms = client.throttle_ms;
        Ok(Request { origin, header, frame, body, client })
    }

    /// Decodes the body with `decode`. Trailing bytes are ignored, as in Kafka.
    pub fn body<'a, T>(
        &'a self,
        decode: impl FnOnce(&mut Reader<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, Disconnect> {
        let mut reader = self.reader();
        decode(&mut reader, self.header.version).map_err(|error| self.undecodable(&reader, error))
    }

    /// Limits the number of array items, except in requests between nodes: a node would retry a rejected request
    /// forever.
    fn reader(&self) -> Reader<'_> {
        let is_from_node = self.client.is_on_controller_listener || self.header.key == ApiKey::WriteTxnMarkers;
        let body = &self.frame[self.body..];
        if is_from_node { Reader::new(body) } else { Reader::of_request(body) }
    }

    #[cold]
    fn undecodable(&self, reader: &Reader<'_>, error: DecodeError) -> Disconnect {
        let what = self.header.key.name();
        if reader.has_too_many_items() {
            let reason = format!("{what} lists more than {REQUEST_ITEMS_MAX} items; split the request");
            return Disconnect::cannot_respond(reason);
        }
        Disconnect::Decode { what, error }
    }
}
