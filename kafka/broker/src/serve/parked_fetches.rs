//! Adds the new records of a follower's parked partitions to its fetch in progress (`connections/sessions/parked.rs`).

use super::pending_requests::RequestKind;
use crate::api::k01_fetch::DelayedFetch;
use crate::connections::sessions::{IdlePartition, TopicRef};
use crate::io::ConnId;
use crate::{Broker, PartitionKey, Storage};

impl<S: Storage> Broker<S> {
    /// Parks a partition for which `fetch` has left no records, if it qualifies.
    pub(super) fn park_partition(
        &mut self,
        session_id: i32,
        conn: ConnId,
        fetch: &DelayedFetch,
        candidate: IdlePartition,
    ) {
        let Ok(((owner, key), idle_fetch)) = self.resolve_idle(conn, fetch, &candidate) else { return };
        // Outside the ISR, it is a fetch that lets the follower join.
        let is_in_isr = |id| self.image.partition(key).is_some_and(|state| state.isr.contains(&id));
        if owner == self.shard
            && fetch.parking_follower().is_some_and(is_in_isr)
            && self.partitions.park_fetch(session_id, key, &idle_fetch)
            && let Some(session) = self.fetch_sessions.get_mut(session_id)
        {
            session.park(&candidate.partition);
        }
    }

    /// Serves the parked partitions that have changed.
    #[inline]
    pub(super) fn drive_parked_fetches(&mut self) {
        while let Some((session_id, key, more)) = self.partitions.poll_parked_fetch() {
            self.serve_parked(session_id, key, more);
        }
    }

    /// Serves the parked partitions that changed before the session's current fetch began.
    pub(crate) fn serve_deferred_parked(&mut self, session_id: i32) {
        let keys = self.fetch_sessions.get_mut(session_id).map(|it| it.parked.take_deferred()).unwrap_or_default();
        for (index, key) in keys.iter().enumerate() {
            self.serve_parked(session_id, *key, keys.len() - index - 1);
        }
    }

    /// Up to `more` further partitions may be added to the same fetch.
    fn serve_parked(&mut self, session_id: i32, key: PartitionKey, more: usize) {
        let Some(session) = self.fetch_sessions.get_mut(session_id) else { return };
        let Some((request_id, request)) =
            session.current_fetch.and_then(|id| Some((id, self.pending_requests.get(id)?)))
        else {
            return session.parked.defer(key);
        };
        let RequestKind::Fetch(fetch) = &request.kind else { unreachable!("request ids are not reused") };
        let Some(parked) = session.parked.get_mut(&key) else { return };
        let (origin, partition) = (request.origin, (TopicRef::Id(key.topic), key.index));

        // The fetch has read the partition before this change, and is about to complete. The next one reads it again.
        let Some(position) = parked.next_position() else { return session.unpark(partition) };

        match fetch.parked_params(&position).and_then(|params| self.partitions.read_parked(session_id, &key, &params)) {
            Some((result, log_end)) => {
                marks::reached!("leader: a parked partition's records joined a fetch");
                parked.record_read(log_end);
                self.note_traffic(origin, self.shard, result.size_bytes());
                self.pending_requests.add_fetch_result(request_id, (partition, position), result, more);
            }
            // Errors, new offsets and disk reads take the path of an idle partition that has changed.
            None => {
                let active = session.unpark_for_join(partition);
                self.join_delayed_fetches(active.map(|partition| (request_id, partition)));
            }
        }
    }
}
