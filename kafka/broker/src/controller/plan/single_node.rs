//! A single-node cluster: how its broker registers, and what changes when it grows.

use super::features::MIN_ISR;
use super::{Layout, Plan, auto_topic};
use crate::config::remote::EVER_TIERED;
use crate::config::resource::ResourceType;
use crate::config::{Source, Values, topic};
use crate::metadata::batches::{Batches, NO_TIMESTAMP};
use crate::metadata::features::{self, DIRECTORIES_SINCE, ELR_SINCE, ELR_VERSION};
use crate::metadata::image::{LOST_DIRECTORY, UNASSIGNED_DIRECTORY};
use crate::metadata::quorum::QuorumState;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage, SHARE_STATE_TOPIC, record};
use protocol::Uuid;
use protocol::messages::metadata_records::BrokerEndpoint;
use protocol::messages::{PartitionChangeRecord, RegisterBrokerRecord};

impl Plan {
    /// Registers this node's broker, unfenced and as the leader of all partitions, unless the cluster has another node.
    ///
    /// The previous process has exited, since this one holds its log directories, and no other replica can be ahead. So there is no
    /// session to wait for, and no election to hold.
    pub(crate) fn register_single_node_broker(&mut self, incarnation_id: Uuid) {
        let before = self.image.clone();
        let (settings, me) = (before.settings(), before.settings().node_id);
        let can_replicate = settings.has_inter_broker_listener();
        let is_registered = before.broker(me).is_some_and(|own| own.incarnation_id == incarnation_id);
        if is_registered || before.has_peers() || (can_replicate && before.partitions().any(|it| it.replicas != [me])) {
            return;
        }

        self.push(
            RegisterBrokerRecord { incarnation_id, broker_epoch: self.next_offset(), ..registration(&before) }.into(),
        );
        self.add_first_users();

        // A follower region may have fetched records that a crash has lost, and a share group may have acknowledged
        // them. Both detect the loss by the new leader epoch.
        let needs_epoch = can_replicate || before.topic(SHARE_STATE_TOPIC).is_some();
        self.records.reserve(if needs_epoch { before.partitions().count() } else { 0 });
        // A tiered partition's manifest needs a new epoch too. It fences the previous process's writes, and marks its
        // uploads as orphans.
        let is_tiered = |id| before.topic_by_id(id).is_some_and(|topic| topic.overrides.contains_key(EVER_TIERED));
        for own in before
            .partitions()
            .filter(|it| it.leader != me || it.replicas != [me] || needs_epoch || is_tiered(it.topic_id))
        {
            let change = PartitionChangeRecord {
                topic_id: own.topic_id,
                partition_id: own.partition_id,
                leader: me,
                isr: (own.isr != [me]).then(|| vec![me]),
                replicas: (own.replicas != [me]).then(|| vec![me]),
                directories: (own.directories == [LOST_DIRECTORY]).then(|| vec![UNASSIGNED_DIRECTORY]),
                eligible_leader_replicas: own.eligible_leader_replicas.as_ref().map(|_| Vec::new()),
                last_known_elr: own.last_known_elr.as_ref().map(|_| Vec::new()),
                ..PartitionChangeRecord::default()
            };
            self.push(change.into());
        }
    }

    /// Before a second broker registers, copies the only broker's retention settings to the cluster-wide default if
    /// they retain more than the built-in default. Otherwise a new replica would delete those records, and make the
    /// others delete them once it leads.
    pub(super) fn copy_retention_to_cluster_defaults(&mut self) {
        let before = self.image.clone();
        if before.brokers() != [before.settings().node_id] || before.topics().all(|topic| topic.internal) {
            return;
        }

        let no_overrides = Values::new();
        for key in topic::RETENTION.iter().filter_map(|name| topic::find(name)) {
            let (value, source) = before.layers().topic_value(key, &no_overrides);
            let retains_more = match value.trim().parse::<i64>() {
                Ok(ms) => ms < 0 || key.default.parse().is_ok_and(|default: i64| ms > default),
                Err(_) => !value.contains("delete"),
            };
            if retains_more && matches!(source, Source::Static | Source::DynamicBroker) {
                let name = key.synonyms[0].key;
                self.push(record::config(ResourceType::Broker, "", name, Some(value.trim())));
                self.warn(format!(
                    "{name}={value} is now the cluster-wide default, so that new brokers retain this node's records. It overrides \
                     their files. To undo that: ringlog configs unset broker default {name}"
                ));
            }
        }
    }

    /// Makes the only broker's `min.insync.replicas` cluster-wide before a peer registers, as eligible leader replicas require.
    /// Until then the controller and the leader read the same settings, so the operator may set it anywhere.
    pub(super) fn copy_min_isr_to_cluster_defaults(&mut self) {
        if !self.image.has_elr() {
            return;
        }
        let before = self.image.clone();
        if let [only] = before.brokers()[..]
            && let Some(value) = before.configs(ResourceType::Broker, &only.to_string()).and_then(|it| it.get(MIN_ISR))
        {
            self.push(record::config(ResourceType::Broker, "", MIN_ISR, Some(value)));
        }
        self.pin_min_isr();
        if let Some(value) =
            self.image.layers().cluster.get(MIN_ISR).filter(|it| before.layers().cluster.get(MIN_ISR) != Some(it))
        {
            tracing::info!("{MIN_ISR}={value} is now the cluster-wide default, which overrides the nodes' files");
        }
    }

    /// Gives the internal topics that a single node created their configured replication factor, once there are enough brokers.
    pub(super) fn replicate_internal_topics(&mut self) {
        let before = self.image.clone();
        let mut brokers = before.brokers();
        if !brokers.iter().all(|id| before.is_ringlog(*id)) {
            return;
        }
        let leaving = before.leaving_brokers();
        brokers.retain(|id| before.is_active(*id) && !before.is_fully_cordoned(*id) && !leaving.contains(id));

        let mut started = Vec::new();
        for topic in INTERNAL_TOPICS.iter().filter_map(|name| before.topic(name)) {
            let Layout::Count { replication_factor: Some(factor @ 2..), .. } = auto_topic(&before, &topic.name).layout
            else {
                continue;
            };
            let factor = usize::from(factor.unsigned_abs());
            if brokers.len() < factor {
                continue;
            }

            // A rebalance may have spread the single replicas over the brokers, or be moving them now.
            for (index, partition) in topic.partitions.iter().enumerate() {
                let first = partition.leader;
                if partition.replicas.len() != partition.removing_replicas.len() + 1 || !brokers.contains(&first) {
                    continue;
                }

                tracing::info!("{}-{index}: raising the replication factor from 1 to {factor}", topic.name);
                let others = brokers.iter().filter(|id| **id != first).cycle().skip(index).take(factor - 1);
                let mut target: Vec<i32> = [&first].into_iter().chain(others).copied().collect();
                // Preferred leader elections then spread the coordinators.
                target.rotate_left(index % factor);
                match self.reassign(partition, &target) {
                    Ok(()) => started.push(partition.clone()),
                    Err(reason) => self.warn(format!("{}-{index} keeps one replica: {reason}", topic.name)),
                }
            }
        }
        self.add_manual_moves(&started);
    }
}

/// The metadata with which a single node starts to accept peers; `None` if its settings have no controller listener.
pub fn shared_image(private: MetadataImage) -> Option<MetadataImage> {
    let (settings, cluster) = (private.settings(), private.settings().cluster());
    let (at, directory) =
        (&cluster.controller.as_ref()?.advertised, cluster.directory_ids.get(cluster.metadata_directory)?);
    let mut quorum =
        QuorumState::single_voter(settings.node_id, *directory, &cluster.controller_listener_name, &at.host, at.port);
    quorum.epoch = private.quorum().epoch;

    // Features that were inherited from Kafka have had no effect here, and no new node could register with them.
    let mut plan = Plan::new(private.clone().with_quorum(quorum));
    for (name, _) in private.levels().filter(|(name, level)| !features::has(features::finalizable(), name, *level)) {
        plan.push(record::feature(name, 0));
    }
    if private.metadata_version() >= ELR_SINCE {
        plan.push(record::feature(ELR_VERSION, 1));
    }

    // A node sets this itself for Kafka's records if it does not know their retention. New nodes must not expire them either.
    const RETENTION: &str = "log.retention.ms";
    if settings.statics.get(RETENTION).is_some_and(|ms| ms == "-1") && !private.layers().cluster.contains_key(RETENTION)
    {
        plan.push(record::config(ResourceType::Broker, "", RETENTION, Some("-1")));
    }
    Some(plan.image)
}

/// The batch that makes a single node's `min.insync.replicas` cluster-wide, as Kafka expects. `None` if nothing
/// changes.
pub fn min_isr_batch(image: &MetadataImage) -> Option<Vec<u8>> {
    let mut plan = Plan::new(image.clone());
    plan.copy_min_isr_to_cluster_defaults();
    (!plan.records.is_empty()).then(|| {
        let mut out = Batches::new(image.end_offset(), image.quorum().epoch, NO_TIMESTAMP);
        out.data(plan.records, image.metadata_version());
        out.bytes
    })
}

/// The registration of this node's broker: unfenced, and without a broker epoch or incarnation id.
pub(crate) fn registration(image: &MetadataImage) -> RegisterBrokerRecord<'static> {
    let settings = image.settings();
    let end_points = settings.listeners.iter().map(|listener| {
        let (host, port) = listener.endpoint(listener.bind);
        let security_protocol = settings.security.protocol(&listener.name) as i16;
        BrokerEndpoint { name: listener.name.clone().into(), host: host.into(), port, security_protocol }
    });
    let directories = settings.cluster().directory_ids.iter().enumerate().filter(|(at, id)| {
        image.metadata_version() >= DIRECTORIES_SINCE && !id.is_zero() && settings.is_for_partitions(*at)
    });

    RegisterBrokerRecord {
        broker_id: settings.node_id,
        end_points: end_points.collect(),
        features: features::of_broker_with(&settings.statics).collect(),
        rack: settings.rack.clone().map(Into::into),
        fenced: false,
        log_dirs: directories.map(|(_, id)| *id).collect(),
        ..RegisterBrokerRecord::default()
    }
}
