//! Carries out the broker's effects: responses, messages to other shards, disk reads and cluster I/O. It also passes
//! the logs' events back to the broker.
//!
//! Appends and truncations are not effects: the broker calls the store itself. Their disk I/O starts in
//! `drive_logs`, and their completion reaches the broker as a log event.

use super::Shard;
use super::cluster::transport_of;
use crate::reconfig::{self, MainThreadTask};
use crate::store::{EngineChunk, EngineStore};
use broker::internal::{Effect, Input, Storage};
use broker::io::ReplyPart;
use broker::{Now, Responses};
use engine::log::StorageEvent;
use engine::mem::Slice;
use engine::time::{Mono, Wall};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::channel;
use transport::Control;
use transport::replies::RequestOutcome;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Carries out the broker's effects and drives the logs, until neither has anything left to do.
    pub(super) fn process_effects(&mut self, mono: Mono) {
        let now = self.clock(mono);
        loop {
            self.send_responses();
            while let Some(effect) = self.broker.poll_shard_effect() {
                self.apply_effect(effect);
                self.send_responses();
            }

            // A log event, such as a completed fsync, may let the broker respond to further requests.
            if !self.drive_logs(mono, now) {
                return;
            }
        }
    }

    /// Lets the logs submit their due writes and fsyncs, and passes their events to the broker. Returns whether the
    /// broker got any event.
    fn drive_logs(&mut self, mono: Mono, now: Now) -> bool {
        // Retention and segment rolling use the system's wall clock, corrected if it is far from the cluster's.
        let wall = Wall(self.broker.image().time(now).wall_ms);
        self.broker.store_mut().logs.poll(mono, wall);

        let mut has_events = false;
        while let Some(event) = self.broker.store_mut().logs.poll_storage_event() {
            log_storage_event(&event);
            if !self.lifecycle.is_open() {
                self.startup_failure = self.startup_failure.take().or_else(|| write_failure(&event));
            }
            if let StorageEvent::Relocated { from, to, .. } = &event {
                self.broker.store_mut().count_moved_log(from, to);
            }

            if event.affects_partition() {
                self.broker.handle_storage_event(&event, now);
                has_events = true;
            }
        }

        // These logs have written a new log start offset to their checkpoint.
        while let Some(id) = self.broker.store_mut().logs.poll_checkpointed_start() {
            self.broker.handle_checkpointed_start(id, now);
            has_events = true;
        }
        has_events
    }

    /// Sends the small responses that the broker has encoded into one shared buffer, such as Produce responses.
    fn send_responses(&mut self) {
        while let Some(Responses { conn, seqs, frames }) = self.broker.poll_responses() {
            let (transport, conn) = transport_of(&mut self.transports, &mut self.controller_transports, conn);
            transport.reply_copied(conn, seqs, frames);
        }
    }

    /// Carries out one effect of the broker.
    fn apply_effect(&mut self, effect: Effect<EngineChunk>) {
        match effect {
            Effect::Reply { conn, seq, parts } => {
                let parts = parts.into_iter().map(|part| self.slice_of(part)).collect();
                self.respond(conn, seq, RequestOutcome::Send(parts));
            }
            Effect::NoReply { conn, seq } => self.respond(conn, seq, RequestOutcome::NO_RESPONSE),
            Effect::Close { conn, seq, reason } => self.respond(conn, seq, RequestOutcome::Close(reason)),
            Effect::Control { conn, control } => self.control_connection(conn, control),
            Effect::Move { conn, to } => self.move_connection(conn, to),
            Effect::Send { to, msg } => self.mailboxes.send_bundled(to, msg),
            Effect::ReadDisk { ticket, log, range, may_be_empty } => self.queue_read(ticket, log, range, may_be_empty),
            Effect::MeasureDirs { ticket } => self.measure_dirs(ticket),
            Effect::ValidateKeystores { ticket, values, changed_keys } => {
                self.validate_keystores(ticket, values, changed_keys)
            }
            Effect::FindTimestamp { ticket, log, timestamp } => self.look_up_timestamp(ticket, log, timestamp),
            Effect::Reconfigured => (self.to_main_thread)(MainThreadTask::Configs(Arc::clone(self.broker.image()))),
            Effect::MetadataPublished => self.apply_metadata(),
            Effect::Telemetry(pushed) => drop(self.client_metrics.as_ref().map(|sender| sender.try_send(pushed))),
            Effect::Cluster(effect) => self.apply_cluster_effect(effect),
            Effect::Loggers(loggers) => (self.to_main_thread)(MainThreadTask::Loggers(loggers)),
        }
    }

    /// Converts part of a response into a buffer for the transport. Record batches are normally shared, not copied.
    fn slice_of(&mut self, part: ReplyPart<EngineChunk>) -> Slice {
        let chunk = match part {
            ReplyPart::Bytes(bytes) => return Slice::from(bytes),
            ReplyPart::Chunk(chunk) => chunk,
        };
        self.fetch_counters.bytes += chunk.len() as u64;
        self.fetch_counters.copied_bytes += if matches!(chunk, EngineChunk::Slice(_)) { 0 } else { chunk.len() as u64 };
        chunk.into_slice()
    }

    /// Completes request `seq` of a connection, on a broker or a controller listener.
    fn respond(&mut self, conn: broker::ConnId, seq: u64, outcome: RequestOutcome) {
        let (transport, conn) = transport_of(&mut self.transports, &mut self.controller_transports, conn);
        transport.complete_request(conn, seq, outcome);
    }

    /// Mutes, limits or closes a connection, on a broker or a controller listener.
    fn control_connection(&mut self, conn: broker::ConnId, control: broker::Control) {
        let (transport, conn) = transport_of(&mut self.transports, &mut self.controller_transports, conn);
        transport.control(
            conn,
            match control {
                broker::Control::Mute(on) => Control::Mute(on),
                broker::Control::FrameBytesMax(max) => Control::FrameBytesMax(max),
                broker::Control::End(reason) => Control::End(reason),
            },
        );
    }

    /// Passes a new metadata image on to the parts of the node outside the broker. Only the shard that
    /// publishes the image gets this effect.
    fn apply_metadata(&mut self) {
        self.apply_journal_dirs();

        let image = self.broker.image();
        self.dialer.prefetch(image);
        self.addresses.iter_mut().for_each(|addresses| addresses.follow(image));

        if image.settings().statics.contains_key("zookeeper.listener") {
            (self.to_main_thread)(MainThreadTask::Image(Arc::clone(image)));
        }
        if !image.settings().security.first_users.is_empty() && !image.clients().credentials.is_empty() {
            (self.to_main_thread)(MainThreadTask::Users);
        }
    }

    /// Has the main thread validate the keystores of a config change, because reading them blocks.
    fn validate_keystores(&mut self, ticket: u64, values: broker::config::Values, changed_keys: Vec<String>) {
        let (io, inbox, (sender, receiver)) = (self.io.clone(), Rc::clone(&self.inbox), channel());
        (self.to_main_thread)(MainThreadTask::TryStores { values, named: changed_keys, answer: sender });
        self.io.spawn(async move {
            // The task is dropped if there is no main thread, as in the simulator. The change is then accepted.
            let result = reconfig::recv_from_thread(&io, receiver).await.unwrap_or(Ok(()));
            inbox.borrow_mut().push_back(Input::KeystoresValidated { ticket, result });
        });
    }
}

/// Returns why a log cannot be written, if `event` reports that.
fn write_failure(event: &StorageEvent) -> Option<String> {
    match event {
        StorageEvent::Unwritable { error, .. } => Some(error.clone()),
        StorageEvent::NonDurableDropped { shortage, .. } => Some(shortage.to_string()),
        _ => None,
    }
}

/// Logs a storage event for the operator. The broker sends clients the error codes.
fn log_storage_event(event: &StorageEvent) {
    match event {
        StorageEvent::Unwritable { error, .. } => {
            // The log is read-only from now on: its durable records stay readable. Operators see it as "offline".
            marks::reached!("node: a log became unwritable");
            tracing::error!("a partition is offline until a restart has verified it: {error}");
        }
        // The engine has already logged the lack of disk space or another resource, once for all logs that it affects.
        StorageEvent::NonDurableDropped { id, from, shortage } => {
            tracing::debug!(log = id.0, "{shortage}: records from offset {from} on were not stored");
        }
        StorageEvent::CorruptionFound { file, damage, .. } => {
            tracing::error!(
                "{}: {damage}; these records are not served: restore the file, unless it is repaired from another replica",
                file.display()
            );
        }
        StorageEvent::AppendsResumed { id } => {
            marks::reached!("node: appends resumed after a shortage");
            tracing::debug!(log = id.0, "appends are accepted again");
        }
        StorageEvent::Relocated { id, from, to } => {
            marks::reached!("node: a log was moved to another directory");
            tracing::info!(log = id.0, "moved from {} to {}", from.display(), to.display());
        }
        StorageEvent::RelocationFailed { id, error } => {
            tracing::error!(log = id.0, "not moved to another log directory, it is served where it was: {error}");
        }
        _ => {}
    }
}
