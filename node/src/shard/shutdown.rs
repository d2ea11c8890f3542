//! How a shard stops: no new connections, the last answers, the logs flushed and marked clean.

use super::{Shard, Turn};
use crate::lifecycle::{DRAIN_TIMEOUT_MS, Lifecycle, STALL_TIMEOUT_MS};
use crate::mailboxes::MailboxItem;
use broker::Input;
use broker::cluster::ClusterInput;
use engine::log::{Shutdown, ShutdownError};
use engine::time::Mono;
use transport::Transport;

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::shard::stop";

/// How far stopping has come.
pub(super) enum Phase {
    Serving,
    /// Clients are still served, while other nodes take over.
    ControlledShutdown,
    /// No new connection; open ones may get their answers until then. None once they were told to go.
    Draining {
        until: Option<Mono>,
    },
    /// No connection is left; other shards may still need answers.
    Drained,
    /// No shard has a connection: the logs flush everything and are marked clean.
    Closing(Box<Closing>),
    /// Nothing is left to do.
    Ended(Option<Result<(), ShutdownError>>),
}

/// Logs on their way to their end, and what the other threads were told of it.
pub(super) struct Closing {
    pub(super) logs: Shutdown,
    steps: usize,
    unclosed: usize,
    /// When the logs that are left are counted again: that looks at each.
    count_at: Mono,
    /// Until when the last snapshot of the metadata is waited for.
    snapshot_until: Mono,
}

/// Time between two counts of the logs that are left, in milliseconds.
const COUNT_MS: u64 = 500;

/// How long a stop waits for a snapshot that the next start can do without, in milliseconds.
const SNAPSHOT_MS: u64 = 2_000;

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
            (self.unclosed, self.count_at) = (unclosed, now.plus_millis(COUNT_MS));
        }
    }
}

impl Shard {
    /// Flushes everything, marks the logs clean, and ends the shard.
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
            snapshot_until: now.plus_millis(SNAPSHOT_MS),
        }));
    }

    pub(super) fn turn_closing(&mut self, now: Mono) -> Turn {
        // What the others still say concerns nobody here any more.
        while let Some((_, item)) = self.mailboxes.receive_item() {
            if let MailboxItem::Connection(migrated) = item {
                self.discard(*migrated);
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
                self.phase = Phase::Ended(Some(result));
                self.io.abandon_tasks();
                Turn::Finished
            }
        }
    }

    pub(super) fn advance_shutdown(&mut self, now: Mono) {
        if matches!(self.phase, Phase::Serving) && self.lifecycle.is_stop_requested() {
            self.broker.handle(Input::Cluster(ClusterInput::Leave), self.clock(now));
            self.phase = Phase::ControlledShutdown;
        }
        if matches!(self.phase, Phase::ControlledShutdown) && self.broker.may_stop() {
            self.transports.iter_mut().for_each(Transport::stop);
            self.broker.handle(Input::Stopping, self.clock(now));
            self.process_effects(now);
            self.phase = Phase::Draining { until: Some(now.plus_millis(DRAIN_TIMEOUT_MS)) };
        }
        if let Phase::Draining { until } = &mut self.phase {
            if until.take_if(|until| *until <= now).is_some() {
                self.transports.iter_mut().for_each(Transport::close_all);
            }
            if self.transports.connection_count() == 0 {
                self.phase = Phase::Drained;
                self.lifecycle.mark_drained();
            }
        }
        if matches!(self.phase, Phase::Drained) && self.lifecycle.is_drained() {
            self.begin_close(now);
        }
    }
}
