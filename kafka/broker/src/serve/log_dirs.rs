//! What is asked about log directories is asked of every shard, because each knows its own logs only. Copying files is
//! storage's business.

use super::effects::Effect;
use super::message::Message;
use crate::cluster::health::DirHealth;
use crate::config::cordon;
use crate::io::{Origin, ShardId};
use crate::limits::DIR_WISHES_MAX;
use crate::log_dirs::{DirId, DirWish, Replica, Volume, Wanted};
use crate::request::Header;
use crate::store::Store;
use crate::{Broker, api};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One request that waits for what the shards have in the directories, and for the sizes of these.
#[derive(Debug)]
pub(crate) struct DirGather {
    pub(crate) origin: Origin,
    pub(crate) header: Header,
    /// Answers that are missing.
    open: usize,
    pub(crate) replicas: Vec<Replica>,
    /// By directory; none for one that does not answer.
    pub(crate) volumes: Vec<Option<Volume>>,
}

/// What this shard waits for, and what it was told to do later.
#[derive(Debug, Default)]
pub(crate) struct LogDirs {
    gathers: BTreeMap<u64, DirGather>,
    next: u64,
    wishes: BTreeMap<(Arc<str>, i32), DirId>,
}

impl LogDirs {
    /// Takes the wish for a partition that is made now.
    pub(crate) fn take_wish(&mut self, topic: &Arc<str>, partition: i32) -> Option<DirId> {
        if self.wishes.is_empty() { None } else { self.wishes.remove(&(Arc::clone(topic), partition)) }
    }

    pub(super) fn wish(&mut self, wish: DirWish) {
        let key = (wish.topic, wish.partition);
        // Whoever wishes for more than can be made is not listened to: a wish is a hint, and memory is not.
        if self.wishes.len() < DIR_WISHES_MAX || self.wishes.contains_key(&key) {
            self.wishes.insert(key, wish.dir);
        }
    }
}

impl<S: Store> Broker<S> {
    /// The directory at a path, which must be written as DescribeLogDirs writes it.
    pub(crate) fn dir_at(&self, path: &str) -> Option<DirId> {
        let at = self.settings.log_dirs.iter().position(|dir| dir.path == path)?;
        u16::try_from(at).ok().filter(|_| self.settings.is_for_partitions(at)).map(DirId)
    }

    /// Whether new partitions keep away from a directory (`cordoned.log.dirs`, a list of paths or `*`).
    pub(crate) fn is_cordoned(&self, dir: DirId) -> bool {
        let Some(dir) = self.settings.log_dirs.get(usize::from(dir.0)) else { return false };
        cordon::is_cordoned(self.image.layers(), &dir.path)
    }

    /// Passes the dynamic settings and the health of log directories on to storage, which places and moves the logs.
    pub(super) fn configure_log_dirs(&mut self) {
        let rate = self.image.layers().dynamic("replica.alter.log.dirs.io.max.bytes.per.second");
        self.partitions.store_mut().set_move_rate(rate.and_then(|rate| rate.parse().ok()));

        let (dirs, health) = ((0..).map(DirId).take(self.settings.log_dirs.len()), self.image.health());
        let cordoned: Vec<DirId> =
            dirs.clone().filter(|dir| self.is_cordoned(*dir) || health.of(*dir) != DirHealth::Healthy).collect();
        for dir in dirs.filter(|dir| health.of(*dir) == DirHealth::Failed) {
            self.partitions.store_mut().take_offline(dir);
        }
        self.partitions.store_mut().set_cordoned(&cordoned);
    }

    /// Asks all shards what they have where, and the system how large the directories are.
    pub(crate) fn gather_dirs(&mut self, origin: Origin, header: &Header, wanted: Wanted) {
        let gather = self.dirs.next;
        self.dirs.next += 1;
        // With ports of their own, each core speaks for itself, and clients ask them all.
        let others = if self.settings.has_core_endpoints() { 0..0 } else { 0..self.shards };
        let others: Vec<_> = others.map(ShardId).filter(|shard| *shard != self.me).collect();
        let waiting = DirGather {
            origin,
            header: header.clone(),
            open: others.len() + 2,
            replicas: Vec::new(),
            volumes: Vec::new(),
        };
        self.dirs.gathers.insert(gather, waiting);
        self.effects.push_back(Effect::MeasureDirs { ticket: gather });
        for to in others {
            self.effects.push_back(Effect::Send { to, msg: Message::DirsAsk { gather, wanted: wanted.clone() } });
        }
        let own = self.partitions.replicas(&wanted);
        self.dirs_told(gather, own);
    }

    /// A shard has said what it has.
    pub(crate) fn dirs_told(&mut self, gather: u64, replicas: Vec<Replica>) {
        let Some(waiting) = self.dirs.gathers.get_mut(&gather) else { return };
        waiting.replicas.extend(replicas);
        self.dirs_came(gather);
    }

    /// The system has said how large the directories are.
    pub(crate) fn dirs_measured(&mut self, gather: u64, volumes: Vec<Option<Volume>>) {
        let Some(waiting) = self.dirs.gathers.get_mut(&gather) else { return };
        waiting.volumes = volumes;
        self.dirs_came(gather);
    }

    fn dirs_came(&mut self, gather: u64) {
        let Some(waiting) = self.dirs.gathers.get_mut(&gather) else { return };
        waiting.open -= 1;
        if waiting.open == 0
            && let Some(complete) = self.dirs.gathers.remove(&gather)
        {
            api::k35_describe_log_dirs::finish(self, complete);
        }
    }

    /// Remembers where a partition is to be made, on every shard: nobody knows yet which will own it.
    pub(crate) fn spread_wish(&mut self, wish: &DirWish) {
        self.broadcast(|| Message::DirWish(wish.clone()));
        self.dirs.wish(wish.clone());
    }
}
