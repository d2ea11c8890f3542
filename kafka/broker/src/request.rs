//! A request off the wire: who sent it, its header, and the frame that its body borrows from. Decoding bodies is each API's
//! own file.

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

/// What every request starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// Which API.
    pub key: ApiKey,
    /// Its version; for ApiVersions any number, else one that is served.
    pub version: i16,
    /// Comes back in the answer.
    pub correlation_id: i32,
    /// The client's name for itself.
    pub client_id: Option<Arc<str>>,
    /// How long its answer says that quotas hold the client back, in milliseconds.
    pub throttle_ms: i32,
}

/// One request whose header is known.
#[derive(Clone, Debug)]
pub struct Request<C> {
    /// Where its answer belongs.
    pub origin: Origin,
    /// Its header.
    pub header: Header,
    /// The whole frame.
    pub frame: C,
    /// Index in the frame where the body starts.
    pub body: usize,
    /// Who asks.
    pub client: Client,
}

/// Why a request ends its connection instead of being answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Disconnect {
    /// The header or body is not what its key and version demand.
    #[error("undecodable {what}: {error}")]
    Decode {
        /// The header, or the API's name.
        what: &'static str,
        /// What is wrong.
        error: DecodeError,
    },
    /// A key that Kafka does not have, or that is not served here.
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
    /// The client lacks a right, and the answer has no room to say so.
    #[error("{} is not authorized", .0.name())]
    Denied(ApiKey),
    /// The answer could not be encoded: a mistake of ours, and the client must not wait for it.
    #[error("the response cannot be encoded: {0}")]
    Answer(EncodeError),
    /// A request without an answer failed (acks=0), or the answer would take too much memory.
    #[error("{0}")]
    Unanswerable(String),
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
    /// Reads the header of `frame`. Whether key and version are served is not asked here.
    pub fn decode(origin: Origin, client: Client, frame: C) -> Result<Self, Disconnect> {
        let (mut header, body) = Header::decode(&frame)?;
        header.throttle_ms = client.throttle_ms;
        Ok(Request { origin, header, frame, body, client })
    }

    /// Decodes the body with `decode`. Bytes behind it are ignored, as Kafka does.
    pub fn body<'a, T>(
        &'a self,
        decode: impl FnOnce(&mut Reader<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, Disconnect> {
        let mut reader = self.reader();
        decode(&mut reader, self.header.version).map_err(|error| self.undecodable(&reader, error))
    }

    /// The requests of nodes have no limit on their items, because a node would retry a refused one forever.
    fn reader(&self) -> Reader<'_> {
        let is_of_node = self.client.is_at_controller || self.header.key == ApiKey::WriteTxnMarkers;
        let body = &self.frame[self.body..];
        if is_of_node { Reader::new(body) } else { Reader::of_request(body) }
    }

    #[cold]
    fn undecodable(&self, reader: &Reader<'_>, error: DecodeError) -> Disconnect {
        let what = self.header.key.name();
        if reader.has_too_many_items() {
            let reason = format!("{what} lists more than {REQUEST_ITEMS_MAX} items; split the request");
            return Disconnect::Unanswerable(reason);
        }
        Disconnect::Decode { what, error }
    }
}
