//! A node's side of a [recovery](super::recovery) whose survivor has older metadata: it sends its own, or waits with it.

use super::{Context, MemberCall, Membership};
use crate::Chunk;
use crate::cluster::links::{Call, Channel, Outcome};
use crate::cluster::newest_log::Piece;
use crate::io::Now;
use crate::limits::CONTROLLER_WAIT_MS;
use crate::settings::ClusterSettings;
use protocol::ErrorCode;
use protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use raft::{Address, OffsetAndEpoch};

/// A Fetch response with this error asks for the node's metadata. Kafka and earlier releases only fetch again, after either code.
pub(super) const NEWER_WANTED: ErrorCode = ErrorCode::OffsetNotAvailable;
/// And with this one, says that it is too late for that.
pub(super) const NEWER_REFUSED: ErrorCode = ErrorCode::OffsetOutOfRange;

const PIECE_BYTES_MAX: usize = 1 << 20;
/// Milliseconds from the end of one transfer to the next.
const PAUSE_MS: u64 = 500;
const WARN_AGAIN_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Offer {
    /// Where the last Fetch went.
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
    /// The bytes that have been sent, including the piece in flight.
    position: usize,
    is_in_flight: bool,
}

impl Membership {
    /// Takes the error of a response to a Fetch.
    pub(super) fn fetch_failed(&mut self, now: Now, error: ErrorCode) {
        let (offer, end) = (&mut self.offer, self.replica.quorum.log_end());
        let Some(to) = offer.fetched_from.clone() else { return };

        if error == NEWER_WANTED && offer.transfer.is_none() && now.mono_ms >= offer.paused_until_ms {
            offer.paused_until_ms = now.mono_ms + PAUSE_MS;
            let Some(snapshot) = self.replica.snapshot_of_whole_log() else { return };
            tracing::info!("the quorum is being recovered from older metadata, so this node sends its own to {to}");
            offer.transfer = Some(Transfer { to, end, snapshot, position: 0, is_in_flight: false });
        } else if error == NEWER_REFUSED {
            // That there is no controller would be the wrong warning.
            self.warn_ms = now.mono_ms + CONTROLLER_WAIT_MS;
            if now.mono_ms >= offer.warn_ms {
                offer.warn_ms = now.mono_ms + WARN_AGAIN_MS;
                tracing::error!(
                    "the quorum at {to} was recovered from older metadata than this node's, which ends at offset {} in epoch {}. This \
                     node keeps its metadata and records, and waits. See `ringlog cluster status`",
                    end.offset,
                    end.epoch
                );
            }
        }
    }

    /// Sends the next piece, if one is due.
    pub(crate) fn send_offer(&mut self, cx: &mut Context<'_>, cluster: &ClusterSettings) {
        let Some(transfer) = self.offer.transfer.as_mut().filter(|it| !it.is_in_flight) else { return };
        let bytes_max = usize::try_from(cluster.quorum_fetch_max_bytes).unwrap_or(0).clamp(1, PIECE_BYTES_MAX);
        let rest = &transfer.snapshot[transfer.position..];
        let bytes = rest[..rest.len().min(bytes_max)].to_vec();

        let (node, end, position) = (cx.settings.node_id, transfer.end, transfer.position as u64);
        let size_bytes = transfer.snapshot.len() as u64;
        (transfer.position, transfer.is_in_flight) = (transfer.position + bytes.len(), true);
        let encode = move |writer: &mut protocol::Writer, version| {
            Piece { node, end, position, size_bytes, bytes: &bytes }.encode(writer, version)
        };
        let call =
            Call { key: FetchSnapshotRequest::KEY, versions: FetchSnapshotRequest::VERSIONS, encode: Box::new(encode) };
        cx.links.call(&transfer.to, Channel::Elections, call, MemberCall::Offer, cx.now.mono_ms + CONTROLLER_WAIT_MS);
    }

    /// After a failure, the survivor asks again.
    pub(super) fn offer_answered(&mut self, now: Now, outcome: &Outcome<impl Chunk>) {
        let is_taken =
            outcome.read(FetchSnapshotResponse::decode).is_ok_and(|it| it.error_code == ErrorCode::None.code());
        match &mut self.offer.transfer {
            Some(transfer) if is_taken && transfer.position < transfer.snapshot.len() => transfer.is_in_flight = false,
            _ => (self.offer.transfer, self.offer.paused_until_ms) = (None, now.mono_ms + PAUSE_MS),
        }
    }
}
