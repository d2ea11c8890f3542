//! Brokers' addresses in answers become the gateway's own. Which answers have some, and where, is this file; how their frames are cut
//! out of a stream is in [`answers`](crate::answers).
//!
//! | answer | addresses |
//! |---|---|
//! | Metadata, DescribeCluster | of every broker |
//! | FindCoordinator | of each coordinator that was found |
//! | Produce, Fetch (tagged), ShareFetch, ShareAcknowledge | of the leaders that clients are sent to (KIP-951) |
//! | DescribeQuorum, DescribeCluster about controllers | stay: clients show them and do not connect there |

use crate::nodes::NodeError;
use protocol::client::{AnswerError, InFlight};
use protocol::messages::{
    ApiVersionsResponse, DescribeClusterResponse, FetchResponse, FindCoordinatorResponse, MetadataResponse,
    ProduceResponse, ShareAcknowledgeResponse, ShareFetchResponse,
};
use protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, ResponseHeader, Str, VersionRange, Writer};

/// DescribeCluster about brokers; 2 is about controllers (KIP-919).
const BROKERS: i8 = 1;

/// Where clients reach a broker: through the gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Local {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// Gives a broker, by its id and its own address, an address here.
pub(crate) type ToLocal<'f> = dyn FnMut(i32, &str, i32) -> Result<Local, NodeError> + 'f;

/// Why an answer cannot be passed on: it may have addresses that lead past the gateway.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RewriteError {
    #[error(transparent)]
    Answer(#[from] AnswerError),
    #[error("a response that cannot be read: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("a response that cannot be written: {0}")]
    Unsayable(#[from] EncodeError),
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// The versions in which answers can be read, for those APIs whose answers are looked into.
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

/// Whether answers to this version may have something to change.
pub(crate) fn is_looked_into(key: ApiKey, version: i16) -> bool {
    match key {
        ApiKey::Produce => version >= 10,
        ApiKey::Fetch => version >= 16,
        _ => readable(key).is_some(),
    }
}

/// Gives each broker of a list its address here.
macro_rules! turn {
    ($to_local:ident, $list:expr, $id:ident) => {
        for broker in &mut $list {
            turn($to_local, broker.$id, &mut broker.host, &mut broker.port)?;
        }
    };
}

/// The frame, length included, that a client gets in place of `frame` (the bytes behind the length); `None` if nothing is to be
/// changed.
pub(crate) fn rewritten(
    request: &InFlight,
    frame: &[u8],
    to_local: &mut ToLocal<'_>,
) -> Result<Option<Vec<u8>>, RewriteError> {
    let mut r = Reader::new(request.body(frame)?);
    let (r, version) = (&mut r, request.version);
    macro_rules! with_leaders {
        ($response:ty) => {{
            let mut answer = <$response>::decode(r, version)?;
            if answer.node_endpoints.is_empty() {
                return Ok(None);
            }
            turn!(to_local, answer.node_endpoints, node_id);
            framed(request, |w| answer.encode(w, version))
        }};
    }

    match request.key {
        ApiKey::ApiVersions => return lowered(request, r),
        ApiKey::Metadata => {
            let mut answer = MetadataResponse::decode(r, version)?;
            turn!(to_local, answer.brokers, node_id);
            framed(request, |w| answer.encode(w, version))
        }
        ApiKey::DescribeCluster => {
            let mut answer = DescribeClusterResponse::decode(r, version)?;
            if answer.endpoint_type != BROKERS {
                return Ok(None);
            }
            turn!(to_local, answer.brokers, broker_id);
            framed(request, |w| answer.encode(w, version))
        }
        ApiKey::FindCoordinator => {
            let mut answer = FindCoordinatorResponse::decode(r, version)?;
            if version < 4 && answer.error_code == 0 {
                turn(to_local, answer.node_id, &mut answer.host, &mut answer.port)?;
            }
            for found in answer.coordinators.iter_mut().filter(|found| found.error_code == 0) {
                turn(to_local, found.node_id, &mut found.host, &mut found.port)?;
            }
            framed(request, |w| answer.encode(w, version))
        }
        ApiKey::Produce => with_leaders!(ProduceResponse),
        ApiKey::Fetch => with_leaders!(FetchResponse),
        ApiKey::ShareFetch => with_leaders!(ShareFetchResponse),
        ApiKey::ShareAcknowledge => with_leaders!(ShareAcknowledgeResponse),
        _ => return Ok(None),
    }
    .map(Some)
}

fn turn(to_local: &mut ToLocal<'_>, id: i32, host: &mut Str<'_>, port: &mut i32) -> Result<(), NodeError> {
    let local = to_local(id, host, *port)?;
    (*host, *port) = (local.host.into(), local.port.into());
    Ok(())
}

/// The versions that a broker serves, without those whose answers the gateway could not read: an address in them would lead clients
/// past it.
fn lowered(request: &InFlight, r: &mut Reader<'_>) -> Result<Option<Vec<u8>>, RewriteError> {
    // A broker that does not know the version answers in the first one (KIP-511).
    let is_unknown = r.peek_i16(0)? == ErrorCode::UnsupportedVersion.code();
    let version = if is_unknown { 0 } else { request.version };
    let mut answer = ApiVersionsResponse::decode(r, version)?;
    let before = answer.api_keys.clone();
    for row in &mut answer.api_keys {
        let Ok(key) = ApiKey::try_from(row.api_key) else { continue };
        if let Some(ours) = readable(key) {
            row.max_version = row.max_version.min(ours.max);
        }
        // SaslHandshake keeps version 0, which the gateway refuses: librdkafka 2.0 requires it in the list, and then sends version 1.
    }
    answer.api_keys.retain(|row| row.min_version <= row.max_version);
    if answer.api_keys == before {
        return Ok(None);
    }
    framed(request, |w| answer.encode(w, version)).map(Some)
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
    Ok(writer.into_bytes().expect("an answer holds its records"))
}

#[cfg(test)]
mod tests;
