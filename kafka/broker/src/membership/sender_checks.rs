//! Checks each request to the quorum against its sender's [`SenderInfo`]. That enforces three assumptions of Raft that
//! an operator can break: all nodes share one history, a voter remembers what it has acknowledged, and a node id
//! belongs to one process.
//!
//! | The sender | Result |
//! |---|---|
//! | addresses this node as a voter, but this node has just created a single-node cluster (*) | This node exits |
//! | has a log of another [origin](crate::cluster::provenance::LogOrigin) | It is rejected, and keeps its log |
//! | knows of committed records that this leader lacks | It is rejected, and keeps its log |
//! | knows of committed records that this voter lacks | [No vote without them](raft::Quorum::learn_committed) |
//! | is a rejected [duplicate](crate::controller::duplicates) | It gets no vote; its fetches acknowledge nothing |
//! | may be a duplicate | It cannot change the voter's address yet |
//!
//! (*) That happens when a voter restarts with an empty disk and formats it. The check applies only if this node has
//! the sender's cluster id, or no topics.

use super::ClusterMember;
use crate::Chunk;
use crate::cluster::provenance::{INCARNATION_IDS_MAX, SenderInfo};
use crate::controller::duplicate_fetchers::{Fetch, FetchersByNodeId};
use crate::controller::duplicates::{self, RejectedRegistrations};
use crate::controller::plan::Plan;
use crate::io::Now;
use crate::request::Request;
use crate::settings::ClusterSettings;
use protocol::duplicate::Duplicate;
use protocol::messages::FetchRequest;
use protocol::{ErrorCode, Uuid};
use raft::{OffsetAndEpoch, ReplicaKey};
use std::collections::BTreeMap;

/// The top-level error with which a node rejects a sender whose committed metadata it lacks. Kafka has no such error,
/// so Ringlog reuses a code that the quorum's APIs never return. Only senders that attach a `SenderInfo` get it.
pub(super) const COMMITTED_METADATA_CONFLICT: ErrorCode = ErrorCode::InconsistentTopicId;

/// For this long after startup, a single-node cluster exits if another node addresses it as a voter
/// (`has_created_second_cluster`). If the node has former peers that are running, they send a request within one
/// second.
const NEW_CLUSTER_MS: u64 = 10_000;
const WARN_INTERVAL_MS: u64 = 60_000;
/// A metadata conflict is reported for this long after a controller last rejected this node. The node retries far more
/// often than that, so a lasting conflict is reported without gaps.
const CONFLICT_MS: u64 = 15_000;
/// The maximum number of detected duplicate processes that wait for `record_duplicates` to write them to the metadata.
const DETECTED_DUPLICATES_MAX: usize = 64;

/// The result of checking a request's sender.
#[derive(Debug)]
pub(crate) enum SenderVerdict {
    Accepted,
    Rejected(ErrorCode),
    /// A fatal error for this node, with its reason.
    Fatal(String),
}

#[derive(Debug, Default)]
pub(super) struct SenderChecks {
    /// The committed log end that this node's previous process stored on disk.
    pub(super) stored_committed: OffsetAndEpoch,
    /// The node that has reported the highest committed log end that this node has not reached. Warnings name that
    /// node.
    pub(super) most_advanced_node: Option<i32>,
    /// This process has been rejected because another running process has the same `node.id`.
    pub(super) is_rejected_as_duplicate: bool,
    /// The incarnation id of the process that fetches under each node id, to detect duplicates. Used only while this
    /// node is the leader.
    pub(super) fetchers_by_node_id: FetchersByNodeId,
    /// The duplicate processes that `record_duplicates` has yet to write to the metadata, by incarnation id. Each comes
    /// with the incarnation ids that have used its log directory, if those are known.
    detected_duplicates: BTreeMap<Uuid, (Duplicate, Vec<Uuid>)>,
    started_ms: u64,
    /// When a controller last rejected this node with [`COMMITTED_METADATA_CONFLICT`].
    rejected_ms: Option<u64>,
    /// When this node may next log that it has rejected another node.
    next_sender_rejected_warning_ms: u64,
    /// When this node may next log that a controller has rejected it.
    next_own_rejection_warning_ms: u64,
}

impl SenderChecks {
    pub(super) fn new(now_ms: u64) -> SenderChecks {
        SenderChecks { started_ms: now_ms, ..SenderChecks::default() }
    }
}

impl ClusterMember {
    /// The end of this node's log, as far as it is known to be committed.
    pub(crate) fn committed_end(&self) -> OffsetAndEpoch {
        let (quorum, stored) = (&self.replica.quorum, self.sender_checks.stored_committed);
        quorum.committed_end().max(if quorum.has_batch_end(stored) { stored } else { OffsetAndEpoch::default() })
    }

    /// The description of itself that this node attaches to its requests.
    pub(super) fn sender_info(&self, cluster: &ClusterSettings) -> SenderInfo {
        let listener = cluster.controller.as_ref().filter(|_| !cluster.is_broker);
        SenderInfo {
            origin: self.replica.origin.id,
            committed: self.committed_end(),
            incarnation_ids: self.lifecycle.incarnation_ids().take(INCARNATION_IDS_MAX).collect(),
            address: listener.map(|it| it.advertised.to_string()),
        }
    }

    /// Checks a sender according to the module's table. The Fetch of a process with a duplicate node id loses its
    /// replica id, so that it is served but does not count towards the high watermark.
    pub(crate) fn check_sender(
        &mut self,
        now: Now,
        request: &Request<impl Chunk>,
        body: &mut raft::Request<'_>,
        cluster: &ClusterSettings,
    ) -> SenderVerdict {
        let sender = request.body(|reader, version| SenderInfo::decode(body, reader, version));
        let (Ok(Some(sender)), Some(id)) = (sender, sender_id(body)) else { return SenderVerdict::Accepted };
        let (image, peer) = (self.replica.image(), request.client.peer.ip());
        if self.has_created_second_cluster(now, body, &sender) {
            return SenderVerdict::Fatal(format!(
                "node {id} at {peer} has this node as a voter of its cluster, so this node has created a second cluster. Is its disk \
                 mounted? To rebuild it, start it with an empty log directory and without formatting, and name another controller \
                 in controller.quorum.bootstrap.servers or with --join"
            ));
        }

        // The quorum itself rejects a request from another cluster.
        if body.cluster_id() != image.settings().cluster_id.as_deref() {
            return SenderVerdict::Accepted;
        }

        let is_rejected = duplicates::is_rejected(image, id, &sender.incarnation_ids);
        if self.conflicts_with_sender(body, &sender) {
            if is_due(&mut self.sender_checks.next_sender_rejected_warning_ms, now) {
                tracing::error!(
                    "node {id} at {peer} has committed metadata that this node lacks, so they cannot work together: a majority \
                     of the voters was formatted again, or restored from a backup. See \"Controllers without the committed \
                     metadata\" in the manual's recovery page"
                );
            }
            return SenderVerdict::Rejected(COMMITTED_METADATA_CONFLICT);
        }

        // Learn what the sender knows to be committed before the quorum handles the request, which may be a vote.
        self.observe_committed_end_in_recovery(sender.committed);
        let missing = self.replica.quorum.unfetched_committed_end();
        self.replica.quorum.learn_committed(now.into(), sender.committed);
        if self.replica.quorum.unfetched_committed_end() > missing {
            self.sender_checks.most_advanced_node = Some(id);
        }

        let may_be_duplicate = sender
            .incarnation_ids
            .first()
            .is_some_and(|it| self.sender_checks.fetchers_by_node_id.is_newcomer(id, *it));
        match body {
            raft::Request::Fetch(fetch) => {
                self.detect_duplicate_controller(now, fetch, (sender, is_rejected), cluster);
                if is_rejected {
                    fetch.replica_state.replica_id = -1;
                }
                SenderVerdict::Accepted
            }
            raft::Request::UpdateRaftVoter(_) if may_be_duplicate && self.replica.quorum.kraft_version() > 0 => {
                SenderVerdict::Rejected(ErrorCode::RequestTimedOut)
            }
            raft::Request::BeginQuorumEpoch(_) | raft::Request::EndQuorumEpoch(_) => SenderVerdict::Accepted,
            _ if is_rejected => SenderVerdict::Rejected(ErrorCode::InvalidVoterKey),
            _ => SenderVerdict::Accepted,
        }
    }

    /// Whether this node has bootstrapped a new cluster by mistake. If a cluster's first node restarts with an empty
    /// disk, nothing on that disk shows that it once had peers. Only the requests that those peers keep sending reveal
    /// it.
    fn has_created_second_cluster(&self, now: Now, body: &raft::Request<'_>, sender: &SenderInfo) -> bool {
        let image = self.replica.image();
        let local_id = image.settings().node_id;
        let receiver = match body {
            raft::Request::Vote(vote) => vote.voter_id,
            raft::Request::BeginQuorumEpoch(begin) => begin.voter_id,
            _ => return false,
        };
        // A node with topics under its own cluster id is an established cluster, so the sender's voter entry is stale.
        let is_established = image.topic_count() > 0 && body.cluster_id() != image.settings().cluster_id.as_deref();
        receiver == local_id
            && !is_established
            && sender.committed.offset > 0
            && now.mono_ms < self.sender_checks.started_ms + NEW_CLUSTER_MS
            && self.replica.quorum.leader().leader_id == Some(local_id)
            && !image.is_recovering()
            && image.has_only_node(local_id)
    }

    fn conflicts_with_sender(&self, body: &raft::Request<'_>, sender: &SenderInfo) -> bool {
        let epoch = match body {
            raft::Request::Fetch(fetch) => fetch.topics.first().and_then(|it| it.partitions.first()),
            _ => None,
        };
        let epoch = epoch.map(|partition| partition.current_leader_epoch);
        self.replica.origin.id.zip(sender.origin).is_some_and(|(own, theirs)| own != theirs)
            || epoch.is_some_and(|epoch| self.replica.quorum.is_leader_missing_committed(epoch, sender.committed))
    }

    /// Whether a controller lacks metadata that this node knows to be committed, so that the node cannot follow it.
    pub(crate) fn has_metadata_conflict(&self, now: Now) -> bool {
        self.sender_checks.rejected_ms.is_some_and(|rejected_ms| now.mono_ms < rejected_ms + CONFLICT_MS)
    }

    /// Handles a response with the error [`COMMITTED_METADATA_CONFLICT`].
    pub(super) fn on_committed_metadata_conflict(&mut self, now: Now) {
        self.sender_checks.rejected_ms = Some(now.mono_ms);
        // Postpone the warning that there is no controller, which would be misleading.
        self.no_controller_warning.postpone(now.mono_ms);
        if is_due(&mut self.sender_checks.next_own_rejection_warning_ms, now) {
            tracing::error!(
                "a controller lacks metadata that this node knows to be committed: a majority of the voters was formatted again, or \
                 restored from a backup. This node keeps its metadata and records, and waits. To keep them, stop all nodes, \
                 move the log directories of those voters away, and run `ringlog cluster recover` on a controller that kept its \
                 disk. If the quorum has a single voter, keep its log directory and run that command on it. To discard this \
                 node's metadata and records instead, start this node with an empty log directory"
            );
        }
    }

    /// On the leader, detects a second process with the `node.id` of a controller-only node, from the Fetch requests of
    /// the two. Duplicate brokers are detected when they register.
    fn detect_duplicate_controller(
        &mut self,
        now: Now,
        fetch: &FetchRequest<'_>,
        (sender, is_rejected): (SenderInfo, bool),
        cluster: &ClusterSettings,
    ) {
        let (quorum, image, id) = (&self.replica.quorum, self.replica.image(), fetch.replica_state.replica_id);
        let position = fetch.topics.first().and_then(|it| it.partitions.first());
        let (Some(&process), Some(position), raft::State::Leader) =
            (sender.incarnation_ids.first(), position, quorum.state())
        else {
            return;
        };

        let address = sender.address.as_deref().map(duplicates::printable);
        let this = Duplicate { broker_id: id, incarnation_id: process, address };
        let detected = if is_rejected {
            Some((this, sender.incarnation_ids))
        } else if id == image.settings().node_id {
            self.lifecycle.incarnation_ids().all(|own| own != process).then_some((this, Vec::new()))
        } else {
            let controller = image.members().controllers.get(&id).map(|it| it.incarnation_id);
            let end = OffsetAndEpoch { epoch: position.last_fetched_epoch, offset: position.fetch_offset };
            let voters = quorum.voters();
            let listed = voters.by_id(id).and_then(|voter| voter.endpoints.address(&cluster.controller_listener_name));
            let is_voter = voters.contains(ReplicaKey { id, directory_id: position.replica_directory_id })
                && listed.is_some_and(|at| Some(at.to_string()) == sender.address);
            let fetch = Fetch {
                sender: this,
                is_voter,
                registered: image.broker(id).map(|it| it.incarnation_id).or(controller),
                offset: if quorum.has_batch_end(end) { end.offset } else { 0 },
                leader_end_offset: quorum.log_end().offset,
            };
            let silence_ms = cluster.quorum_timeouts.fetch_ms + quorum.timeout_extension_ms();
            self.sender_checks
                .fetchers_by_node_id
                .handle_fetch(fetch, now.mono_ms, silence_ms)
                .map(|it| (it, Vec::new()))
        };
        if let Some(detected) = detected.filter(|(it, _)| {
            // Only a controller-only node sends its address.
            let is_controller_only = it.address.is_some();
            is_controller_only && self.sender_checks.detected_duplicates.len() < DETECTED_DUPLICATES_MAX
        }) {
            self.sender_checks.detected_duplicates.insert(detected.0.incarnation_id, detected);
        }
    }

    /// Writes the detected processes with a duplicate node id to the metadata. Also removes this node from that list: a
    /// rejected process can have become the active controller only because the operator ran a forced recovery on it.
    pub(super) fn record_duplicates(&mut self, plan: &mut Plan, rejected: &mut RejectedRegistrations, now_ms: u64) {
        for (duplicate, earlier) in std::mem::take(&mut self.sender_checks.detected_duplicates).into_values() {
            rejected.reject(plan, duplicate, &earlier, now_ms);
        }
        if self.sender_checks.is_rejected_as_duplicate {
            duplicates::readmit(plan, &Vec::from_iter(self.lifecycle.incarnation_ids()));
        }
    }

    /// Applies the list of rejected duplicates in the committed metadata to this process.
    pub(super) fn apply_rejected_duplicate_nodes(&mut self, now: Now, cluster: &ClusterSettings) {
        let image = self.replica.image();
        let (id, refused) = (image.settings().node_id, image.duplicates());
        let is_rejected = !refused.is_empty()
            && duplicates::is_rejected(image, id, &Vec::from_iter(self.lifecycle.incarnation_ids()));
        if is_rejected && !self.sender_checks.is_rejected_as_duplicate && !cluster.is_broker {
            tracing::error!(
                "this log directory was refused as a duplicate of controller {id}, so this node does not vote; give each node a \
                 node.id of its own. To replace that controller with this node, stop it, and start this one with an empty log directory"
            );
        }

        // A duplicate controller registers before it is detected, and so overwrites the registration of the legitimate
        // process, which must then register again.
        let registered = image.members().controllers.get(&id).map(|it| it.incarnation_id);
        if !is_rejected && refused.iter().any(|it| Some(it.incarnation_id) == registered) {
            self.next_controller_registration_ms.get_or_insert(0);
        }
        self.sender_checks.is_rejected_as_duplicate = is_rejected;
        self.replica.quorum.abstain(now.into(), is_rejected);
    }
}

fn sender_id(request: &raft::Request<'_>) -> Option<i32> {
    Some(match request {
        raft::Request::Fetch(it) => it.replica_state.replica_id,
        raft::Request::Vote(it) => it.topics.first()?.partitions.first()?.replica_id,
        raft::Request::BeginQuorumEpoch(it) => it.topics.first()?.partitions.first()?.leader_id,
        raft::Request::EndQuorumEpoch(it) => it.topics.first()?.partitions.first()?.leader_id,
        // A node sends these requests only about its own voter entry, so `voter_id` identifies the sender.
        raft::Request::AddRaftVoter(it) => it.voter_id,
        raft::Request::RemoveRaftVoter(it) => it.voter_id,
        raft::Request::UpdateRaftVoter(it) => it.voter_id,
        _ => return None,
    })
}

/// Returns whether a warning is due, and if so schedules the next one.
fn is_due(warn_ms: &mut u64, now: Now) -> bool {
    let is_due = now.mono_ms >= *warn_ms;
    if is_due {
        *warn_ms = now.mono_ms + WARN_INTERVAL_MS;
    }
    is_due
}
