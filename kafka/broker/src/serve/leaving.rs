//! Logs that leave: those of deleted topics, and those whose name another topic has.
//!
//! A deletion is durable before any folder is touched, so a crash may leave the folders. The image remembers the ids of deleted topics
//! for that: what a start finds of them is removed. They are forgotten in rounds: shard 0 takes the ids that the image has, waits until
//! every shard has acted on that image and no log that it deleted has its old name any more, and then forgets these ids. A log
//! directory that cannot be used may hold such folders, too: while there is one nothing is forgotten.

use crate::Broker;
use crate::Message;
use crate::controller::CONTROLLER;
use crate::io::ShardId;
use crate::partition::PartitionKey;
use crate::serve::effects::Effect;
use crate::store::{LogId, Store};
use protocol::Uuid;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The logs of one shard that have not left their names yet.
#[derive(Debug, Default)]
pub(crate) struct Leaving {
    logs: BTreeSet<LogId>,
    /// The newest image of which shard 0 knows that everything it removed has left.
    told: i64,
}

/// What shard 0 is about to forget.
#[derive(Debug, Default)]
pub(crate) struct Forgetting {
    /// Logs that were found at the start have been told apart: from then on ids may be forgotten.
    may_begin: bool,
    /// By shard, the image up to which everything has left there.
    left: Vec<i64>,
    /// The image that a round began with, and the deleted topics that it remembers.
    round: Option<(i64, Arc<BTreeSet<Uuid>>)>,
}

impl<S: Store> Broker<S> {
    /// A log was taken out of service and has its old name still.
    pub(super) fn note_leaving(&mut self, log: LogId) {
        self.leaving.logs.insert(log);
    }

    /// Deals with logs that recovery found and the image does not list: those of deleted topics go, and those in the way of a topic
    /// that is listed are put aside. All others are left alone: nobody has said that they may go.
    pub(super) fn settle_strays(&mut self) {
        let is_listed = |key: &PartitionKey| {
            self.image.topic_by_id(key.topic).is_some_and(|topic| self.has_replica(topic, key.index))
        };
        let strays = self.partitions.adopted().filter(|(key, _)| !is_listed(key));
        let strays: Vec<(PartitionKey, String)> = strays.map(|(key, topic)| (key, topic.to_owned())).collect();
        for (key, name) in strays {
            let other = self.image.topic(&name).filter(|topic| topic.partition(key.index).is_some());
            let was_deleted =
                self.image.was_deleted(key.topic) && !marks::planted!("broker: leave the logs of deleted topics");
            if !was_deleted && !self.image.is_alone() {
                self.settle_stray_replica(key, &name);
                continue;
            }
            if !was_deleted && other.is_none() {
                continue;
            }
            let Some(log) = self.partitions.disown(&key) else { continue };
            if let Some(other) = other.filter(|_| !was_deleted) {
                tracing::warn!(
                    "{name}-{} of the topic id {} conflicts with the topic that has this name now ({}): it is moved aside",
                    key.index,
                    key.topic,
                    other.id
                );
                self.partitions.store_mut().put_aside(log);
            } else {
                marks::reached!("broker: a start removed what a crash had left of a deleted topic");
                tracing::info!("{name}-{}: its topic was deleted, so what is left of it is removed", key.index);
                self.partitions.store_mut().delete(log);
            }
            self.note_leaving(log);
        }
    }

    /// In a cluster it is kept, as in Kafka. An unclean election may have lost records that it has, or it may be the only copy.
    fn settle_stray_replica(&mut self, key: PartitionKey, name: &str) {
        let Some(log) = self.partitions.disown(&key) else { return };
        if self.image.topic_by_id(key.topic).is_some_and(|topic| topic.partition(key.index).is_some()) {
            tracing::warn!(
                "{name}-{} was reassigned while this broker was down; the directory is kept, and ends in -stray",
                key.index
            );
        } else {
            tracing::warn!(
                "{name}-{}: the cluster has no topic of the id {}; the directory is kept, and ends in -stray",
                key.index,
                key.topic
            );
        }
        self.partitions.store_mut().put_aside(log);
        self.note_leaving(log);
    }

    /// A log has left its name.
    pub(super) fn log_left(&mut self, log: LogId) {
        self.leaving.logs.remove(&log);
        self.tell_left();
    }

    /// Tells shard 0 once nothing of what the image removed is left here under its old name.
    pub(super) fn tell_left(&mut self) {
        let version = self.image.version();
        if !self.leaving.logs.is_empty() || self.leaving.told >= version || self.image.deleted().is_empty() {
            return;
        }
        self.leaving.told = version;
        if self.me == CONTROLLER {
            self.all_left(self.me, version);
        } else {
            self.effects.push_back(Effect::Send { to: CONTROLLER, msg: Message::AllLeft { version } });
        }
    }

    /// Everything that an image removed has left its name on that shard. On shard 0.
    pub(super) fn all_left(&mut self, shard: ShardId, version: i64) {
        self.forgetting.left.resize(usize::from(self.shards), 0);
        if let Some(left) = self.forgetting.left.get_mut(usize::from(shard.0)) {
            *left = version.max(*left);
        }
        self.forget_deleted();
    }

    /// What recovery found has been held against the metadata: nothing of a deleted topic can be taken for another broker's any more.
    pub(super) fn begin_forgetting(&mut self) {
        self.forgetting.may_begin = true;
        self.forget_deleted();
    }

    fn forget_deleted(&mut self) {
        if !self.forgetting.may_begin || self.settings.log_dirs.iter().any(|dir| dir.is_offline) {
            return;
        }
        let left = self.forgetting.left.iter().copied().min().unwrap_or_default();
        while !self.image.deleted().is_empty() {
            let begun = || (self.image.version(), Arc::clone(self.image.deleted()));
            self.forgetting.round.get_or_insert_with(begun);
            let Some((_, topics)) = self.forgetting.round.take_if(|(version, _)| *version <= left) else { return };
            Arc::make_mut(&mut self.image).forget_deleted(&topics);
            self.controller_host.controller().into_iter().for_each(|controller| controller.forget_deleted(&topics));
        }
    }
}
