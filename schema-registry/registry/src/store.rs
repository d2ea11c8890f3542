//! This node's copy of `_schemas`: catching up, reloading, and publishing the index for validation. Writes are in `write`.

use crate::error::{self, Error};
use crate::index::Subscriber;
use crate::limits::STATE_AGE_MAX;
use crate::log::{End, Log};
use crate::parser::Parser;
use crate::state::State;
use crate::{Host, Table, lock, memory};
use client::conditional::Leader;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

/// The number of skipped records that are logged for each load.
const SKIPS_LOGGED_MAX: u64 = 20;

pub(crate) struct Store {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) parser: Parser,
    /// A slow request holds a clone of the `Arc` instead of the lock. Applying records then copies the indexes, and never waits for it.
    current: RwLock<Arc<Replica>>,
    session: Mutex<Session>,
    /// The number of catch-ups that have started.
    started: AtomicU64,
    /// Why the last one failed.
    pub(crate) error: Mutex<Option<String>>,
    /// See [`LEASE`](crate::limits::LEASE).
    pub(crate) lease: Duration,
    /// When the last catch-up started, if it succeeded.
    leased_at: Mutex<Option<Instant>>,
    pub(crate) reloads: AtomicU64,
}

/// A state, and where in which log it stands.
#[derive(Clone, Default)]
pub(crate) struct Replica {
    pub(crate) state: State,
    pub(crate) is_loaded: bool,
    pub(crate) origin: Origin,
    /// The leader that reported the end.
    pub(crate) leader: Leader,
    pub(crate) offset: i64,
    /// The offset after the last record.
    records_end: i64,
    pub(crate) skipped: u64,
}

/// Identifies a log. Within one origin, an offset always means the same record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// `None` while there is no topic.
    pub(crate) topic_id: Option<[u8; 16]>,
    pub(crate) history: Option<String>,
}

/// What one thread at a time uses.
pub(crate) struct Session {
    pub(crate) log: Box<dyn Log>,
    caught_up_at: Instant,
    subscriber: Option<Subscriber>,
    is_published: bool,
}

/// A record's offset, key and value.
pub(crate) type Read = (i64, Vec<u8>, Option<Vec<u8>>);

impl Store {
    pub(crate) fn new(host: Arc<dyn Host>, log: Box<dyn Log>, lease: Duration) -> Store {
        Store {
            parser: Parser::new(memory::cache_bytes_max(host.memory_bytes_max())),
            host,
            current: RwLock::default(),
            session: Mutex::new(Session { log, caught_up_at: Instant::now(), subscriber: None, is_published: false }),
            started: AtomicU64::new(0),
            error: Mutex::new(None),
            lease,
            leased_at: Mutex::new(None),
            reloads: AtomicU64::new(0),
        }
    }

    pub(crate) fn snapshot(&self) -> Arc<Replica> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Runs a quick function on the state, unless records are being applied.
    pub(crate) fn peek<T>(&self, look: impl FnOnce(&State) -> Option<T>) -> Option<T> {
        look(&self.current.try_read().ok()?.state)
    }

    pub(crate) fn session(&self) -> MutexGuard<'_, Session> {
        lock(&self.session)
    }

    /// Whether a state that is read after this call has every acknowledged deletion and setting. It may lack a registration.
    pub(crate) fn is_leased(&self) -> bool {
        lock(&self.leased_at).is_some_and(|at| at.elapsed() < self.lease)
    }

    /// Runs a search whose success a new registration cannot invalidate. Only a miss, or an expired lease, needs a broker.
    pub(crate) fn search<T>(&self, attempt: impl Fn(&State) -> error::Result<T>) -> error::Result<T> {
        if self.is_leased()
            && let Ok(found) = attempt(&self.snapshot().state)
        {
            return Ok(found);
        }
        attempt(&self.catch_up().map_err(Error::store)?.state)
    }

    /// Returns a state with every change that was acknowledged before the call.
    pub(crate) fn catch_up(&self) -> Result<Arc<Replica>, String> {
        let arrival = self.started.load(SeqCst);
        let mut session = self.session();

        // A catch-up that started after this caller arrived is as good as its own, so all waiters share one.
        if self.started.load(SeqCst) == arrival {
            self.started.fetch_add(1, SeqCst);
            let start = Instant::now();
            let error = self.advance(&mut session).err();
            *lock(&self.leased_at) = error.is_none().then_some(start);
            *lock(&self.error) = error;
        }
        if let Some(error) = lock(&self.error).clone() {
            return Err(error);
        }

        let replica = self.snapshot();
        match &session.subscriber {
            _ if session.is_published => {}
            Some(subscriber) => subscriber.publish(&replica.state),
            None if self.host.validates() => self.host.publish(Arc::new(Table::of(&replica.state, &self.parser))),
            None => return Ok(replica),
        }
        session.is_published = true;
        Ok(replica)
    }

    fn advance(&self, session: &mut Session) -> Result<(), String> {
        let history = self.host.history();
        let end = session.log.end()?;
        let origin = Origin { topic_id: end.map(|it| it.topic_id), history };
        let (leader, end) = end.map_or((Leader::default(), 0), |End { leader, offset, .. }| (leader, offset));

        let (was_loaded, is_same_log, mut offset) = {
            let current = self.snapshot();
            let is_same_log = current.is_loaded && current.origin == origin && current.offset <= end;
            (current.origin.topic_id.is_some(), is_same_log, current.offset)
        };
        if is_same_log && session.caught_up_at.elapsed() < STATE_AGE_MAX {
            while offset < end {
                let (records, next) = read(session, offset)?;
                self.check_history(&origin)?;
                let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
                Arc::make_mut(&mut *current).apply(&records, next);
                (offset, session.is_published) = (next, false);
            }
        } else {
            // The old state serves known ids until the new one is complete.
            let mut replica = Replica { is_loaded: true, origin: origin.clone(), ..Replica::default() };
            while replica.offset < end {
                let (records, next) = read(session, replica.offset)?;
                replica.apply(&records, next);
            }
            self.check_history(&origin)?;
            if was_loaded && !is_same_log {
                self.reloads.fetch_add(1, Relaxed);
                tracing::warn!(offset, end, "reloaded `_schemas`, which may have lost records or been recreated");
            }
            let replica = Arc::new(replica);
            let _old = std::mem::replace(&mut *self.current.write().unwrap_or_else(PoisonError::into_inner), replica);
            session.is_published = false;
        }
        if self.snapshot().leader != leader {
            let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
            Arc::make_mut(&mut *current).leader = leader;
        }
        session.caught_up_at = Instant::now();
        self.check_history(&origin)
    }

    /// Fails unless the replica's history covers every loss up to its leader's epoch. The leader may have newer metadata than this node.
    pub(crate) fn check_losses_known(&self, replica: &Replica) -> Result<(), String> {
        if self.host.leader_epoch().is_none_or(|known| known < replica.leader.epoch) {
            return Err("this node's metadata is behind that of the topic's leader".to_owned());
        }
        self.check_history(&replica.origin)
    }

    /// Fails if what was read may come from two different logs.
    fn check_history(&self, origin: &Origin) -> Result<(), String> {
        if self.host.history() == origin.history { Ok(()) } else { Err("a failover is in progress".to_owned()) }
    }
}

impl Session {
    pub(crate) fn subscribe(&mut self, subscriber: Subscriber) {
        (self.subscriber, self.is_published) = (Some(subscriber), false);
    }
}

impl Replica {
    /// The log's end, if no record precedes it directly. Every batch of ours ends with the mark, which compaction keeps. So the last
    /// offsets were given up, as `ringlog accept-loss` does, and may have held ids.
    pub(crate) fn lost_tail(&self) -> Option<i64> {
        (self.records_end < self.offset).then_some(self.offset)
    }

    fn apply(&mut self, records: &[Read], next: i64) {
        for (offset, key, value) in records {
            let Err(reason) = self.state.apply(key, value.as_deref()) else { continue };
            self.skipped += 1;
            if self.skipped <= SKIPS_LOGGED_MAX {
                tracing::warn!(offset, %reason, "skipped a record of `_schemas` that does not parse");
            }
        }
        self.records_end = records.last().map_or(self.records_end, |(offset, ..)| offset + 1);
        self.offset = next;
    }
}

/// Some records from an offset below the end, and the offset to continue at.
pub(crate) fn read(session: &mut Session, from: i64) -> Result<(Vec<Read>, i64), String> {
    let mut records = Vec::new();
    let next = session.log.read(from, &mut |offset: i64, key: &[u8], value: Option<&[u8]>| {
        records.push((offset, key.to_vec(), value.map(<[u8]>::to_vec)));
    })?;
    if next > from { Ok((records, next)) } else { Err(format!("its leader returned nothing at offset {from}")) }
}
