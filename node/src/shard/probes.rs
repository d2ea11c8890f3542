//! Serves other threads' requests for this shard's metrics, and logs its counters on SIGUSR1.

use super::Shard;
use crate::counters::ShardCounters;
use crate::metrics::{Probe, ShardReading, Supplement};
use crate::store::{EngineChunk, EngineStore};
use broker::api::telemetry::Pushed;
use broker::internal::Storage;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::Duration;
use transport::server::ServerTransport;

/// The page size of a `Probe::Replicas` request. Reading one page takes some tens of microseconds.
const REPLICAS_PER_PROBE: usize = 200;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Serves the metrics requests from `probes` from now on, and sends the metrics that clients push to
    /// `client_metrics`.
    pub fn set_probes(&mut self, probes: Receiver<Probe>, client_metrics: Option<SyncSender<Box<Pushed>>>) {
        (self.probes, self.client_metrics) = (Some(probes), client_metrics);
        if let Ok(mut slot) = self.supplement.lock() {
            slot.schema_feed = Some(Arc::clone(self.broker.schema_feed()));
        }
    }

    pub(super) fn serve_metrics_requests(&mut self) {
        // A metadata conflict keeps the node from becoming ready, and no metrics request arrives until then. So that
        // flag is published without a request.
        if !self.broker.is_ready()
            && let Ok(mut slot) = self.supplement.lock()
        {
            slot.has_metadata_conflict = self.broker.has_metadata_conflict();
        }

        while let Some(probe) = self.probes.as_ref().and_then(|probes| probes.try_recv().ok()) {
            // The requester may have timed out, so a failed send is ignored.
            match probe {
                Probe::Read(reply) => {
                    self.update_supplement();
                    drop(reply.send(self.reading()));
                }
                Probe::Replicas(after, reply) => drop(reply.send(self.broker.replicas(after, REPLICAS_PER_PROBE))),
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

    /// This shard's counters since its start.
    pub fn counters(&self) -> ShardCounters {
        let store = self.broker.store();
        ShardCounters {
            net: self.transports.values().map(ServerTransport::counters).sum(),
            connections: self.transports.connection_count(),
            driver_bytes: self.io.with_driver(|driver| driver.copied_bytes()),
            produced_bytes: store.produced_bytes(),
            tail_bytes: store.logs.copied_bytes(),
            edge_bytes: store.logs.partial_block_bytes(),
            fetched_bytes: self.fetch_counters.bytes,
            fetch_copied_bytes: self.fetch_counters.copied_bytes,
            mail: self.mailboxes.sent(),
            strays: self.mailboxes.forwarded_datagrams(),
        }
    }

    pub(super) fn log_counters_if_requested(&mut self) {
        let requests = self.lifecycle.counter_requests();
        if std::mem::replace(&mut self.counter_requests, requests) != requests {
            tracing::info!("counters of shard {}: {}", self.mailboxes.shard_id().0, self.counters());
        }
    }

    fn update_supplement(&self) {
        let supplement = Supplement {
            is_isolated: self.broker.is_isolated(),
            records_set_aside: self.broker.records_set_aside(),
            repairs_completed: self.broker.repairs_completed(),
            job_stall: self.broker.job_stall(),
            has_metadata_conflict: self.broker.has_metadata_conflict(),
            regions: self.broker.region_reports(),
            region_skipped_records: self.broker.region_skipped_records(),
            replication: self.broker.replication_counters(),
            shares: self.broker.share_counters(),
            client_memory: self.broker.memory_usage(),
            tiers: self.broker.tier_report(),
            zones: self.broker.zone_report(),
            read_cache_bytes: self.broker.store().logs.read_cache_bytes(),
            commits: self.broker.store().logs.flush_stats(),
            turn_times: self.turn_times,
            messages: self.mailboxes.sent(),
            wakeups: self.mailboxes.wakeups(),
            schema_feed: Some(Arc::clone(self.broker.schema_feed())),
        };
        if let Ok(mut slot) = self.supplement.lock() {
            *slot = supplement;
        }
    }

    fn reading(&self) -> ShardReading {
        let (counters, store) = (self.counters(), self.broker.store());
        let network_bytes = self.transports.values().map(|transport| transport.used_bytes()).max().unwrap_or(0);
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
            memory_bytes: [network_bytes, store.logs.tail_cache_bytes(), self.read_demand_bytes],
            cpu_seconds: cpu.map_or(0.0, |it| Duration::from(it).as_secs_f64()),
        }
    }
}
