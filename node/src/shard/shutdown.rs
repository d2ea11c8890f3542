//! A shard's shutdown: it performs the controlled shutdown, drains its connections, completes its backup, and flushes
//! and closes its logs.

use super::{Shard, Turn};
use crate::lifecycle::{DRAIN_TIMEOUT_MS, Lifecycle, STALL_TIMEOUT_MS};
use crate::mailboxes::MailboxItem;
use crate::store::{EngineChunk, EngineStore};
use broker::cluster::ClusterInput;
use broker::internal::{Input, Storage};
use engine::log::{Shutdown, ShutdownError};
use engine::time::Mono;
use transport::server::ServerTransport;

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::shard::stop";

/// How far the shard's shutdown has progressed. The phases follow each other in this order.
pub(super) enum Phase {
    Serving,
    /// Clients are still served, while the controller takes a restore point, and then moves leadership of this broker's
    /// partitions to other brokers.
    ControlledShutdown,
    /// No connection is accepted. Open ones may get their responses until the deadline, which is `None` once it has
    /// passed and they are being closed.
    Draining {
        until: Option<Mono>,
    },
    /// This shard has no connection left, but still serves its partitions to the connections of other shards.
    Drained,
    /// No shard has a connection, so no more records are acknowledged. The last ones may reach the backup until the deadline.
    BackingUp {
        until: Mono,
    },
    /// The logs are flushed, and get their clean-shutdown markers.
    Closing(Box<Closing>),
    /// The shard has stopped, with this result until it is taken.
    Stopped(Option<Result<(), ShutdownError>>),
}

/// The logs that are being closed, and the progress that was last reported to the main thread.
pub(super) struct Closing {
    pub(super) logs: Shutdown,
    steps: usize,
    unclosed: usize,
    /// When the unclosed logs are counted next. Counting visits every log.
    count_at: Mono,
    /// The deadline for the last metadata snapshot and high watermark checkpoint.
    snapshot_until: Mono,
}

/// How often the unclosed logs are counted, in milliseconds.
const COUNT_INTERVAL_MS: u64 = 500;

/// How long a shutdown waits for a metadata snapshot, in milliseconds. The next start does not depend on it.
const SNAPSHOT_TIMEOUT_MS: u64 = 2_000;

/// How long a shutdown waits for its last records to reach the backup, in milliseconds.
const BACKUP_TIMEOUT_MS: u64 = 5_000;

impl Closing {
    fn report_progress(&mut self, lifecycle: &Lifecycle, now: Mono) {
        let steps = self.logs.steps();
        if steps != self.steps {
            lifecycle.add_close_steps(steps - self.steps);
            self.steps = steps;
        }
        if now >= self.count_at {
            let unclosed = self.logs.remaining();
            lifecycle.update_unclosed_logs(self.unclosed, unclosed);
            (self.unclosed, self.count_at) = (unclosed, now.plus_millis(COUNT_INTERVAL_MS));
        }
    }
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Snapshots the producer state, and starts to flush and close the logs.
    pub(super) fn begin_close(&mut self, now: Mono) {
        self.broker.snapshot_producer_state();
        tracing::debug!(target: LOGGER, "counters of shard {}: {}", self.mailboxes.shard_id().0, self.counters());
        let logs = self.broker.store_mut().take_logs(&self.io);
        let logs = logs.begin_shutdown(now.plus_millis(STALL_TIMEOUT_MS));
        self.phase = Phase::Closing(Box::new(Closing {
            logs,
            steps: 0,
            unclosed: 0,
            count_at: now,
            snapshot_until: now.plus_millis(SNAPSHOT_TIMEOUT_MS),
        }));
    }

    /// One turn while the logs are closing. The broker gets no more input.
    pub(super) fn turn_closing(&mut self, now: Mono) -> Turn {
        // No request is left, so messages from other shards are dropped, and migrating connections are closed.
        while let Some((_, item)) = self.mailboxes.receive_item() {
            if let MailboxItem::Connection(migrated) = item {
                self.close_migrating_connection(*migrated);
            }
        }

        let Phase::Closing(closing) = &mut self.phase else { return Turn::Finished };
        let store = self.broker.store();
        let is_writing = store.cluster.as_ref().is_some_and(|files| files.is_writing());
        if is_writing && now < closing.snapshot_until {
            return Turn::Park(Some(closing.snapshot_until));
        }

        match closing.logs.poll(now, self.io.wall()) {
            None => {
                closing.report_progress(&self.lifecycle, now);
                Turn::Park(Some(closing.logs.next_deadline()))
            }
            Some(result) => {
                self.lifecycle.update_unclosed_logs(closing.unclosed, 0);
                self.phase = Phase::Stopped(Some(result));
                self.io.abandon_tasks();
                Turn::Finished
            }
        }
    }

    /// Moves through as many shutdown phases as are due.
    pub(super) fn advance_shutdown(&mut self, now: Mono) {
        if matches!(self.phase, Phase::Serving) && self.lifecycle.is_stop_requested() {
            self.broker.handle_input(Input::Cluster(ClusterInput::Leave), self.clock(now));
            self.phase = Phase::ControlledShutdown;
        }

        // The broker may stop once the controller has moved leadership of its partitions. It then completes its delayed
        // requests.
        if matches!(self.phase, Phase::ControlledShutdown) && self.broker.may_stop() {
            self.transports.values_mut().for_each(ServerTransport::stop);
            self.broker.handle_input(Input::Stopping, self.clock(now));
            self.process_effects(now);
            self.phase = Phase::Draining { until: Some(now.plus_millis(DRAIN_TIMEOUT_MS)) };
        }

        if let Phase::Draining { until } = &mut self.phase {
            if until.take_if(|until| *until <= now).is_some() {
                self.transports.values_mut().for_each(ServerTransport::close_all);
            }
            if self.transports.connection_count() == 0 {
                self.phase = Phase::Drained;
                self.lifecycle.mark_drained();
            }
        }

        if matches!(self.phase, Phase::Drained) && self.lifecycle.is_drained() {
            self.phase = Phase::BackingUp { until: now.plus_millis(BACKUP_TIMEOUT_MS) };
        }

        if matches!(self.phase, Phase::BackingUp { until } if until <= now || self.broker.is_backed_up()) {
            self.broker.log_backup_gaps();
            self.begin_close(now);
        }
    }
}
