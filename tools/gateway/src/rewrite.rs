//! Replaces brokers' addresses in responses with the gateway's own. This file knows which responses have addresses, and
//! where. [`responses`](crate::responses) splits the stream into frames.
//!
//! | response | addresses |
//! |---|---|
//! | Metadata, DescribeCluster | of every broker |
//! | FindCoordinator | of each coordinator that was found |
//! | Produce, Fetch (tagged), ShareFetch, ShareAcknowledge | of the leaders that clients are sent to (KIP-951) |
//! | DescribeQuorum, DescribeCluster for controllers | unchanged: clients only display them |

use crate::nodes::NodeError;
use protocol::client::{AnswerError, InFlight};
use protocol::messages::{
    ApiVersionsResponse, DescribeClusterResponse, FetchResponse, FindCoordinatorResponse, MetadataResponse,
    ProduceResponse, ShareAcknowledgeResponse, ShareFetchResponse,
};
use protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, ResponseHeader, Str, VersionRange, Writer};

/// DescribeCluster's endpoint type for brokers; 2 is for controllers (KIP-919).
const BROKER_ENDPOINTS: i8 = 1;

/// The address at which clients reach a broker through the gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// Maps a broker's id, host and port to its local address.
pub(crate) type ToLocal<'f> = dyn FnMut(i32, &str, i32) -> Result<LocalAddress, NodeError> + 'f;

/// Why a response cannot be forwarded: it may contain addresses that bypass the gateway.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RewriteError {
    #[error(transparent)]
    Answer(#[from] AnswerError),
    #[error("a response that cannot be read: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("a response that cannot be written: {0}")]
    Unwritable(#[from] EncodeError),
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// The response versions that the gateway can decode, or `None` for an API whose responses it never inspects.
pub(crate) fn readable(key: ApiKey) -> Option<VersionRange> {
    Some(match key {
        ApiKey::ApiVersions => ApiVersionsResponse::VERSIONS,
        ApiKey::Metadata => MetadataResponse::VERSIONS,
        ApiKey::FindCoordinator => FindCoordinatorResponse::VERSIONS,
        ApiKey::DescribeCluster => DescribeClusterResponse::VERSIONS,
        ApiKey::Produce => ProduceResponse::VERSIONS,
        ApiKey::Fetch => FetchResponse::VERSIONS,
        ApiKey::ShareFetch => ShareFetchResponse::VERSIONS,
        ApiKey::ShareAcknowledge => ShareAcknowledgeResponse::VERSIONS,
        _ => return None,
    })
}

/// Whether responses of this version may need rewriting.
pub(crate) fn may_need_rewrite(key: ApiKey, version: i16) -> bool {
    match key {
        ApiKey::Produce => version >= 10,
        ApiKey::Fetch => version >= 16,
        _ => readable(key).is_some(),
    }
}

/// Replaces the address of each broker in a list.
macro_rules! localize {
    ($to_local:ident, $list:expr, $id:ident) => {
        for broker in &mut $list {
            localize($to_local, broker.$id, &mut broker.host, &mut broker.port)?;
        }
    };
}

/// The frame that the client gets instead of `frame`, or `None` if nothing needs to change. The result includes the
/// length prefix, and `frame` does not.
pub(crate) fn rewritten(
    request: &InFlight,
    frame: &[u8],
    to_local: &mut ToLocal<'_>,
) -> Result<Option<Vec<u8>>, RewriteError> {
    let mut r = Reader::new(request.body(frame)?);
    let (r, version) = (&mut r, request.version);
    macro_rules! with_leaders {
        ($response:ty) => {{
            let mut decoded = <$response>::decode(r, version)?;
            if decoded.node_endpoints.is_empty() {
                return Ok(None);
            }
            localize!(to_local, decoded.node_endpoints, node_id);
            framed(request, |w| decoded.encode(w, version))
        }};
    }

    match request.key {
        ApiKey::ApiVersions => return cap_versions(request, r),
        ApiKey::Metadata => {
            let mut decoded = MetadataResponse::decode(r, version)?;
            localize!(to_local, decoded.brokers, node_id);
            framed(request, |w| decoded.encode(w, version))
        }
        ApiKey::DescribeCluster => {
            let mut decoded = DescribeClusterResponse::decode(r, version)?;
            if decoded.endpoint_type != BROKER_ENDPOINTS {
                return Ok(None);
            }
            localize!(to_local, decoded.brokers, broker_id);
            framed(request, |w| decoded.encode(w, version))
        }
        ApiKey::FindCoordinator => {
            let mut decoded = FindCoordinatorResponse::decode(r, version)?;
            if version < 4 && decoded.error_code == 0 {
                localize(to_local, decoded.node_id, &mut decoded.host, &mut decoded.port)?;
            }
            for found in decoded.coordinators.iter_mut().filter(|found| found.error_code == 0) {
                localize(to_local, found.node_id, &mut found.host, &mut found.port)?;
            }
            framed(request, |w| decoded.encode(w, version))
        }
        ApiKey::Produce => with_leaders!(ProduceResponse),
        ApiKey::Fetch => with_leaders!(FetchResponse),
        ApiKey::ShareFetch => with_leaders!(ShareFetchResponse),
        ApiKey::ShareAcknowledge => with_leaders!(ShareAcknowledgeResponse),
        _ => return Ok(None),
    }
    .map(Some)
}

fn localize(to_local: &mut ToLocal<'_>, id: i32, host: &mut Str<'_>, port: &mut i32) -> Result<(), NodeError> {
    let local = to_local(id, host, *port)?;
    (*host, *port) = (local.host.into(), local.port.into());
    Ok(())
}

/// Removes from an ApiVersions response the versions whose responses the gateway cannot decode: an address in them
/// would let clients bypass it.
fn cap_versions(request: &InFlight, r: &mut Reader<'_>) -> Result<Option<Vec<u8>>, RewriteError> {
    // A broker that does not support the request's version responds in version 0 (KIP-511).
    let is_unknown = r.peek_i16(0)? == ErrorCode::UnsupportedVersion.code();
    let version = if is_unknown { 0 } else { request.version };
    let mut decoded = ApiVersionsResponse::decode(r, version)?;
    let before = decoded.api_keys.clone();
    for row in &mut decoded.api_keys {
        let Ok(key) = ApiKey::try_from(row.api_key) else { continue };
        if let Some(supported) = readable(key) {
            row.max_version = row.max_version.min(supported.max);
        }
        // SaslHandshake keeps version 0, which the gateway refuses: librdkafka 2.0 requires it in the list, and then
        // sends version 1.
    }
    decoded.api_keys.retain(|row| row.min_version <= row.max_version);
    if decoded.api_keys == before {
        return Ok(None);
    }
    framed(request, |w| decoded.encode(w, version)).map(Some)
}

pub(crate) fn framed(
    request: &InFlight,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Vec<u8>, RewriteError> {
    let mut writer = Writer::new();
    let start = writer.begin_frame();
    ResponseHeader { correlation_id: request.correlation_id }.encode(&mut writer, request.key, request.version)?;
    body(&mut writer)?;
    writer.end_frame(start)?;
    #[expect(clippy::expect_used, reason = "records that were decoded are bytes of the frame, never external")]
    Ok(writer.into_bytes().expect("a response holds its records"))
}

#[cfg(test)]
mod tests;
