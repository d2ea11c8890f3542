//! Which brokers the active controller has heard from. None of it is written down: a new controller begins all sessions anew.

use super::limits::{RECONNECT_MS, SESSION_CHECK_MS};
use crate::io::ConnId;
use crate::metadata::MetadataImage;
use std::collections::BTreeMap;

/// One broker that is taken for alive.
#[derive(Clone, Copy, Debug, Default)]
pub struct Session {
    expires_ms: u64,
    /// The connection of its heartbeats, if it is a broker that makes another at once when that breaks.
    conn: Option<ConnId>,
    /// The last offset of the metadata log that it has applied.
    pub offset: i64,
    /// In a controlled shutdown: the offset by which its partitions have other leaders.
    pub handed_over_at: Option<i64>,
}

/// The sessions of all brokers.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    by_broker: BTreeMap<i32, Session>,
    checked_ms: u64,
}

impl Sessions {
    /// Those of a new controller. The broker beside its `predecessor` has been silent for an election already.
    pub fn new(image: &MetadataImage, predecessor: Option<i32>, now_ms: u64) -> Self {
        let mut sessions = Sessions { by_broker: BTreeMap::new(), checked_ms: now_ms };
        let timeouts = image.settings().cluster.as_ref().map(|cluster| cluster.quorum_timeouts).unwrap_or_default();
        for id in image.brokers().into_iter().filter(|id| image.is_alive(*id)) {
            let session = sessions.touch(image, id, None, now_ms);
            if predecessor == Some(id) && image.is_ringlog(id) {
                session.expires_ms = session.expires_ms.saturating_sub(timeouts.fetch_ms).max(now_ms + RECONNECT_MS);
            } else if !image.members().controllers.contains_key(&id) {
                // Only voters are told of an election. The others may be waiting for the old leader still.
                session.expires_ms += timeouts.fetch_ms + timeouts.request_ms;
            }
        }
        sessions
    }

    /// A broker's session, until it has ended.
    pub fn of(&self, broker: i32) -> Option<&Session> {
        self.by_broker.get(&broker)
    }

    /// A broker was heard from.
    pub fn touch(&mut self, image: &MetadataImage, broker: i32, conn: Option<ConnId>, now_ms: u64) -> &mut Session {
        let (session, is_ours) = (self.by_broker.entry(broker).or_default(), image.is_ringlog(broker));
        if let Some(cluster) = &image.settings().cluster {
            session.expires_ms =
                now_ms + if is_ours { cluster.session_timeout_ms } else { cluster.kafka_session_timeout_ms };
        }
        session.conn = conn.filter(|_| is_ours);
        session
    }

    /// A broker has shut down.
    pub fn end(&mut self, broker: i32) {
        self.by_broker.remove(&broker);
    }

    /// A connection was closed, as those of a killed process are.
    pub fn disconnected(&mut self, conn: ConnId, now_ms: u64) {
        for session in self.by_broker.values_mut().filter(|session| session.conn == Some(conn)) {
            session.expires_ms = session.expires_ms.min(now_ms + RECONNECT_MS);
        }
    }

    /// When [`Sessions::expire`] is due.
    pub fn deadline_ms(&self) -> u64 {
        self.checked_ms + SESSION_CHECK_MS
    }

    /// Ends the sessions whose time is over, and says whose they were. Time in which the controller itself stood still does not count.
    pub fn expire(&mut self, now_ms: u64) -> Vec<i32> {
        let stalled_ms = now_ms.saturating_sub(self.deadline_ms() + SESSION_CHECK_MS);
        self.checked_ms = now_ms;
        self.by_broker.values_mut().for_each(|session| session.expires_ms += stalled_ms);
        self.by_broker.extract_if(.., |_, session| session.expires_ms <= now_ms).map(|(id, _)| id).collect()
    }
}
