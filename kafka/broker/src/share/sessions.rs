//! Share sessions: the partitions that a member fetches from this broker, and the epoch of its next request.

use super::config::ShareConfig;
use super::limits::{SESSION_BYTES, SESSION_PARTITION_BYTES};
use super::message::{Failure, ShareRequest};
use crate::memory::{Charge, MemoryLimit, Pool};
use crate::metadata::MetadataImage;
use crate::quota::SessionSlot;
use crate::{Origin, PartitionKey, ShardId};
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionKey {
    pub(crate) member: Arc<str>,
    pub(crate) group: Arc<str>,
}

impl SessionKey {
    /// Estimated bytes in memory of the session with so many partitions.
    fn session_bytes(&self, partitions: usize) -> usize {
        SESSION_BYTES + self.group.len() + partitions * SESSION_PARTITION_BYTES
    }

    /// The shard that has the session. It cannot be the connection's, because a client may use several for one session.
    pub(crate) fn shard(&self, shards: u16) -> ShardId {
        let hash = self.member.bytes().fold(0_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x9e37_79b1));
        ShardId((hash >> 16) as u16 % shards)
    }
}

#[derive(Debug)]
pub(super) struct Session {
    /// The session ends with the connection that opened it.
    connection: Origin,
    next_epoch: i32,
    pub(super) config: ShareConfig,
    /// With the error code that the client last got for each; `None` before its first fetch.
    pub(super) partitions: BTreeMap<PartitionKey, Option<ErrorCode>>,
    /// Those whose shards no fetch has visited since they were added.
    pub(super) added: BTreeSet<PartitionKey>,
    /// The number of fetches, by which partitions take turns at being first.
    pub(super) turn: usize,
    /// Its latest fetch.
    pub(super) fetch: Option<u64>,
    _slot: SessionSlot,
    charge: Charge,
}

#[derive(Debug, Default)]
pub(super) struct Sessions(pub(super) BTreeMap<SessionKey, Session>);

impl Sessions {
    /// Opens or continues the session of a request. The caller ends it after the final epoch.
    pub(super) fn update(
        &mut self,
        image: &MetadataImage,
        memory: &Pool,
        request: &ShareRequest,
        now_ms: u64,
    ) -> Result<&mut Session, Failure> {
        let (key, body) = (&request.session, &request.body);
        if body.epoch == INITIAL_EPOCH {
            self.open(image, memory, request, now_ms)?;
        }
        let session = self.0.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        session.config.refresh(image, &key.group);
        if body.epoch == FINAL_EPOCH {
            return Ok(session);
        } else if body.epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch.into());
        }

        if body.budget.is_some() && body.epoch != INITIAL_EPOCH {
            let added = body.partitions.iter().filter(|(key, _)| !session.partitions.contains_key(key)).count();
            check_room(memory, added * SESSION_PARTITION_BYTES, now_ms)?;
        }

        session.next_epoch = body.epoch.checked_add(1).unwrap_or(1);
        if body.budget.is_some() {
            for (key, _) in &body.partitions {
                if session.partitions.entry(*key).or_default().is_none() {
                    session.added.insert(*key);
                }
            }
            for key in &body.forgotten {
                session.partitions.remove(key);
                session.added.remove(key);
            }
            session.charge.resize(key.session_bytes(session.partitions.len()));
        }
        Ok(session)
    }

    pub(super) fn opened_by(&self, connection: Origin) -> Vec<SessionKey> {
        self.0.iter().filter(|(_, session)| session.connection == connection).map(|(key, _)| key.clone()).collect()
    }

    fn open(
        &mut self,
        image: &MetadataImage,
        memory: &Pool,
        request: &ShareRequest,
        now_ms: u64,
    ) -> Result<(), Failure> {
        if request.body.budget.is_none() {
            return Err(ErrorCode::InvalidShareSessionEpoch.into());
        } else if request.body.has_acknowledgements() {
            return Err(Failure::new(
                ErrorCode::InvalidRequest,
                "A request that opens a share session cannot acknowledge.",
            ));
        }

        let bytes = request.session.session_bytes(request.body.partitions.len());
        let old_bytes = self.0.get(&request.session).map_or(0, |old| old.charge.bytes());
        check_room(memory, bytes.saturating_sub(old_bytes), now_ms)?;

        // As in Kafka, a member that replaces its session keeps its locks.
        let (slot, fetch) = match self.0.remove(&request.session) {
            Some(Session { _slot: slot, fetch, .. }) => (slot, fetch),
            None => {
                // A client has a session with each core that it sees as a broker.
                let settings = image.settings();
                let max = image.layers().broker_parsed("group.share.max.share.sessions").unwrap_or(0_usize);
                let slot = settings.security.meters.share_session(max.saturating_mul(settings.cores().into()));
                let message = "The broker has reached group.share.max.share.sessions.";
                (slot.ok_or(Failure::new(ErrorCode::ShareSessionLimitReached, message))?, None)
            }
        };
        let session = Session {
            connection: request.connection,
            next_epoch: INITIAL_EPOCH,
            config: ShareConfig::of(image, &request.session.group),
            partitions: BTreeMap::new(),
            added: BTreeSet::new(),
            turn: 0,
            fetch,
            _slot: slot,
            charge: memory.charge(bytes),
        };
        self.0.insert(request.session.clone(), session);
        Ok(())
    }
}

fn check_room(memory: &Pool, bytes: usize, now_ms: u64) -> Result<(), Failure> {
    if memory.has_room(bytes) {
        return Ok(());
    }
    memory.warn(now_ms, MemoryLimit::FetchSessions, "a share session was refused");
    Err(Failure::new(ErrorCode::ShareSessionLimitReached, "Share sessions have reached fetch.sessions.bytes.max."))
}
