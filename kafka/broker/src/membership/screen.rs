//! Screens the requests to the quorum by their sender's [`Provenance`], for what Raft assumes and an operator can break: that the nodes
//! have one history, that a voter remembers what it has acknowledged, and that a node id is one process.
//!
//! | The sender | What follows |
//! |---|---|
//! | calls this node as its voter, and this node has just started as a cluster of its own, with the sender's cluster id or no topics | this node exits |
//! | has a log of another [origin](crate::cluster::provenance::LogOrigin) | it is refused, and keeps its log |
//! | knows of committed records that this leader lacks | the same |
//! | knows of committed records that this voter lacks | this voter [elects no log without them](raft::Quorum::learn_committed) |
//! | is a refused [duplicate](crate::controller::duplicates) | it gets the log, but no vote, and acknowledges nothing |
//! | may be a duplicate | it cannot change the voter's address yet |

use super::Membership;
use crate::Chunk;
use crate::cluster::provenance::{PROCESSES_MAX, Provenance};
use crate::controller::duplicates::{self, Attempts};
use crate::controller::incumbents::{Fetch, Incumbents};
use crate::controller::plan::Plan;
use crate::io::Now;
use crate::limits::CONTROLLER_WAIT_MS;
use crate::request::Request;
use crate::settings::ClusterSettings;
use protocol::duplicate::Duplicate;
use protocol::messages::FetchRequest;
use protocol::{ErrorCode, Uuid};
use raft::{OffsetAndEpoch, ReplicaKey};
use std::collections::BTreeMap;

/// The error of a whole response to a node whose committed metadata the receiver lacks. Only nodes that know it get it.
pub(super) const OTHER_HISTORY: ErrorCode = ErrorCode::InconsistentTopicId;

/// For so many milliseconds after its start, a single node exits if it is called as a voter. Running peers call within one second.
const NEW_CLUSTER_MS: u64 = 10_000;
const WARN_AGAIN_MS: u64 = 60_000;
/// A conflict is reported for so many milliseconds after the last refusal. The node retries far more often.
const CONFLICT_MS: u64 = 15_000;
/// Duplicates that wait for the controller's next review.
const PROVEN_MAX: usize = 64;

/// What becomes of a request.
#[derive(Debug)]
pub(crate) enum Screened {
    Admitted,
    Refused(ErrorCode),
    /// The node cannot go on, for this reason.
    Fatal(String),
}

#[derive(Debug, Default)]
pub(super) struct Screen {
    /// What an earlier process knew to be committed.
    pub(super) stored_committed: OffsetAndEpoch,
    /// The node that knows of the newest committed records that this one lacks.
    pub(super) witness: Option<i32>,
    /// This process is a refused duplicate.
    pub(super) is_barred: bool,
    /// While this node leads.
    pub(super) incumbents: Incumbents,
    /// Duplicates that have fetched since the last review, each with the processes in its log directory.
    proven: BTreeMap<Uuid, (Duplicate, Vec<Uuid>)>,
    started_ms: u64,
    /// When a controller last refused this node with [`OTHER_HISTORY`].
    refused_ms: Option<u64>,
    /// When the operator is told again of a refusal by this node, and of one by another.
    warn_ms: [u64; 2],
}

impl Screen {
    pub(super) fn new(now_ms: u64) -> Screen {
        Screen { started_ms: now_ms, ..Screen::default() }
    }
}

impl Membership {
    /// The end of this node's log, as far as it is known to be committed.
    pub(crate) fn committed_end(&self) -> OffsetAndEpoch {
        let (quorum, stored) = (&self.replica.quorum, self.screen.stored_committed);
        quorum.committed_end().max(if quorum.has_batch_end(stored) { stored } else { OffsetAndEpoch::default() })
    }

    /// That of this node's requests.
    pub(super) fn provenance(&self, cluster: &ClusterSettings) -> Provenance {
        let listener = cluster.controller.as_ref().filter(|_| !cluster.is_broker);
        Provenance {
            origin: self.replica.origin.id,
            committed: self.committed_end(),
            processes: self.member.processes().take(PROCESSES_MAX).collect(),
            address: listener.map(|it| it.advertised.to_string()),
        }
    }

    /// Decides by the table above. A duplicate's Fetch is changed into that of a client.
    pub(crate) fn screen(
        &mut self,
        now: Now,
        request: &Request<impl Chunk>,
        body: &mut raft::Request<'_>,
        cluster: &ClusterSettings,
    ) -> Screened {
        let sender = request.body(|reader, version| Provenance::decode(body, reader, version));
        let (Ok(Some(sender)), Some(id)) = (sender, sender_id(body)) else { return Screened::Admitted };
        let (image, peer) = (self.replica.image(), request.client.peer.ip());
        if self.is_second_cluster(now, body, &sender) {
            return Screened::Fatal(format!(
                "node {id} at {peer} has this node as a voter of its cluster, so this node has created a second cluster. Is its disk \
                 mounted? To rebuild it, start it with an empty log directory and without formatting, and name another controller \
                 in controller.quorum.bootstrap.servers or with --join"
            ));
        }
        if body.cluster_id() != image.settings().cluster_id.as_deref() {
            return Screened::Admitted;
        }

        let is_barred = duplicates::is_barred(image, id, &sender.processes);
        if self.has_other_history(body, &sender) {
            if is_due(&mut self.screen.warn_ms[0], now) {
                tracing::error!(
                    "node {id} at {peer} has committed metadata that this node lacks, so they cannot work together: a majority \
                     of the voters was formatted again, or restored from a backup. See \"Controllers without the committed \
                     metadata\" in the manual's recovery page"
                );
            }
            return Screened::Refused(OTHER_HISTORY);
        }
        self.note_forgotten(sender.committed);
        let missing = self.replica.quorum.missing_end();
        self.replica.quorum.learn_committed(now.into(), sender.committed);
        if self.replica.quorum.missing_end() > missing {
            self.screen.witness = Some(id);
        }

        let is_newcomer = sender.processes.first().is_some_and(|it| self.screen.incumbents.is_newcomer(id, *it));
        match body {
            raft::Request::Fetch(fetch) => {
                self.watch_fetch(now, fetch, (sender, is_barred), cluster);
                if is_barred {
                    fetch.replica_state.replica_id = -1;
                }
                Screened::Admitted
            }
            raft::Request::UpdateRaftVoter(_) if is_newcomer && self.replica.quorum.kraft_version() > 0 => {
                Screened::Refused(ErrorCode::RequestTimedOut)
            }
            raft::Request::BeginQuorumEpoch(_) | raft::Request::EndQuorumEpoch(_) => Screened::Admitted,
            _ if is_barred => Screened::Refused(ErrorCode::InvalidVoterKey),
            _ => Screened::Admitted,
        }
    }

    /// Nothing on the empty disk of a first node says that it has had peers, but they keep calling it.
    fn is_second_cluster(&self, now: Now, body: &raft::Request<'_>, sender: &Provenance) -> bool {
        let image = self.replica.image();
        let me = image.settings().node_id;
        let receiver = match body {
            raft::Request::Vote(vote) => vote.voter_id,
            raft::Request::BeginQuorumEpoch(begin) => begin.voter_id,
            _ => return false,
        };
        // A node with topics under a cluster id of its own is established, and the sender has a stale voter.
        let is_established = image.topic_count() > 0 && body.cluster_id() != image.settings().cluster_id.as_deref();
        receiver == me
            && !is_established
            && sender.committed.offset > 0
            && now.mono_ms < self.screen.started_ms + NEW_CLUSTER_MS
            && self.replica.quorum.leader().leader_id == Some(me)
            && !image.is_recovering()
            && image.is_cluster_of(me)
    }

    fn has_other_history(&self, body: &raft::Request<'_>, sender: &Provenance) -> bool {
        let epoch = match body {
            raft::Request::Fetch(fetch) => fetch.topics.first().and_then(|it| it.partitions.first()),
            _ => None,
        };
        let epoch = epoch.map(|partition| partition.current_leader_epoch);
        self.replica.origin.id.zip(sender.origin).is_some_and(|(own, theirs)| own != theirs)
            || epoch.is_some_and(|epoch| self.replica.quorum.leads_without(epoch, sender.committed))
    }

    /// Whether a controller lacks metadata that this node knows to be committed, so that the node cannot follow it.
    pub(crate) fn has_metadata_conflict(&self, now: Now) -> bool {
        self.screen.refused_ms.is_some_and(|refused_ms| now.mono_ms < refused_ms + CONFLICT_MS)
    }

    /// A response has had [`OTHER_HISTORY`].
    pub(super) fn history_refused(&mut self, now: Now) {
        self.screen.refused_ms = Some(now.mono_ms);
        // That there is no controller would be the wrong warning.
        self.warn_ms = now.mono_ms + CONTROLLER_WAIT_MS;
        if is_due(&mut self.screen.warn_ms[1], now) {
            tracing::error!(
                "a controller lacks metadata that this node knows to be committed: a majority of the voters was formatted again, or \
                 restored from a backup. This node keeps its metadata and records, and waits. To go on with them, stop all nodes, \
                 move the log directories of those voters away, and run `ringlog cluster recover` on a controller that kept its \
                 disk. An only voter keeps its directory, and is recovered itself. To give them up, start this node with an empty log directory"
            );
        }
    }

    /// On the leader, looks for a duplicate that is only a controller. Brokers are found by their registrations.
    fn watch_fetch(
        &mut self,
        now: Now,
        fetch: &FetchRequest<'_>,
        (sender, is_barred): (Provenance, bool),
        cluster: &ClusterSettings,
    ) {
        let (quorum, image, id) = (&self.replica.quorum, self.replica.image(), fetch.replica_state.replica_id);
        let position = fetch.topics.first().and_then(|it| it.partitions.first());
        let (Some(&process), Some(position), raft::State::Leader) =
            (sender.processes.first(), position, quorum.state())
        else {
            return;
        };

        let address = sender.address.as_deref().map(duplicates::printable);
        let this = Duplicate { broker_id: id, incarnation_id: process, address };
        let proven = if is_barred {
            Some((this, sender.processes))
        } else if id == image.settings().node_id {
            self.member.processes().all(|own| own != process).then_some((this, Vec::new()))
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
            let silence_ms = cluster.quorum_timeouts.fetch_ms + quorum.slack_ms();
            self.screen.incumbents.handle_fetch(fetch, now.mono_ms, silence_ms).map(|it| (it, Vec::new()))
        };
        if let Some(proven) = proven.filter(|(it, _)| it.address.is_some() && self.screen.proven.len() < PROVEN_MAX) {
            self.screen.proven.insert(proven.0.incarnation_id, proven);
        }
    }

    /// Records the duplicates that have fetched. The active controller itself is none: the operator has recovered the quorum on it.
    pub(super) fn record_duplicates(&mut self, plan: &mut Plan, attempts: &mut Attempts, now_ms: u64) {
        for (duplicate, earlier) in std::mem::take(&mut self.screen.proven).into_values() {
            attempts.bar(plan, duplicate, &earlier, now_ms);
        }
        if self.screen.is_barred {
            duplicates::readmit(plan, &Vec::from_iter(self.member.processes()));
        }
    }

    /// Acts on the refused duplicates in the committed metadata.
    pub(super) fn follow_duplicates(&mut self, now: Now, cluster: &ClusterSettings) {
        let image = self.replica.image();
        let (id, refused) = (image.settings().node_id, image.duplicates());
        let is_barred =
            !refused.is_empty() && duplicates::is_barred(image, id, &Vec::from_iter(self.member.processes()));
        if is_barred && !self.screen.is_barred && !cluster.is_broker {
            tracing::error!(
                "this log directory was refused as a duplicate of controller {id}, so this node does not vote; give each node a \
                 node.id of its own. To replace that controller with this node, stop it, and start this one with an empty log directory"
            );
        }

        // A duplicate registers before it is found.
        let registered = image.members().controllers.get(&id).map(|it| it.incarnation_id);
        if !is_barred && refused.iter().any(|it| Some(it.incarnation_id) == registered) {
            self.register_ms.get_or_insert(0);
        }
        self.screen.is_barred = is_barred;
        self.replica.quorum.abstain(now.into(), is_barred);
    }
}

fn sender_id(request: &raft::Request<'_>) -> Option<i32> {
    Some(match request {
        raft::Request::Fetch(it) => it.replica_state.replica_id,
        raft::Request::Vote(it) => it.topics.first()?.partitions.first()?.replica_id,
        raft::Request::BeginQuorumEpoch(it) => it.topics.first()?.partitions.first()?.leader_id,
        raft::Request::EndQuorumEpoch(it) => it.topics.first()?.partitions.first()?.leader_id,
        // A node sends these only about its own entry.
        raft::Request::AddRaftVoter(it) => it.voter_id,
        raft::Request::RemoveRaftVoter(it) => it.voter_id,
        raft::Request::UpdateRaftVoter(it) => it.voter_id,
        _ => return None,
    })
}

/// Whether a warning is due; it counts as given then.
fn is_due(warn_ms: &mut u64, now: Now) -> bool {
    let is_due = now.mono_ms >= *warn_ms;
    if is_due {
        *warn_ms = now.mono_ms + WARN_AGAIN_MS;
    }
    is_due
}
