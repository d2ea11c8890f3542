//! The other nodes' side of a [forced recovery](super::recovery). A node that has newer metadata than the surviving
//! controller uploads that metadata. If the controller no longer accepts uploads, the node keeps its metadata and
//! waits.

use super::{ClusterMember, Context, MembershipCall};
use crate::Chunk;
use crate::cluster::links::{Call, Channel, Outcome};
use crate::cluster::newest_log::MetadataChunk;
use crate::io::Now;
use crate::limits::CONTROLLER_WAIT_MS;
use crate::settings::ClusterSettings;
use protocol::ErrorCode;
use protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use raft::{Address, OffsetAndEpoch};

/// A Fetch response with this error requests the node's metadata. Kafka and earlier Ringlog releases merely retry the
/// fetch, both after this code and after `NEWER_METADATA_REJECTED`.
pub(super) const NEWER_METADATA_WANTED: ErrorCode = ErrorCode::OffsetNotAvailable;
/// A Fetch response with this error means that the surviving controller no longer accepts uploads of newer metadata.
pub(super) const NEWER_METADATA_REJECTED: ErrorCode = ErrorCode::OffsetOutOfRange;

const CHUNK_BYTES_MAX: usize = 1 << 20;
/// The delay between the end of one transfer and the start of the next.
const PAUSE_MS: u64 = 500;
const WARN_INTERVAL_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct RecoveryUpload {
    /// The destination of the last Fetch.
    pub(super) fetched_from: Option<Address>,
    transfer: Option<Transfer>,
    paused_until_ms: u64,
    warn_ms: u64,
}

#[derive(Debug)]
struct Transfer {
    to: Address,
    end: OffsetAndEpoch,
    snapshot: Vec<u8>,
    /// The number of bytes sent, including the chunk in flight.
    position: usize,
    is_in_flight: bool,
}

impl ClusterMember {
    /// Handles the top-level error of a Fetch response.
    pub(super) fn on_fetch_error(&mut self, now: Now, error: ErrorCode) {
        let (upload, end) = (&mut self.recovery_upload, self.replica.quorum.log_end());
        let Some(to) = upload.fetched_from.clone() else { return };

        if error == NEWER_METADATA_WANTED && upload.transfer.is_none() && now.mono_ms >= upload.paused_until_ms {
            upload.paused_until_ms = now.mono_ms + PAUSE_MS;
            let Some(snapshot) = self.replica.snapshot_of_whole_log() else { return };
            tracing::info!("the quorum is being recovered from older metadata, so this node sends its own to {to}");
            upload.transfer = Some(Transfer { to, end, snapshot, position: 0, is_in_flight: false });
        } else if error == NEWER_METADATA_REJECTED {
            // Postpone the warning that there is no controller, which would be misleading.
            self.no_controller_warning.postpone(now.mono_ms);
            if now.mono_ms >= upload.warn_ms {
                upload.warn_ms = now.mono_ms + WARN_INTERVAL_MS;
                tracing::error!(
                    "the quorum at {to} was recovered from older metadata than this node's, which ends at offset {} in epoch {}. This \
                     node keeps its metadata and records, and waits. See `ringlog cluster status`",
                    end.offset,
                    end.epoch
                );
            }
        }
    }

    /// Sends the next chunk, unless one is in flight.
    pub(crate) fn send_recovery_chunk(&mut self, cx: &mut Context<'_>, cluster: &ClusterSettings) {
        let Some(transfer) = self.recovery_upload.transfer.as_mut().filter(|it| !it.is_in_flight) else { return };
        let bytes_max = usize::try_from(cluster.quorum_fetch_max_bytes).unwrap_or(0).clamp(1, CHUNK_BYTES_MAX);
        let rest = &transfer.snapshot[transfer.position..];
        let bytes = rest[..rest.len().min(bytes_max)].to_vec();

        let (node, end, position) = (cx.settings.node_id, transfer.end, transfer.position as u64);
        let size_bytes = transfer.snapshot.len() as u64;
        (transfer.position, transfer.is_in_flight) = (transfer.position + bytes.len(), true);
        let encode = move |writer: &mut protocol::Writer, version| {
            MetadataChunk { node, end, position, size_bytes, bytes: &bytes }.encode(writer, version)
        };
        let call =
            Call { key: FetchSnapshotRequest::KEY, versions: FetchSnapshotRequest::VERSIONS, encode: Box::new(encode) };
        cx.links.call(
            &transfer.to,
            Channel::Elections,
            call,
            MembershipCall::RecoveryChunk,
            cx.now.mono_ms + CONTROLLER_WAIT_MS,
        );
    }

    /// Continues or ends the transfer. After a failure, the surviving controller requests the metadata again.
    pub(super) fn on_recovery_chunk_response(&mut self, now: Now, outcome: &Outcome<impl Chunk>) {
        let is_accepted =
            outcome.read(FetchSnapshotResponse::decode).is_ok_and(|it| it.error_code == ErrorCode::None.code());
        match &mut self.recovery_upload.transfer {
            Some(transfer) if is_accepted && transfer.position < transfer.snapshot.len() => {
                transfer.is_in_flight = false
            }
            _ => (self.recovery_upload.transfer, self.recovery_upload.paused_until_ms) = (None, now.mono_ms + PAUSE_MS),
        }
    }
}
