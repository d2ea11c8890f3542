//! The surviving controller's side of an unfinished [forced recovery](crate::metadata::recovery). The other nodes' side
//! is in `recovery_upload`.
//!
//! The survivor, which is the controller that the operator ran `ringlog cluster recover` on, does not become a
//! candidate until it has [the newest log](crate::cluster::newest_log). A node with a newer log that appears later is
//! rejected, because the quorum's ordinary response would make that node truncate its log.

use super::ClusterMember;
use super::recovery_upload::{NEWER_METADATA_REJECTED, NEWER_METADATA_WANTED};
use crate::Chunk;
use crate::cluster::newest_log::{MetadataChunk, Received, Search};
use crate::controller::plan::Plan;
use crate::controller::recovery;
use crate::io::{Now, Timer};
use crate::metadata::MetadataImage;
use crate::metadata::recovery::Recovery;
use crate::request::Request;
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use raft::OffsetAndEpoch;
use std::collections::BTreeMap;

/// The interval between warnings that name the same nodes.
const WARN_INTERVAL_MS: u64 = 60_000;
/// A forced recovery raises the epoch by 1,000. So two log ends that are at least this many epochs apart are from
/// before and after an earlier recovery.
const RECOVERY_EPOCH_GAP_MIN: i32 = 500;

/// What a controller knows about a forced recovery, beyond the committed metadata.
#[derive(Debug, Default)]
pub(super) struct Recovering {
    /// The search for the newest log, and the metadata at the end of this node's log. `None` once the search is over.
    search: Option<(Search, MetadataImage)>,
    /// The recovery record at the end of the log, and that end offset. A new leader serves fetches before it has
    /// applied the record, and uses this copy until then.
    logged: Option<(Recovery, i64)>,
    /// Whether each node's latest fetch was rejected because the node has newer metadata.
    /// `record_nodes_with_newer_metadata` takes the entries.
    is_ahead_by_node: BTreeMap<i32, bool>,
    /// The nodes that the last warning asked the operator to start, and when the warning is repeated.
    warned: (Vec<i32>, u64),
}

impl ClusterMember {
    /// Resumes the recovery that was in the log at startup, if any.
    pub(crate) fn resume_recovery(&mut self, now: Now) {
        let Some(image) = self.replica.image_with_recovery.take() else { return };
        let (Some(recovery), local_id) = (image.recovery(), image.settings().node_id) else { return };
        if recovery::awaits_first_election_after_recovery(&image, local_id) {
            self.recovering.search =
                Some((Search::new(recovery.clone(), recovery.awaited(&image, local_id), now.mono_ms), image.clone()));
        }
        self.recovering.logged = Some((recovery, image.end_offset()));
    }

    /// Handles another node's report that the log is committed up to `end`. If the surviving controller lacks those
    /// records although its log ends later, that controller was restored from a backup and has been the leader since.
    /// Lowering `included`, the log end that the recovery has kept, then makes the other node's log count as the newer
    /// one.
    pub(super) fn observe_committed_end_in_recovery(&mut self, end: OffsetAndEpoch) {
        let Some((Search { recovery, .. }, _)) = &mut self.recovering.search else { return };
        if end <= recovery.included
            && recovery.included.epoch.saturating_sub(end.epoch) < RECOVERY_EPOCH_GAP_MIN
            && self.replica.quorum.diverges_from(end)
        {
            recovery.included = OffsetAndEpoch { offset: end.offset - 1, ..end };
        }
    }

    /// During a forced recovery, handles the requests that must not reach the Raft state machine: uploads of newer
    /// metadata, and fetches that could make their sender truncate a newer log. Returns the error code of the response.
    pub(crate) fn serve_recovery_request(
        &mut self,
        now: Now,
        request: &Request<impl Chunk>,
        body: &raft::Request<'_>,
    ) -> Option<ErrorCode> {
        match body {
            raft::Request::Fetch(fetch) => self.serve_recovery_fetch(now, fetch),
            // A FetchSnapshot without topics carries a chunk of another node's metadata (`recovery_upload`).
            raft::Request::FetchSnapshot(fetch) if fetch.topics.is_empty() => {
                let chunk = request.body(|body, _| MetadataChunk::decode(body)).ok()??;
                Some(if self.receive_chunk(now, chunk) { ErrorCode::None } else { ErrorCode::NotLeaderOrFollower })
            }
            _ => None,
        }
    }

    fn serve_recovery_fetch(&mut self, now: Now, fetch: &FetchRequest<'_>) -> Option<ErrorCode> {
        let (image, node) = (self.replica.image(), fetch.replica_state.replica_id);
        let position = fetch.topics.first()?.partitions.first()?;
        let end = OffsetAndEpoch { epoch: position.last_fetched_epoch, offset: position.fetch_offset };
        if node < 0 || fetch.cluster_id.as_deref().is_some_and(|id| Some(id) != image.settings().cluster_id.as_deref())
        {
            return None;
        }

        if let Some((search, _)) = &mut self.recovering.search {
            let is_wanted = search.handle_fetch(node, end, now.mono_ms);
            return Some(if is_wanted { NEWER_METADATA_WANTED } else { ErrorCode::NotLeaderOrFollower });
        } else if self.replica.quorum.state() != raft::State::Leader {
            return None;
        }

        let is_newer = match &self.recovering.logged {
            Some((recovery, offset)) if image.end_offset() < *offset => recovery.lacks(end),
            _ => image.recovery()?.lacks(end),
        };
        self.recovering.is_ahead_by_node.insert(node, is_newer);
        is_newer.then_some(NEWER_METADATA_REJECTED)
    }

    /// Handles a chunk of another node's metadata. Returns whether the sender should continue.
    fn receive_chunk(&mut self, now: Now, chunk: MetadataChunk<'_>) -> bool {
        let local_id = self.replica.image().settings().node_id;
        let (Some((search, own)), quorum) = (&mut self.recovering.search, &mut self.replica.quorum) else {
            return false;
        };
        let snapshot = match search.handle_chunk(chunk, now.mono_ms) {
            Received::Unwanted => return false,
            Received::Partial => return true,
            Received::Complete(snapshot) => snapshot,
        };

        let MetadataChunk { node, end, .. } = chunk;
        match recovery::adopt(&snapshot, end, (&*own, &search.recovery), quorum, now) {
            Ok(None) => return false,
            Ok(Some((image, recovery))) => {
                marks::reached!("quorum: a recovery took another node's metadata");
                tracing::info!(
                    "the recovery continues from the metadata of node {node}, which ends at offset {} in epoch {}",
                    end.offset,
                    end.epoch
                );
                search.adopt(recovery.clone(), recovery.awaited(&image, local_id));
                self.recovering.logged = Some((recovery, image.end_offset()));
                *own = image;
            }
            Err(error) => {
                tracing::error!("node {node} has newer metadata, which this node cannot use: {error}");
                search.skip_node(node);
            }
        }
        true
    }

    /// Ends the search once it is complete. Until then, logs which nodes it is waiting for.
    pub(crate) fn drive_recovery(&mut self, now: Now, timer: &mut Timer) {
        let Recovering { search: Some((search, _)), warned, .. } = &mut self.recovering else { return };
        // Postpone the usual warning that there is no controller, which would name the wrong cause.
        self.no_controller_warning.postpone(timer.now_ms);

        if search.is_over(timer) {
            self.recovering.search = None;
            tracing::warn!(
                "the quorum is recovered. Nothing expires until you have checked the topics and their settings, and have run \
                 `ringlog cluster recover --finish`"
            );
            return self.replica.quorum.resume_candidacy(now.into());
        }

        let missing = search.missing();
        if !missing.is_empty() && (missing != warned.0 || timer.is_due(warned.1)) {
            tracing::warn!(
                "the recovery waits for nodes {missing:?}, which may have newer metadata. Start them. If one is lost, stop this node, \
                 and repeat `ringlog cluster recover` with all lost nodes in --lost"
            );
            *warned = (missing, timer.after(WARN_INTERVAL_MS));
        }
    }

    /// Records which nodes were rejected because they have newer metadata than a forced recovery kept, so that every
    /// broker can report them.
    pub(super) fn record_nodes_with_newer_metadata(&mut self, plan: &mut Plan) {
        let is_ahead_by_node = std::mem::take(&mut self.recovering.is_ahead_by_node);
        let Some(old) = plan.image().recovery() else { return };
        let mut new = old.clone();
        for (node, is_ahead) in is_ahead_by_node {
            if !is_ahead {
                new.refused.remove(&node);
            } else if new.refused.insert(node) {
                tracing::error!(
                    "node {node} has newer metadata than the recovered quorum, so it cannot join. Repeat the recovery to use that \
                     metadata, or discard it with `ringlog cluster recover --finish --yes`"
                );
            }
        }
        if new != old {
            plan.push(new.record());
        }
    }
}
