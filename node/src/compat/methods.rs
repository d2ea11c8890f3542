//! Released methods and constants that have been replaced.

use crate::banner::Banner;
use crate::cluster::dial::{Dialer, QuicLinks, Resolver};
use crate::cluster::files::ClusterFiles;
use crate::config::Level;
use crate::counters::ShardCounters;
use crate::credential_reload::CredentialReloader;
use crate::disk_reads::{DiskRead, DiskReadQueue};
use crate::endpoints::BoundListener;
use crate::lifecycle::Lifecycle;
use crate::mailboxes::Mailboxes;
use crate::metrics::Probe;
use crate::output::Output;
use crate::quic::Renewable;
use crate::reconfig::MainThreadTask;
use crate::recover::{RecoverError, ScanResult};
use crate::shard::Shard;
use crate::shards::MetadataCounts;
use crate::store::{EngineChunk, EngineStore};
use broker::api::telemetry::Pushed;
use broker::config::{Layers, Values};
use broker::internal::Storage;
use broker::{Broker, ShardId};
use engine::log::ShutdownError;
use engine::mailbox::Parking;
use engine::shard::Io;
use engine::time::Mono;
use protocol::Uuid;
use security::tls::config::Connector;
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender};
use transport::ForwardedDatagrams;

impl Level {
    /// The operator need not act. As a constant, it still works in patterns.
    #[doc(hidden)]
    #[deprecated(note = "use `Level::WithoutEffect`")]
    #[expect(non_upper_case_globals, reason = "it stands in for a variant")]
    pub const Info: Level = Level::WithoutEffect;
}

impl BoundListener {
    /// The socket that a shard accepts from. Panics if only QUIC serves the listener, which release 0.1 could not
    /// configure.
    #[doc(hidden)]
    #[deprecated(note = "use `ShardSockets::of`")]
    pub fn socket_of(&self, shard: usize) -> &TcpListener {
        self.tcp_socket(shard).unwrap_or_else(|| panic!("listener {} has no TCP socket", self.name))
    }
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    #[doc(hidden)]
    #[deprecated(note = "use `enable_connection_migration`")]
    pub fn share_connections(&mut self) {
        self.enable_connection_migration();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_main_thread_sender`")]
    pub fn tell_outside(&mut self, outside: impl FnMut(MainThreadTask) + 'static) {
        self.set_main_thread_sender(outside);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `index`")]
    pub fn number(&self) -> usize {
        self.index()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `metadata_counts`")]
    pub fn contents(&self) -> MetadataCounts {
        self.metadata_counts()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `startup_failure`")]
    pub fn start_trouble(&self) -> Option<&str> {
        self.startup_failure()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `has_topics`")]
    pub fn knows(&self, topics: &[Uuid]) -> bool {
        self.has_topics(topics)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `prepare_park`")]
    pub fn fall_asleep(&mut self) -> Option<Parking> {
        self.prepare_park()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `take_result`")]
    pub fn ended(&mut self) -> Option<Result<(), ShutdownError>> {
        self.take_result()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `counters`")]
    pub fn counts(&self) -> ShardCounters {
        self.counters()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_dialer`")]
    pub fn dial_with(&mut self, dialer: Box<dyn transport::Dialer>) {
        self.set_dialer(dialer);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_link_tls`")]
    pub fn link_with(&mut self, tls: [Option<Connector>; 2]) {
        self.set_link_tls(tls);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_resolver`")]
    pub fn resolve_with(&mut self, resolver: Resolver) {
        self.set_resolver(resolver);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_quic_dialer`")]
    pub fn link_over(&mut self, quic: QuicLinks) {
        self.set_quic_dialer(quic);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_probes`")]
    pub fn observe(&mut self, probes: Receiver<Probe>, pushes: Option<SyncSender<Box<Pushed>>>) {
        self.set_probes(probes, pushes);
    }
}

impl ClusterFiles {
    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub async fn open(io: &Io, me: ShardId, data: &Path, broker: &mut Broker<EngineStore>) -> Result<(), RecoverError> {
        Box::pin(ClusterFiles::load(io, me, data, broker)).await
    }
}

impl DiskReadQueue {
    #[doc(hidden)]
    #[deprecated(note = "use `push`")]
    pub fn ask(&mut self, read: DiskRead, log_bytes: u64) {
        self.push(read, log_bytes);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `push_no_wait`")]
    pub fn ask_optional(&mut self, read: DiskRead, log_bytes: u64) {
        self.push_no_wait(read, log_bytes);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `retry`")]
    pub fn ask_again(&mut self, read: DiskRead) {
        self.retry(read);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `pop_admitted`")]
    pub fn next(&mut self, held_bytes: usize) -> Option<DiskRead> {
        self.pop_admitted(held_bytes)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `pop_expired`")]
    pub fn give_up(&mut self, now: Mono) -> Option<u64> {
        self.pop_expired(now)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `complete`")]
    pub fn done(&mut self, cost_bytes: usize) {
        self.complete(cost_bytes);
    }
}

impl Lifecycle {
    #[doc(hidden)]
    #[deprecated(note = "use `request_counters`")]
    pub fn ask_counts(&self) {
        self.request_counters();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `counter_requests`")]
    pub fn count_asks(&self) -> usize {
        self.counter_requests()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `mark_drained`")]
    pub fn note_drained(&self) {
        self.mark_drained();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `add_close_steps`")]
    pub fn note_closing(&self, steps: usize) {
        self.add_close_steps(steps);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `update_unclosed_logs`")]
    pub fn note_unclosed(&self, before: usize, now: usize) {
        self.update_unclosed_logs(before, now);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `close_progress`")]
    pub fn closing(&self) -> (usize, usize) {
        self.close_progress()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `update_read_demand`")]
    pub fn want(&self, before_bytes: usize, now_bytes: usize) {
        self.update_read_demand(before_bytes, now_bytes);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `read_demand_bytes`")]
    pub fn wanted_bytes(&self) -> usize {
        self.read_demand_bytes()
    }
}

impl Mailboxes {
    #[doc(hidden)]
    #[deprecated(note = "use `forward_datagrams`")]
    pub fn send_stray(&mut self, to: ShardId, stray: ForwardedDatagrams) {
        self.forward_datagrams(to, stray);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `forwarded_datagrams`")]
    pub fn strays(&self) -> u64 {
        self.forwarded_datagrams()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `shard_id`")]
    pub fn me(&self) -> ShardId {
        self.shard_id()
    }
}

impl CredentialReloader {
    #[doc(hidden)]
    #[deprecated(note = "use `apply_config`")]
    pub fn follow(&self, layers: Layers<'_>) {
        self.apply_config(layers);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `attach_quic`")]
    pub fn add(&self, sides: &[Renewable]) {
        self.attach_quic(sides);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `validate_stores`")]
    pub fn try_stores(&self, dynamic: &Values, named: &[String]) -> Result<(), String> {
        self.validate_stores(dynamic, named)
    }
}

impl ScanResult {
    #[doc(hidden)]
    #[deprecated(note = "use `split_by_shard`")]
    pub fn shares(&self, shards: usize) -> Vec<ScanResult> {
        self.split_by_shard(shards)
    }
}

impl Dialer {
    #[doc(hidden)]
    #[deprecated(note = "use `set_tls`")]
    pub fn speak(&mut self, tls: [Option<Connector>; 2]) {
        self.set_tls(tls);
    }
}

impl Output {
    #[doc(hidden)]
    #[deprecated(note = "use `print`")]
    pub fn say(&self, lines: &[u8]) {
        self.print(lines);
    }
}

impl Banner<'_> {
    #[doc(hidden)]
    #[deprecated(note = "use `kafka_ready_line`")]
    pub fn in_kafkas_words(&self) -> String {
        self.kafka_ready_line()
    }
}
