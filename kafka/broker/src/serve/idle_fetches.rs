//! Connects fetch sessions with the shards that watch their idle partitions.
//!
//! ```text
//!  session's shard                         partition's shard
//!  several fetches found nothing ─ Watch ─► keeps the fetch, and evaluates it when the partition changes
//!  the partition is active again ◄─ Fired ─ the result would differ
//!  a fetch is waiting ───────────── Join ─► reads and watches, as for the other parts of that fetch
//! ```

use super::pending_requests::RequestKind;
use crate::api::k01_fetch::DelayedFetch;
use crate::connections::sessions::{FetchPosition, SentOffsets, Sessions, TopicRef};
use crate::io::{ConnId, ShardId};
use crate::metadata::MetadataImage;
use crate::partition::fetch::idle::{IdleFetch, WatchCommand, WatchId};
use crate::partition::request::{FetchClient, FetchParams, FetchResult, PartitionResponse, ReplyTo};
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, PartitionKey, Store};
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message about the idle partitions of fetch sessions.
#[derive(Debug)]
pub struct IdleMessage(Body);

#[derive(Debug)]
enum Body {
    Commands(Vec<(i32, WatchCommand)>),
    Fired(Vec<(i32, WatchId)>),
    Join(Vec<(ReplyTo, PartitionKey, FetchParams)>),
}

impl Sessions {
    /// Fetches depend on ACLs and broker registrations, whose changes fire no watch.
    pub(super) fn follow_image(&mut self, old: &MetadataImage, new: &MetadataImage) {
        if !new.has_same_members(old) || !Arc::ptr_eq(&new.clients().acls, &old.clients().acls) {
            self.revalidate();
        }
    }
}

impl<S: Store> Broker<S> {
    /// Delivers the sessions' commands, and reports the watches that have fired.
    pub(crate) fn drive_idle_fetches(&mut self) {
        self.flush_session_outbox();
        while let Some((shard, fired)) = self.partitions.poll_fired_watches() {
            self.send_idle(shard, Body::Fired(fired));
        }
    }

    pub(super) fn handle_idle_message(&mut self, from: ShardId, message: IdleMessage) {
        match message.0 {
            Body::Commands(commands) => {
                commands
                    .into_iter()
                    .for_each(|(id, command)| self.partitions.handle_watch_command((from, id), command));
            }
            Body::Fired(fired) => self.watches_fired(fired),
            Body::Join(parts) => {
                parts.into_iter().for_each(|(ticket, key, ask)| self.partitions.join_fetch(ticket, key, ask));
                self.drain_partitions();
            }
        }
    }

    /// Makes the partitions idle for which a fetch that is complete, and those before it, have found nothing.
    pub(crate) fn watch_quiet_partitions(&mut self, session_id: i32, conn: ConnId, wait: &DelayedFetch) {
        for (place, want, told) in self.fetch_sessions.take_quiet(session_id) {
            let Ok((location, fetch)) = self.resolve_idle(conn, wait, &place, &want, told) else { continue };
            // The owner would refuse a client that is behind, which might lose its turn meanwhile.
            let is_at_end = match fetch.params.client {
                FetchClient::Follower(_) => want.flushed_offset >= told.high_watermark.max(want.fetch_offset),
                _ if fetch.params.read_committed => want.fetch_offset >= told.last_stable_offset,
                _ => want.fetch_offset >= told.high_watermark,
            };
            if is_at_end {
                self.fetch_sessions.watch(session_id, place, location, fetch);
            }
        }
        self.flush_session_outbox();
    }

    fn flush_session_outbox(&mut self) {
        while let Some((owner, commands)) = self.fetch_sessions.outbox.commands.pop_first() {
            self.send_idle(owner, Body::Commands(commands));
        }
        while let Some((topic, count)) = self.fetch_sessions.outbox.fetch_counts.pop() {
            self.counters.add_fetches(topic, count);
        }
    }

    fn watches_fired(&mut self, fired: Vec<(i32, WatchId)>) {
        let (mut joins, mut failures) = (BTreeMap::<ShardId, Vec<_>>::new(), Vec::new());
        for (session_id, watch) in fired {
            let Some((id, place, want, told)) = self.fetch_sessions.watch_fired(session_id, watch) else { continue };
            let Some(gather) = self.pending_requests.get(id) else { continue };
            let RequestKind::Fetch(wait) = &gather.kind else { unreachable!("gather ids are not reused") };
            marks::reached!("broker: an idle partition joined a waiting fetch");

            let ticket = ReplyTo { shard: self.shard, request_id: id, slot: gather.slots.len() as u32 };
            let resolved = self.resolve_idle(gather.origin.conn, wait, &place, &want, told);
            match resolved {
                Ok(((owner, key), fetch)) => joins.entry(owner).or_default().push((ticket, key, fetch.params)),
                Err(code) => failures.push((ticket, code)),
            }
            self.pending_requests.add_fetch_slot(id, (place, want), told, resolved.ok().map(|((owner, _), _)| owner));
        }

        // What can complete a fetch comes last, so that no Join follows the Unwatch of its fetch.
        let local = joins.remove_entry(&self.shard);
        for (owner, parts) in joins.into_iter().chain(local) {
            self.send_idle(owner, Body::Join(parts));
        }
        for (ticket, code) in failures {
            self.send_partition_response(ticket, PartitionResponse::Fetch(FetchResult::failed(code)));
        }
    }

    /// Authorizes and locates one partition of a session.
    fn resolve_idle(
        &self,
        conn: ConnId,
        wait: &DelayedFetch,
        (topic, index): &(TopicRef, i32),
        want: &FetchPosition,
        told: SentOffsets,
    ) -> Result<((ShardId, PartitionKey), IdleFetch), ErrorCode> {
        let client = &self.connections.by_id.get(&conn).ok_or(ErrorCode::NetworkException)?.client;
        let access = self.access_of(client, ApiKey::Fetch);
        let topic = topic.authorize(&if wait.is_replica { access.as_node() } else { access })?;
        let ask = wait.partition_params(&self.image, &topic, *index, want)?;
        let state = topic.partition(*index);
        let fetch =
            IdleFetch { params: ask, sent: told, partition_epoch: state.map_or(-1, |state| state.partition_epoch) };
        Ok((self.locate(&topic, *index)?, fetch))
    }

    fn send_idle(&mut self, to: ShardId, body: Body) {
        self.send(to, ShardMessage::IdleFetch(IdleMessage(body)));
    }
}
