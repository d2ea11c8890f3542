//! The brokers' heartbeat sessions, like Kafka's `BrokerHeartbeatManager`. They are not persisted: a new active
//! controller starts new ones.

use super::clocks::Clocks;
use super::limits::{HANGING_LATENCY_RATIO, RECONNECT_MS, SESSION_CHECK_MS, SESSION_GRACE_MS_MAX, UNREACHABLE_MS};
use crate::controller::health_report::HealthReport;
use crate::io::ConnId;
use crate::metadata::MetadataImage;
use std::collections::BTreeMap;

/// The session of a broker that is considered alive.
#[derive(Clone, Copy, Debug, Default)]
pub struct Session {
    expires_ms: u64,
    /// When the broker's last heartbeat arrived. `None` before the first heartbeat, and after the broker's connection
    /// has closed.
    last_heartbeat_ms: Option<u64>,
    /// The connection on which the broker sends heartbeats. It is tracked only for a Ringlog broker, which reconnects
    /// at once if the connection breaks.
    conn: Option<ConnId>,
    /// The last offset of the metadata log that the broker has applied.
    pub offset: i64,
    /// The controlled shutdown offset: the metadata offset by which the broker's partitions have new leaders. The name
    /// is part of the released API.
    pub handed_over_at: Option<i64>,
    /// The state of the broker's disks and links, from its last heartbeat.
    pub(crate) health: HealthReport,
    /// The broker's followers have recently failed to reach it, so the broker gets no new partitions until this time.
    unreachable_until_ms: u64,
    /// The follower whose missing fetches are the only evidence that this broker is unreachable.
    silent_follower: Option<i32>,
    /// A connection to the broker's node was refused, and the broker has sent no heartbeat since.
    has_exited: bool,
}

/// The sessions of all brokers.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    by_broker: BTreeMap<i32, Session>,
    checked_ms: u64,
    /// Milliseconds that are added to every session timeout while the controller is overloaded.
    grace_ms: u64,
    pub(crate) clocks: Clocks,
}

impl Sessions {
    /// The sessions of a new active controller. `predecessor` is the node of the previous active controller. The broker
    /// on that node gets a shorter session, because the node has usually been unresponsive for a fetch timeout already.
    /// If that broker is alive, its next heartbeat restores the full session.
    pub fn new(image: &MetadataImage, predecessor: Option<i32>, now_ms: u64) -> Self {
        let mut sessions = Sessions { checked_ms: now_ms, ..Sessions::default() };
        let timeouts = image.settings().cluster().quorum_timeouts;
        for id in image.brokers().into_iter().filter(|id| image.is_unfenced(*id)) {
            let session = sessions.touch(image, id, None, now_ms);
            session.last_heartbeat_ms = None;
            if predecessor == Some(id) && image.is_ringlog(id) {
                session.expires_ms = session.expires_ms.saturating_sub(timeouts.fetch_ms).max(now_ms + RECONNECT_MS);
            } else if !image.members().controllers.contains_key(&id) {
                // Only controllers are notified of an election. The other brokers may still be waiting for the old leader.
                session.expires_ms += timeouts.fetch_ms + timeouts.request_ms;
            }
        }
        sessions
    }

    /// A broker's session, until it has ended.
    pub fn of(&self, broker: i32) -> Option<&Session> {
        self.by_broker.get(&broker)
    }

    /// Starts or renews a broker's session.
    pub fn touch(&mut self, image: &MetadataImage, broker: i32, conn: Option<ConnId>, now_ms: u64) -> &mut Session {
        let (session, is_ringlog) = (self.by_broker.entry(broker).or_default(), image.is_ringlog(broker));
        let cluster = image.settings().cluster();
        session.expires_ms =
            now_ms + if is_ringlog { cluster.session_timeout_ms } else { cluster.kafka_session_timeout_ms };
        (session.conn, session.last_heartbeat_ms) = (conn.filter(|_| is_ringlog), Some(now_ms));
        session.has_exited = false;
        session
    }

    /// Ends a broker's session.
    pub fn end(&mut self, broker: i32) {
        self.by_broker.remove(&broker);

        // This broker's failure explains why it has stopped fetching, so the leaders that it follows no longer count as
        // unreachable.
        for session in self.by_broker.values_mut().filter(|it| it.silent_follower == Some(broker)) {
            (session.unreachable_until_ms, session.silent_follower) = (0, None);
        }
    }

    /// Shortens the session of a broker whose heartbeat connection has closed, as happens when its process is killed.
    pub fn disconnected(&mut self, conn: ConnId, now_ms: u64) {
        for session in self.by_broker.values_mut().filter(|session| session.conn == Some(conn)) {
            (session.expires_ms, session.last_heartbeat_ms) = (session.expires_ms.min(now_ms + RECONNECT_MS), None);
        }
    }

    /// Records that a broker's process has exited, so that its session is not extended for overload.
    pub(crate) fn mark_exited(&mut self, broker: i32) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.has_exited = true;
        }
    }

    /// Records that a partition leader has reported that none of its followers is fetching from it.
    pub(crate) fn mark_unreachable(&mut self, broker: i32, isr: &[i32], now_ms: u64) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            let only_follower = isr.iter().copied().find(|id| *id != broker && isr.len() == 2);
            let is_first = session.unreachable_until_ms <= now_ms;
            session.silent_follower = only_follower.filter(|_| is_first || session.silent_follower == only_follower);
            session.unreachable_until_ms = now_ms + UNREACHABLE_MS;
        }
    }

    /// The running brokers that get no replicas of new partitions, because of a disk, network or clock fault.
    pub(crate) fn unhealthy(&self) -> Vec<i32> {
        let is_unhealthy = |id: i32, it: &Session| {
            it.health.is_unwritable || it.health.is_hanging || self.is_unreachable(id) || self.clocks.has_clock_skew(id)
        };
        self.by_broker.iter().filter(|(id, session)| is_unhealthy(**id, session)).map(|(id, _)| *id).collect()
    }

    /// Whether a broker reports that it is isolated from its peers.
    pub(crate) fn has_unreachable_peers(&self, broker: i32) -> bool {
        self.of(broker).is_some_and(|it| it.health.has_unreachable_peers)
    }

    /// Whether a broker is isolated, or its followers recently could not reach it. It then leads only if no other
    /// replica can.
    pub(crate) fn is_unreachable(&self, broker: i32) -> bool {
        self.of(broker).is_some_and(|it| it.health.has_unreachable_peers || self.checked_ms < it.unreachable_until_ms)
    }

    /// Whether most other brokers flush about as slowly as `node`, so that moving its work to them would not help.
    pub(crate) fn are_others_as_slow(&self, node: i32, latency_ms: u64) -> bool {
        let others = self.by_broker.iter().filter(|(id, _)| **id != node);
        let as_slow = others.clone().filter(|(_, it)| it.health.latency_ms > latency_ms / HANGING_LATENCY_RATIO);
        2 * as_slow.count() > others.count()
    }

    /// Gives brokers that are not controllers more time to find a new controller, if the quorum's timeouts are extended by
    /// `timeout_extension_ms`.
    pub(crate) fn extend_for_controller_discovery(&mut self, image: &MetadataImage, timeout_extension_ms: u64) {
        let observers = self.by_broker.iter_mut().filter(|(id, _)| !image.members().controllers.contains_key(id));
        // Such a broker may wait for one fetch timeout and one request timeout before it finds the controller, and both
        // are extended.
        observers.for_each(|(_, session)| session.expires_ms += 2 * timeout_extension_ms);
    }

    /// Lengthens all sessions while this node's disk is slow or its checks run late. Call it before each check.
    ///
    /// Overload is rarely confined to one node, and fencing a broker whose heartbeats are merely late would add to the
    /// overload.
    pub(crate) fn extend_for_overload(&mut self, timeout_extension_ms: u64, now_ms: u64) {
        let decayed_ms = self.grace_ms.saturating_sub(now_ms.saturating_sub(self.checked_ms) / 2);
        self.grace_ms = decayed_ms.max(timeout_extension_ms).max(8 * self.stalled_ms(now_ms)).min(SESSION_GRACE_MS_MAX);
    }

    /// When [`Sessions::expire`] is due.
    pub fn deadline_ms(&self) -> u64 {
        self.checked_ms + SESSION_CHECK_MS
    }

    /// Ends the expired sessions, and returns their brokers. Time during which the controller itself was stalled does
    /// not count.
    pub fn expire(&mut self, now_ms: u64) -> Vec<i32> {
        let expired = self.advance_and_expire(now_ms);
        expired.iter().for_each(|id| self.end(*id));
        expired
    }

    /// Like [`Sessions::expire`], but if a whole ISR has stopped sending heartbeats, its members expire together.
    ///
    /// If they were fenced one by one, those fenced first would leave the ISR and lose their eligibility to lead,
    /// although nothing was committed without them.
    pub(crate) fn expire_together(&mut self, image: &MetadataImage, now_ms: u64) -> Vec<i32> {
        let mut expired = self.advance_and_expire(now_ms);
        let is_silent = |id: &i32| {
            let is_overdue = |session: &Session| session.last_heartbeat_ms.is_none_or(|ms| now_ms > ms + RECONNECT_MS);
            self.of(*id).is_some_and(|it| it.expires_ms <= now_ms || (image.is_ringlog(*id) && is_overdue(it)))
        };
        // If some members of an ISR have expired and all the others have stopped sending heartbeats too, postpone the
        // fencing until all have expired. The simulator's injected bug skips this loop, as an earlier release did. The
        // member that was fenced last could then be elected even after losing its disk.
        while !expired.is_empty()
            && !marks::injected_bug!("controller: elect the last known leader although it has lost its log")
        {
            let mut isrs = image.partitions().map(|partition| &partition.isr);
            let is_split = |isr: &[i32]| (1..isr.len()).contains(&isr.iter().filter(|id| expired.contains(id)).count());
            let Some(waiting) = isrs.find(|isr| is_split(isr) && isr.iter().all(is_silent)) else { break };
            expired.retain(|id| !waiting.contains(id));
        }
        expired.iter().for_each(|id| self.end(*id));
        expired
    }

    /// Advances the time, and returns the brokers whose sessions have expired.
    fn advance_and_expire(&mut self, now_ms: u64) -> Vec<i32> {
        let stalled_ms = self.stalled_ms(now_ms);
        self.checked_ms = now_ms;
        self.by_broker.values_mut().for_each(|session| session.expires_ms += stalled_ms);

        let is_expired = |session: &Session| {
            let grace_ms = match session {
                Session { has_exited: true, .. } => 0,
                // A closed connection is stronger evidence of a failure than missing heartbeats, so this broker gets
                // only a quarter of the extra time.
                Session { conn: Some(_), last_heartbeat_ms: None, .. } => self.grace_ms / 4,
                _ => self.grace_ms,
            };
            session.expires_ms + grace_ms <= now_ms
        };
        self.by_broker.iter().filter(|(_, session)| is_expired(session)).map(|(id, _)| *id).collect()
    }

    /// How long the controller itself was stalled before this check.
    fn stalled_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.deadline_ms() + SESSION_CHECK_MS)
    }
}
