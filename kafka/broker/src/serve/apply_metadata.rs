//! Applies a new metadata image to a shard: opens, reconfigures and removes its replicas, like Kafka's
//! `BrokerMetadataPublisher`.
//!
//! Shard 0 builds each image from the committed metadata log, and publishes it to the other shards.

use crate::Broker;
use crate::controller::CONTROLLER;
use crate::controller::elect::is_dispensable;
use crate::controller::plan::rebuild::warn_of_disabled_retention;
use crate::controller::producer_ids::Block;
use crate::log_dirs::DirId;
use crate::metadata::health::DirHealth;
use crate::metadata::image::{LOST_DIRECTORY, UNASSIGNED_DIRECTORY, diff_of_shard, directory_of};
use crate::metadata::shadow::is_shadow_name;
use crate::metadata::{Change, MetadataImage, PartitionChange, ShardMap, TopicImage};
use crate::partition::PartitionKey;
use crate::partition::lifecycle::configs::{Retention, log_config};
use crate::partition::produce::compressed::CompressedBatchRules;
use crate::partition::produce::schema_feed::SchemaFeed;
use crate::partition::produce::validate::AppendRules;
use crate::serve::host::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::store::{DirChoice, NewLog, Storage};
use protocol::Uuid;
use std::sync::Arc;

/// What the partitions of a topic have in common, resolved once for all of them.
struct TopicTemplate {
    spec: NewLog,
    rules: AppendRules,
    compressed: CompressedBatchRules,
}

impl TopicTemplate {
    fn of(image: &MetadataImage, topic: &TopicImage) -> TopicTemplate {
        let (name, settings) = (String::from(&*topic.name), log_config(image, topic));
        let spec = NewLog { topic: name, topic_id: topic.id.0, partition: 0, config: settings, dir: DirChoice::Any };
        TopicTemplate {
            spec,
            rules: AppendRules::of(&topic.settings),
            compressed: CompressedBatchRules::of(image, topic),
        }
    }
}

impl<S: Storage> Broker<S> {
    /// Sets the assignment of partitions to shards with which the logs were recovered. Call it before
    /// [`Broker::start`].
    pub fn adopt_shard_map(&mut self, map: Arc<ShardMap>) {
        assert!(!self.has_image, "partitions cannot change their shard");
        self.cluster.has_shard_map = true;
        self.image = Arc::new(self.image.with_shard_map(map));
    }

    /// This shard's link to the node's schema registry.
    #[doc(hidden)]
    pub fn schema_feed(&self) -> &Arc<SchemaFeed> {
        &self.partitions.schema_feed
    }

    /// Makes `image` this shard's metadata, and creates, reconfigures and deletes its replicas to match.
    pub fn apply_image(&mut self, image: Arc<MetadataImage>) {
        self.partitions.schema_feed.set_image(&image);
        let changes = diff_of_shard(&self.image, &image, self.shard, self.shard_count);
        let old = std::mem::replace(&mut self.image, image);

        // Replication stays disabled, and costs nothing, until some replica may have a peer.
        let is_replicated =
            |it: &PartitionChange| it.topic.partition(it.partition).is_some_and(|it| it.replicas.len() > 1);
        // A follower region and a backup both start rounds (`region::rounds`). Without an inter-broker listener, it can
        // only be a backup.
        let may_have_follower = self.image.round().is_some() && self.settings.has_inter_broker_listener();
        let has_other_region = may_have_follower || self.image.region_role().follows();
        if self.image.has_peers() || has_other_region || changes.iter().any(is_replicated) {
            self.partitions.enable_replication();
        }

        self.apply_image_to_coordinators(&old);
        self.fetch_sessions.apply_image(&old, &self.image);
        if self.shard == CONTROLLER {
            crate::access::warn_of_ignored_denials(&old, &self.image);
        }
        self.connections.follow_brokers(&old, &self.image, self.now.mono_ms);
        self.partitions.handle_stray_logs(&self.image);
        if !self.image.has_same_broker_configs(&old) {
            self.partitions.apply_broker_configs(&old, &self.image);
            if self.shard == CONTROLLER {
                self.effects.push_back(Effect::Reconfigured);
            }
        }

        // The restored logs may contain producer ids from the block that this shard reserved before the restore.
        if self.image.is_restoring() {
            self.producer_ids.block = Block::default();
        }

        self.partitions.with_regions(|regions| regions.apply_baselines(&self.image));
        self.partitions.permits_expiry = self.image.permits_expiry();
        self.partitions.producer_memory.expiration_ms = self.image.layers().broker_parsed("producer.id.expiration.ms");
        self.partitions.bucket.stream_interval_ms = self.image.stream_interval_ms(self.shard_count);
        self.partitions.bucket.apply_image(&self.image, self.now.mono_ms);
        self.partitions.apply_remote_settings(self.has_image.then_some(&*old), &self.image);
        self.apply_partition_changes(&old, changes);
        self.relay.apply_image(self.has_image.then_some(&*old), &self.image, self.now.mono_ms);

        // Cluster-wide retention rules apply to unchanged partitions too.
        if self.has_image && Retention::of(&self.image) != Retention::of(&old) {
            for key in Vec::from_iter(self.partitions.keys().copied()) {
                if let Some(topic) = self.image.topic_by_id(key.topic) {
                    self.partitions.apply_topic_config(&self.image, key, topic);
                }
            }
        }

        self.apply_image_to_cluster(&old);
        if !std::mem::replace(&mut self.has_image, true) {
            self.partitions.store_mut().forget_absent_logs();
            if self.shard == CONTROLLER {
                warn_of_disabled_retention(&self.image);
            }
            // Without peers, no election or ISR change waits for the replica check, so the periodic one is enough.
            self.partitions.needs_replica_check &= self.partitions.has_peers;
        }
        self.drive_idle_fetches();
    }

    /// Opens, updates or removes this broker's replica of each changed partition.
    fn apply_partition_changes(&mut self, old: &MetadataImage, changes: Vec<PartitionChange>) {
        // The changes are grouped by topic, so consecutive ones share a template.
        let mut last: Option<TopicTemplate> = None;
        for PartitionChange { topic, partition, what } in changes {
            last.take_if(|template| template.spec.topic_id != topic.id.0);
            let template = last.get_or_insert_with(|| TopicTemplate::of(&self.image, &topic));
            let key = PartitionKey { topic: topic.id, index: partition };
            if let Some(state) = topic.partition(partition).filter(|it| it.leader == self.settings.node_id)
                && let Some(before) = old.partition(key)
            {
                self.replication_counters.count_isr_change(before, state);
            }
            // A controller may have a broker's id by mistake. It must not lead or acknowledge in that broker's name.
            let is_wanted = self.settings.cluster().is_broker
                && what != Change::Removed
                && self.partitions.is_assigned(&topic, partition);

            self.partitions.apply_election_history(&self.image, key);
            let was_leader = topic.internal && self.partitions.leads(&key);
            match (is_wanted, self.partitions.is_open(&key)) {
                (true, false) => self.create_partition(key, &topic, template),
                (true, true) => {
                    self.partitions.apply_topic_config(&self.image, key, &topic);
                    self.partitions.apply_partition_state(key, &topic, template.compressed);
                }
                (false, _) => self.partitions.apply_removal(&self.image, key),
            }

            // The leader may have changed, so the replica may need another fetcher.
            if self.partitions.has_peers {
                self.cluster.fetchers.reassign(key);
            }
            if topic.internal && was_leader != self.partitions.leads(&key) {
                self.load_or_unload_coordinator(&topic.name, key);
            }
            self.drain_partitions();
        }
    }

    /// Applies `image` to this shard and sends it to all others. Each replies with `ImageApplied`.
    pub fn publish_image(&mut self, image: &Arc<MetadataImage>) {
        let image = self.with_owners(image);
        self.apply_image(Arc::clone(&image));
        self.effects.push_back(Effect::MetadataPublished);
        self.broadcast(|| ShardMessage::Image(Arc::clone(&image)));
    }

    /// Sends the first image to the other shards before this one applies it, so that all open their partitions in
    /// parallel.
    pub(super) fn send_first_image(&mut self, image: &Arc<MetadataImage>) {
        let image = self.with_owners(image);
        self.broadcast(|| ShardMessage::Image(Arc::clone(&image)));
        assert!(self.cluster.first_image.replace(image).is_none(), "there is one first image");
        self.cluster.wake_ms = 0;
    }

    /// Runs before the next message or tick: other shards rely on shard 0 having every image that they have.
    #[cold]
    pub(super) fn apply_first_image(&mut self, image: Arc<MetadataImage>) {
        self.apply_image(image);
        self.effects.push_back(Effect::MetadataPublished);
        self.cluster.shard_applied(self.shard, self.image.end_offset());
    }

    /// Assigns the image's new partitions to shards. Existing ones keep their owners.
    fn with_owners(&self, image: &Arc<MetadataImage>) -> Arc<MetadataImage> {
        if !self.cluster.has_shard_map || self.shard_count == 1 {
            return Arc::clone(image);
        }
        Arc::new(image.with_owners_after(&self.image, self.shard_count))
    }

    /// Opens this broker's replica of a partition, with its recovered log or a new one.
    fn create_partition(&mut self, key: PartitionKey, topic: &TopicImage, template: &mut TopicTemplate) {
        let spec = &mut template.spec;
        (spec.partition, spec.dir) = (key.index, self.choose_log_dir(key, &topic.name));

        // If a log that storage once had is missing, storage reports it as lost. That is wrong for a replica that was
        // reassigned away and now returns.
        let was_moved = topic.partition(key.index).is_some_and(|state| is_dispensable(state, self.settings.node_id));

        // It is also wrong for a topic that a follower region re-creates under the same id, and for a shadow topic
        // (`metadata::shadow`) before the first baseline is stored, when nothing relies on it yet.
        let is_recreated =
            (self.has_image && !topic.internal) || (is_shadow_name(&topic.name) && self.image.baselines() == Some(0));
        if was_moved || (is_recreated && self.image.region_role().follows()) {
            self.partitions.store_mut().forget_lost_log(spec);
        }

        // Log an error if the only complete copy is in a log directory that this node no longer has.
        if let Some(state) = topic.partition(key.index).filter(|it| self.image.awaits_own_directory(it)) {
            if self.image.awaits_only_directories(state) {
                tracing::error!(
                    "{}-{} stays offline: its last complete replica is in a log directory that this node had before. Restart the \
                     node with that directory, or give up its records with an unclean leader election",
                    topic.name,
                    key.index
                );
            }
        } else if let (Some(state), Some(cluster)) = (topic.partition(key.index), &self.settings.cluster)
            && let [directory] = state.directories[..]
            && ![Uuid::ZERO, UNASSIGNED_DIRECTORY, LOST_DIRECTORY].contains(&directory)
            && !cluster.directory_ids.contains(&directory)
            && spec.dir != DirChoice::Offline
        {
            let effect =
                if self.partitions.has_recovered_log(&key) { "may be an outdated copy" } else { "restarts empty" };
            tracing::error!(
                "{}-{} {effect}: its only replica was in a directory with directory.id={directory}, which this node lacks",
                topic.name,
                key.index
            );
        }

        let epoch = topic.partition(key.index).map_or(0, |partition| partition.leader_epoch);
        self.partitions.open(&self.image, key, topic, spec, template.rules, epoch);
        self.partitions.apply_partition_state(key, topic, template.compressed);
        self.partitions.apply_election_history(&self.image, key);
        self.hanging_transactions.suspect(&self.partitions, topic, key);

        // Quiesce the new partition while its state is in the CPU cache. With peers, the replica check must see it once
        // first.
        if self.has_image && !self.partitions.has_peers {
            self.partitions.try_quiesce(key, &self.image, self.settings.cluster());
        }
    }

    /// Sets a damaged or outdated replica aside, and creates an empty one that replicates from the leader.
    pub(super) fn replace_replica(&mut self, key: PartitionKey) {
        let Some(topic) = self.image.topic_by_id(key.topic).cloned() else { return };
        marks::reached!("follower: a damaged replica was re-replicated");
        tracing::warn!(
            "{}-{} is re-replicated from its leader. The old directory ends in -stray; remove it with `ringlog strays delete` once the \
             replica is in sync, unless you need records from it that an unclean election has lost",
            topic.name,
            key.index
        );
        self.partitions.set_aside_replica(key);
        self.create_partition(key, &topic, &mut TopicTemplate::of(&self.image, &topic));
    }

    /// Chooses the log directory for a new log. A partition that existed at startup may be in an offline directory. It
    /// then stays offline, because an empty log in its place would look like the whole partition.
    fn choose_log_dir(&mut self, key: PartitionKey, topic: &Arc<str>) -> DirChoice {
        let may_be_hidden = !self.has_image && self.settings.log_dirs.iter().any(|dir| dir.is_offline);
        let is_blocked = self.partitions.store().has_unreadable_dir(topic, key.index);
        if (may_be_hidden || is_blocked) && !self.partitions.has_recovered_log(&key) {
            return DirChoice::Offline;
        }
        let preferred = self.log_dirs.take_preferred_dir(topic, key.index).or_else(|| self.planned_dir(key));
        preferred.filter(|dir| !self.partitions.is_cordoned(&self.image, *dir)).map_or(DirChoice::Any, DirChoice::Dir)
    }

    /// The directory that the balancer has chosen for a replica that it adds. It is ignored at startup, because a crash
    /// may have left the replica in another directory.
    fn planned_dir(&self, key: PartitionKey) -> Option<DirId> {
        let me = self.settings.node_id;
        let state = self.image.partition(key).filter(|it| self.has_image && it.adding_replicas.contains(&me))?;
        let planned = directory_of(state, me);
        let at = self.settings.cluster().directory_ids.iter().position(|id| *id == planned && !id.is_zero())?;
        let dir = DirId(at.try_into().ok()?);
        (self.image.broker(me)?.log_dirs.len() > 1 && self.image.health().of(dir) == DirHealth::Healthy).then_some(dir)
    }
}
