//! What other threads ask of a shard for operators, answered between two turns' work.

use super::Shard;
use crate::metrics::{Probe, ShardReading, Supplement};
use broker::api::telemetry::Pushed;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;

/// Replicas that are read in one turn: some tens of microseconds.
const REPLICAS_PER_PROBE: usize = 200;

impl Shard {
    /// Answers `probes` from now on, and gives what clients push to `pushes`.
    pub fn set_probes(&mut self, probes: Receiver<Probe>, pushes: Option<SyncSender<Box<Pushed>>>) {
        (self.probes, self.pushes) = (Some(probes), pushes);
    }

    pub(super) fn serve_probes(&mut self) {
        while let Some(probe) = self.probes.as_ref().and_then(|probes| probes.try_recv().ok()) {
            // Who has asked may have given up.
            match probe {
                Probe::Read(answer) => {
                    self.update_supplement();
                    drop(answer.send(self.reading()));
                }
                Probe::Replicas(after, answer) => drop(answer.send(self.broker.replicas(after, REPLICAS_PER_PROBE))),
                Probe::Listen(listener) if self.is_serving() => {
                    match self.io.with_driver(|driver| driver.adopt_listener(listener)) {
                        Ok(id) => self.listen(id),
                        Err(error) => {
                            tracing::error!("the console cannot reach the broker until the next start: {error}")
                        }
                    }
                }
                Probe::Listen(_) => {}
            }
        }
    }

    fn update_supplement(&self) {
        let supplement = Supplement {
            is_stranded: self.broker.is_isolated(),
            records_set_aside: self.broker.records_set_aside(),
            repairs_completed: self.broker.repairs_completed(),
            job_stall: self.broker.job_stall(),
            has_metadata_conflict: self.broker.has_metadata_conflict(),
            regions: self.broker.region_reports(),
            region_skipped_records: self.broker.region_skipped_records(),
            replication: self.broker.replication_counters(),
            shares: self.broker.share_counters(),
            client_memory: self.broker.memory_usage(),
            commits: self.broker.store().logs.commit_stats(),
            turn_times: self.turn_times,
            messages: self.mailboxes.sent(),
            wakeups: self.mailboxes.wakeups(),
        };
        if let Ok(mut slot) = self.supplement.lock() {
            *slot = supplement;
        }
    }

    fn reading(&self) -> ShardReading {
        let (counters, store) = (self.counters(), self.broker.store());
        let transports = self.transports.iter().map(|transport| transport.spent_bytes()).max().unwrap_or(0);
        let cpu = nix::time::clock_gettime(nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID);
        ShardReading {
            image: Arc::clone(self.broker.image()),
            counters: self.broker.counters(),
            quorum: self.broker.quorum_reading(),
            net: counters.net,
            disk: store.logs.disk_work(),
            folders: store.dirs().to_vec(),
            connections: counters.connections,
            connections_by_listener: self.broker.connections_by_listener(),
            memory_bytes: [transports, store.logs.tail_cache_bytes(), self.read_demand_bytes],
            cpu_seconds: cpu.map_or(0.0, |it| Duration::from(it).as_secs_f64()),
        }
    }
}
