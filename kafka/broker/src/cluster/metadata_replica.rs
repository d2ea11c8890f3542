//! A node's replica of the metadata log: the Raft [`Quorum`], and the metadata image built from its committed records.
//!
//! Records stay in memory from their append until they are applied, so they are never read back from disk.

use super::links::IN_PROCESS;
use super::provenance::LogOrigin;
use super::{FoundMetadata, empty_image};
use crate::controller::limits::{DELETION_MS, SNAPSHOT_EVERY_BYTES};
use crate::controller::recovery::awaits_first_election_after_recovery;
use crate::io::Now;
use crate::metadata::features::RINGLOG_VERSION;
use crate::metadata::replay::{Replay, ReplayError};
use crate::metadata::{MetadataImage, snapshot};
use crate::settings::metadata_log::MetadataLogSizes;
use crate::settings::{BrokerSettings, ClusterSettings};
use protocol::Uuid;
use protocol::batch::iter_batches;
use raft::{
    Address, DiskOp, Effect, Endpoints, OffsetAndEpoch, Quorum, Recovery, ReplicaKey, SnapshotReader, Voter, VoterSet,
};
use std::collections::{BTreeSet, VecDeque};
use std::error::Error;
use std::sync::Arc;

impl From<Now> for raft::Now {
    fn from(Now { mono_ms, wall_ms }: Now) -> Self {
        raft::Now { mono_ms, wall_ms }
    }
}

/// The quorum and its committed state. After each call into the quorum, call [`MetadataReplica::poll`] until it returns
/// `None`.
#[derive(Debug)]
pub(crate) struct MetadataReplica {
    pub(crate) quorum: Quorum,
    /// Builds the image from the committed records.
    replay: Replay,
    /// The log's identity, which distinguishes it from the log of another cluster with the same cluster id.
    pub(crate) origin: LogOrigin,
    /// Set only on a controller that starts during a forced recovery (`ringlog cluster recover`): the metadata at the
    /// end of its log, committed or not.
    pub(crate) image_with_recovery: Option<MetadataImage>,
    /// The batches that are not applied to the image yet, each with its end offset.
    unapplied: VecDeque<(i64, Vec<u8>)>,
    /// The image that the controller has already computed for the unapplied batches. Once they are committed, it is
    /// used instead of replaying them.
    pub(crate) planned_image: Option<MetadataImage>,
    /// The part of the leader's snapshot that has been fetched so far.
    incoming_snapshot: Vec<u8>,
    /// The id and size of the newest local snapshot.
    snapshot: (OffsetAndEpoch, usize),
    bytes_since_snapshot: usize,
    bytes_between_snapshots: Option<usize>,
    /// The ids of deleted topics that an earlier snapshot of this process lists. Unlike Kafka's, the image keeps such
    /// ids for a while, so that startup can remove leftover partition directories.
    deleted: Arc<BTreeSet<Uuid>>,
    /// The bytes of metadata records that were applied between the snapshot that `deleted` comes from and the newest
    /// snapshot.
    bytes_since_deleted: usize,
    /// The deleted topics that the snapshot of the previous run lists, and when to forget them.
    inherited_deletions: Option<(Arc<BTreeSet<Uuid>>, u64)>,
    /// A snapshot is due at once, after which the log before it is deleted.
    is_snapshot_forced: bool,
    /// The id of the forced snapshot, while it is being stored.
    forced_snapshot: Option<OffsetAndEpoch>,
}

impl MetadataReplica {
    /// Resumes from the recovered log. `restored` is the log's snapshot, if the caller has already decoded it. For
    /// `log_end_before_loss`, see [`Recovery::with_log_end_before_loss`].
    pub(crate) fn new(
        now: Now,
        settings: &Arc<BrokerSettings>,
        cluster: &ClusterSettings,
        on_disk: &FoundMetadata,
        restored: Option<Replay>,
        log_end_before_loss: OffsetAndEpoch,
    ) -> Result<Self, Box<dyn Error>> {
        let (mut replay, mut validated_snapshot, mut snapshot) =
            (Replay::new(empty_image(settings)), raft::Snapshot::default(), Default::default());
        if let Some((id, bytes)) = &on_disk.snapshot {
            (validated_snapshot, snapshot) = (SnapshotReader::new(*id).read(bytes)?.finish()?, (*id, bytes.len()));
            // The bootstrap snapshot, at offset 0, is not applied. The first leader copies what is needed from it into
            // the log.
            if id.offset > 0 && (restored.is_none() || cfg!(debug_assertions)) {
                replay.restore(id.offset, bytes)?;
            }
            if let Some(restored) = restored.map(|it| it.rebased(&empty_image(settings))) {
                debug_assert_eq!(restored.image(), replay.image(), "`rebase` misses an effect of the settings");
                replay = restored;
            }
        }
        let mut recovery = Recovery::new(on_disk.state, validated_snapshot, on_disk.log_start)?
            .with_log_end_before_loss(log_end_before_loss);
        recovery.replay(&on_disk.log)?;
        let mut config = config(settings, cluster)?;
        if !cluster.has_quorum_address() {
            make_only_voter(&mut config, settings, recovery.voters())?;
        }
        let recovered = cluster.controller.as_ref().and_then(|_| recovered_image(&replay, &on_disk.log));
        if recovered.as_ref().is_some_and(|image| awaits_first_election_after_recovery(image, settings.node_id)) {
            recovery = recovery.with_candidacy_suspended();
        }
        let quorum = Quorum::new(now.into(), config, recovery)?;
        let inherited = Some(replay.image().deleted()).filter(|ids| !ids.is_empty());
        let inherited = inherited.map(|ids| (Arc::clone(ids), now.mono_ms + DELETION_MS));
        let mut replica = Self {
            quorum,
            replay,
            origin: LogOrigin::default(),
            image_with_recovery: recovered,
            unapplied: VecDeque::new(),
            planned_image: None,
            incoming_snapshot: Vec::new(),
            snapshot,
            bytes_since_snapshot: 0,
            bytes_between_snapshots: MetadataLogSizes::of(settings).bytes_between_snapshots,
            deleted: Arc::default(),
            bytes_since_deleted: 0,
            inherited_deletions: inherited,
            is_snapshot_forced: false,
            forced_snapshot: None,
        };
        replica.buffer_unapplied(&on_disk.log);
        if let Some(id) = on_disk.snapshot.as_ref().and_then(|(_, bytes)| snapshot::origin(bytes)) {
            replica.origin = LogOrigin::new(Some(id));
        }
        Ok(replica)
    }

    /// The image of the committed metadata.
    pub(crate) fn image(&self) -> &MetadataImage {
        self.replay.image()
    }

    /// Whether the committed records end within a metadata transaction (KIP-868).
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.replay.is_in_transaction()
    }

    /// The active controller, if one is known.
    pub(crate) fn controller(&self) -> Option<(i32, Address)> {
        let id = self.quorum.leader().leader_id?;
        if id == self.image().settings().node_id {
            return Some((id, IN_PROCESS));
        }
        Some((id, self.configured_address(id).or(self.quorum.leader_address())?.clone()))
    }

    /// Where a request for `address` goes. `controller.quorum.voters` overrides the log, so that all voters can be
    /// moved at once.
    pub(crate) fn route<'a>(&'a self, address: &'a Address, listener: &str) -> &'a Address {
        let voter = self.quorum.voters().iter().find(|voter| voter.endpoints.address(listener) == Some(address));
        voter.and_then(|voter| self.configured_address(voter.key.id)).unwrap_or(address)
    }

    fn configured_address(&self, id: i32) -> Option<&Address> {
        self.image().settings().cluster().voters.get(&id)
    }

    /// The quorum's next effect. Any changes to the records that it reports have already been applied.
    pub(crate) fn poll(&mut self, now: Now) -> Result<Option<Effect>, ReplayError> {
        let Some(effect) = self.quorum.poll_effect() else { return Ok(None) };
        match &effect {
            Effect::Disk(DiskOp::Append(batches)) => self.buffer_unapplied(batches),
            Effect::Disk(DiskOp::Truncate(_)) if marks::injected_bug!("quorum: apply truncated records") => {}
            Effect::Disk(DiskOp::Truncate(offset)) => self.unapplied.retain(|(end, _)| end <= offset),
            Effect::Disk(DiskOp::Reset(_)) => self.unapplied.clear(),
            Effect::Disk(DiskOp::WriteSnapshot { position, bytes }) => {
                self.incoming_snapshot.truncate(*position as usize);
                self.incoming_snapshot.extend(bytes);
            }
            Effect::Leader(_) => self.planned_image = None,
            Effect::Committed(offset) => {
                if let Some(planned) = self.planned_image.take_if(|it| it.end_offset() <= *offset) {
                    self.adopt_planned_image(planned)?;
                }
                while let Some((_, batch)) = self.unapplied.pop_front_if(|(end, _)| *end <= *offset) {
                    let was_finalized = self.image().features().contains_key(RINGLOG_VERSION);
                    self.bytes_since_snapshot += self.replay.batches(&batch)?;
                    // A Kafka controller exits when it replays a feature level that it does not support, even if a
                    // later record removes that level. So once Ringlog's own feature has been disabled for a migration
                    // back to Kafka, replace the log with a snapshot.
                    if was_finalized && !self.image().features().contains_key(RINGLOG_VERSION) {
                        self.force_snapshot();
                    }
                }
                self.on_records_applied(now)?;
            }
            Effect::LoadSnapshot(id) => {
                marks::reached!("quorum: a node took its leader's snapshot");
                let bytes = std::mem::take(&mut self.incoming_snapshot);
                self.replay = Replay::new(empty_image(self.image().settings()));
                self.replay.restore(id.offset, &bytes)?;
                self.origin = LogOrigin::new(snapshot::origin(&bytes));
                (self.snapshot, self.bytes_since_snapshot) = ((*id, bytes.len()), 0);
                self.on_records_applied(now)?;
            }
            _ => {}
        }
        Ok(Some(effect))
    }

    fn adopt_planned_image(&mut self, planned: MetadataImage) -> Result<(), ReplayError> {
        // Fall back to replaying the records if the features or the deleted topics differ: only a replay reacts to a
        // lowered feature level, and only this replica's image forgets the ids of deleted topics.
        let own = self.image();
        if !self.replay.supports_all_records()
            || (own.features(), own.deleted()) != (planned.features(), planned.deleted())
        {
            return Ok(());
        }
        if cfg!(debug_assertions) {
            let mut batches = self.unapplied.iter().take_while(|(end, _)| *end <= planned.end_offset());
            batches.try_for_each(|(_, batch)| self.replay.batches(batch).map(drop))?;
            assert_eq!(self.image(), &planned, "the controller's image differs from a replay of its records");
        }
        self.replay = Replay::new(planned);
        Ok(())
    }

    fn buffer_unapplied(&mut self, batches: &[u8]) {
        // A node without any controller address is a quorum by itself. Its log gets an identity (`origin`) only once a
        // controller address is configured.
        if self.image().settings().cluster().has_quorum_address() {
            iter_batches(batches).flatten().for_each(|batch| self.origin.observe_batch(&batch));
        }
        let new = iter_batches(batches).flatten().filter(|batch| batch.next_offset() > self.replay.next_offset());
        self.unapplied.extend(new.map(|batch| (batch.next_offset(), batch.bytes().to_vec())));
    }

    fn on_records_applied(&mut self, now: Now) -> Result<(), ReplayError> {
        self.replay.check_no_unknown_records()?;
        self.quorum.handle_applied(now.into(), self.replay.next_offset());
        Ok(())
    }

    /// Makes a snapshot due at once, after which the log before that snapshot is deleted.
    pub(crate) fn force_snapshot(&mut self) {
        self.is_snapshot_forced = true;
    }

    /// Returns a snapshot to store, if enough has changed since the last one.
    pub(crate) fn take_snapshot(&mut self) -> Option<(OffsetAndEpoch, Vec<u8>)> {
        let bytes_between = self.bytes_between_snapshots.unwrap_or(self.snapshot.1.max(SNAPSHOT_EVERY_BYTES));
        let is_due = self.bytes_since_snapshot >= bytes_between;
        if !(is_due || self.is_snapshot_forced) || self.is_in_transaction() || !self.replay.supports_all_records() {
            return None;
        }
        let end_offset = self.image().end_offset();
        let newest =
            Some(self.snapshot.0).filter(|id| id.offset == end_offset && end_offset > 0 && self.is_snapshot_forced);
        let id = newest.or_else(|| Some(self.quorum.snapshot_header(end_offset, 0)?.0))?;
        if std::mem::take(&mut self.is_snapshot_forced) {
            self.forced_snapshot = Some(id);
        }

        // At startup, a single-node cluster imports any partition directory of an unknown topic, which would resurrect
        // a deleted topic whose id it has forgotten. So it keeps deleted ids for `SNAPSHOT_EVERY_BYTES` of metadata
        // records, however often snapshots are taken.
        self.bytes_since_deleted += std::mem::take(&mut self.bytes_since_snapshot);
        if self.image().has_peers() || self.bytes_since_deleted >= SNAPSHOT_EVERY_BYTES {
            if self.is_every_log_dir_online() {
                self.replay.forget_deleted(&self.deleted);
            }
            (self.deleted, self.bytes_since_deleted) = (Arc::clone(self.image().deleted()), 0);
        }
        Some((id, self.encode(self.image())))
    }

    /// Forgets the topics that earlier runs deleted, once startup has had time to remove their directories. An id is
    /// normally dropped two snapshots after the deletion. A node that always restarts before then would otherwise keep
    /// the id of every topic that it ever deleted.
    pub(crate) fn drop_topic_ids_deleted_before_startup(&mut self, now: Now) {
        let Some((ids, due_ms)) = self.inherited_deletions.take() else { return };
        if !self.is_every_log_dir_online() {
            self.inherited_deletions = Some((ids, now.mono_ms + DELETION_MS));
        } else if now.mono_ms < due_ms {
            self.inherited_deletions = Some((ids, due_ms));
        } else {
            self.replay.forget_deleted(&ids);
        }
    }

    /// A broker that is down or has an offline log directory needs the ids of deleted topics to remove their directories.
    fn is_every_log_dir_online(&self) -> bool {
        let image = self.image();
        image.settings().log_dirs.iter().all(|dir| !dir.is_offline)
            && image.brokers().into_iter().all(|id| image.is_unfenced(id))
    }

    /// A snapshot that lets the next startup skip the replay, unless the newest one already does.
    pub(crate) fn last_snapshot(&self) -> Option<(OffsetAndEpoch, Vec<u8>)> {
        let (id, _) =
            self.quorum.snapshot_header(self.image().end_offset(), 0).filter(|_| !self.is_in_transaction())?;
        (id > self.snapshot.0 && self.replay.supports_all_records()).then(|| (id, self.encode(self.image())))
    }

    /// A snapshot of the metadata at the end of the log, committed or not.
    pub(crate) fn snapshot_of_whole_log(&self) -> Option<Vec<u8>> {
        let mut replay = self.replay.clone();
        self.unapplied.iter().try_for_each(|(_, batch)| replay.batches(batch).map(drop)).ok()?;
        Some(self.encode(&replay.finish().ok()?))
    }

    fn encode(&self, image: &MetadataImage) -> Vec<u8> {
        snapshot::encode_with_origin(image, self.origin.id)
    }

    /// Records that a snapshot is durable. The log is retained from the previous snapshot on, for followers that lag
    /// slightly.
    pub(crate) fn snapshot_stored(&mut self, id: OffsetAndEpoch, size_bytes: u64) {
        self.quorum.handle_snapshot_written(id, size_bytes);
        if id > self.snapshot.0 {
            self.quorum.delete_before(std::mem::replace(&mut self.snapshot, (id, size_bytes as usize)).0);
        }
        if self.forced_snapshot.take_if(|it| *it == id).is_some() {
            self.quorum.delete_before(id);
        }
    }
}

/// The image after replaying `log` on the `restored` snapshot, if a forced recovery is in progress in it.
fn recovered_image(restored: &Replay, log: &[u8]) -> Option<MetadataImage> {
    // Search for the config key of a recovery first, so that an ordinary startup does not replay the log twice.
    let key = crate::metadata::recovery::KEY.as_bytes();
    if !restored.image().is_recovering() && !log.windows(key.len()).any(|it| it[0] == key[0] && it == key) {
        return None;
    }
    let mut replay = restored.clone();
    replay.batches(log).ok()?;
    replay.image().is_recovering().then(|| replay.image().clone())
}

fn config(settings: &BrokerSettings, cluster: &ClusterSettings) -> Result<raft::Config, raft::VotersError> {
    let listener = cluster.controller_listener_name.as_str();
    let own = Vec::from_iter(settings.controller_listeners());
    let own = own.iter().map(|(name, it)| (*name, it.advertised.host.as_str(), it.advertised.port));
    let voter = |(id, at): (&i32, &Address)| {
        Ok(Voter {
            key: ReplicaKey { id: *id, directory_id: Uuid::ZERO },
            endpoints: Endpoints::new([(listener, at.host.as_str(), at.port)])?,
            kraft_versions: 0..=0,
        })
    };
    let voters = cluster.voters.iter().map(voter).collect::<Result<Vec<_>, _>>()?;
    let mut timeouts = cluster.quorum_timeouts;
    // Followers receive their leader's responses at the same time. Stagger their timeouts, or they would split the
    // vote.
    timeouts.fetch_ms += u64::from(settings.node_id.unsigned_abs() % 7) * timeouts.fetch_ms / 25;
    Ok(raft::Config {
        cluster_id: settings.cluster_id.clone().unwrap_or_default(),
        local: ReplicaKey {
            id: settings.node_id,
            directory_id: cluster.directory_ids.get(cluster.metadata_directory).copied().unwrap_or_default(),
        },
        listener: listener.to_owned(),
        endpoints: Endpoints::new(own)?,
        static_voters: if voters.is_empty() || cluster.voters_are_in_log {
            VoterSet::default()
        } else {
            VoterSet::new(voters)?
        },
        bootstrap_servers: cluster
            .bootstrap_servers
            .iter()
            .chain(cluster.voters.values().filter(|_| cluster.voters_are_in_log))
            .cloned()
            .collect(),
        auto_join: cluster.auto_join && !cluster.is_broker,
        // Whether the first election requires the votes of all voters.
        founds_unanimously: cluster.founds_unanimously,
        fetch_bytes_max: cluster.quorum_fetch_max_bytes,
        timeouts,
        seed: settings.incarnation,
    })
}

/// Configures the quorum of a node without a controller listener. `logged` are the voters in its log, if any.
fn make_only_voter(
    config: &mut raft::Config,
    settings: &BrokerSettings,
    logged: &VoterSet,
) -> Result<(), raft::VotersError> {
    // No other node checks the directory id, and a restored meta.properties must not cost the only voter its vote.
    config.local.directory_id = logged.by_id(settings.node_id).map_or(Uuid([0xff; 16]), |voter| voter.key.directory_id);

    // DescribeQuorum shows the first client listener.
    let endpoints = settings.listeners.first().and_then(|listener| {
        let (host, port) = listener.endpoint(listener.bind);
        Endpoints::new([(listener.name.as_str(), host.as_str(), port)]).ok()
    });
    let key = ReplicaKey { id: settings.node_id, directory_id: Uuid::ZERO };
    config.static_voters =
        VoterSet::new(vec![Voter { key, endpoints: endpoints.unwrap_or_default(), kraft_versions: 0..=0 }])?;
    Ok(())
}
