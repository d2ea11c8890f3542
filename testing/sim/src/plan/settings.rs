//! The settings that a seed gives each node. Limits are small, so that little data exercises many code paths.

use super::{Feature, Plan, pick, stream};
use crate::checks::{DELIVERY_LIMIT, LOCK_MS};
use crate::cluster::process::{PORT, Setup};
use broker::BrokerSettings;
use broker::config::Values;
use broker::settings::{ClusterSettings, ControllerListener, ListenerSettings};
use engine::internal::FlushPolicy;
use engine::log::LogLimits;
use raft::Address;
use security::acl::ANONYMOUS;
use security::{Keys, ListenerSecurity, Protocol};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use transport_quic::congestion::Congestion;

const CONTROLLER_PORT: u16 = 9093;
const SASL_PORT: u16 = 9094;
const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
/// The user name and password of the SASL client.
pub(crate) const GUEST: &str = "guest";
/// The lifetime of a SASL session, in milliseconds.
pub(crate) const SESSION_MS: u64 = 1_000;

impl Plan {
    /// With the shortest interval, records move from the journal to extents every 72 s.
    pub(crate) fn backup_interval_ms(&self) -> u64 {
        pick(&mut self.rng("backup settings"), &[100, 500, 2_000])
    }

    /// How far back a restore can go.
    pub(crate) fn backup_window_ms(&self) -> u64 {
        pick(&mut self.rng("backup window"), &[2_000, 15_000, 3_600_000])
    }

    /// The configuration of node `id`. The caller sets its directory ids and its shard count.
    pub(crate) fn setup(&self, id: i32, addresses: &[IpAddr]) -> Setup {
        let rng = &mut self.rng("settings");
        let voters = if self.region_of(id) == 0 { 0..self.voters } else { self.voters..self.nodes };
        // Restore points keep changing the metadata. Also in the smallest fetches, a snapshot must outlast its
        // download, and a node must read the log several times faster than it grows.
        let (snapshot_bytes_min, fetch_bytes_min) = if self.has(Feature::Backup) { (4 << 10, 900) } else { (500, 300) };
        let numbers = [
            ("offsets.topic.num.partitions", pick(rng, if self.is_single() { &[1, 3, 8] } else { &[1, 2] })),
            ("offsets.topic.replication.factor", voters.len().min(3)),
            // Clocks jump by days here.
            ("offsets.retention.minutes", 1_000_000),
            ("transaction.state.log.num.partitions", pick(rng, &[1, 2])),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 300),
            ("transaction.remove.expired.transaction.cleanup.interval.ms", 1_000),
            ("transactional.id.expiration.ms", pick(rng, &[1_000, 600_000_000, 600_000_000])),
            ("min.insync.replicas", pick(rng, &[1, 2, 2]).min(self.nodes)),
            ("replica.lag.time.max.ms", pick(rng, &[1_000, 2_000, 30_000])),
            ("replica.fetch.max.bytes", pick(rng, &[2 << 10, 1 << 20])),
            ("replica.high.watermark.checkpoint.interval.ms", pick(rng, &[500, 5_000])),
            ("leader.imbalance.check.interval.seconds", pick(rng, &[2, 300])),
            ("metadata.log.max.record.bytes.between.snapshots", pick(rng, &[snapshot_bytes_min, 4 << 10, 1 << 20])),
            ("controller.quorum.fetch.max.bytes", pick(rng, &[fetch_bytes_min, 1 << 20])),
            (
                "max.incremental.fetch.session.cache.slots",
                pick(rng, &[if self.is_single() { 2 } else { 0 }, 1_000, 1_000]),
            ),
        ];
        let mut statics = values(numbers);
        if self.has(Feature::Groups) || self.has(Feature::ConfigChanges) {
            let rng = &mut self.rng("groups");
            let numbers = [
                ("group.initial.rebalance.delay.ms", pick(rng, &[0, 500])),
                ("group.min.session.timeout.ms", 1_000),
                ("group.heartbeat.hold.ms", 5_000),
                ("group.consumer.session.timeout.ms", crate::clients::member::SESSION_MS),
                ("group.consumer.min.session.timeout.ms", 1_000),
                ("group.consumer.heartbeat.interval.ms", 1_000),
                ("group.consumer.min.heartbeat.interval.ms", 100),
                ("group.consumer.assignment.interval.ms", pick(rng, &[0, 1_000])),
            ];
            statics.extend(values(numbers));
        }
        if self.has(Feature::ShareGroups) {
            let rng = &mut self.rng("share settings");
            let numbers = [
                ("group.share.session.timeout.ms", crate::clients::member::SESSION_MS),
                ("group.share.min.session.timeout.ms", 1_000),
                ("group.share.heartbeat.interval.ms", 500),
                ("group.share.min.heartbeat.interval.ms", 100),
                ("group.share.assignment.interval.ms", pick(rng, &[0, 1_000])),
                ("group.share.delivery.count.limit", DELIVERY_LIMIT as u64),
                ("group.share.record.lock.duration.ms", LOCK_MS),
                ("group.share.min.record.lock.duration.ms", 1_000),
                ("group.share.partition.max.record.locks", pick(rng, &[100, 2_000])),
                ("share.coordinator.snapshot.update.records.per.snapshot", pick(rng, &[0, 5, 500])),
                ("share.coordinator.state.topic.prune.interval.ms", pick(rng, &[1_000, 300_000])),
                ("share.coordinator.state.topic.num.partitions", pick(rng, &[1, 2])),
                ("share.coordinator.state.topic.replication.factor", voters.len().min(3) as u64),
                ("share.coordinator.state.topic.min.isr", voters.len().min(2) as u64),
            ];
            statics.extend(values(numbers));
        }
        if self.has(Feature::Tiered) {
            let rng = &mut self.rng("tiering settings");
            statics.extend(values([
                // The simulator supplies the bucket, so nothing opens this.
                (broker::internal::REMOTE_STORAGE_URL, "file:///bucket"),
                ("remote.list.offsets.request.timeout.ms", "2000"),
                ("remote.log.manager.task.interval.ms", pick(rng, &["500", "2000", "30000"])),
                ("follower.fetch.last.tiered.offset.enable", pick(rng, &["false", "true"])),
            ]));
            for key in ["remote.log.manager.copy.max.bytes.per.second", "remote.log.manager.fetch.max.bytes.per.second"]
            {
                statics.extend(values((rng.below(4) == 0).then_some((key, 1_000_000))));
            }
        }
        if self.has(Feature::Backup) {
            statics.extend(values([
                (broker::internal::BACKUP_ENABLE, "true"),
                (broker::internal::BACKUP_PASSWORD, crate::clients::backup::PASSWORD),
                ("remote.log.backup.interval.ms", &self.backup_interval_ms().to_string()),
                ("remote.log.backup.deleted.retention.ms", &self.backup_window_ms().to_string()),
            ]));
        }
        if self.has(Feature::Zones) {
            statics.extend(values(self.zone_settings(id)));
        }
        if self.has(Feature::Moves) {
            let bytes = pick(&mut self.rng("moves after"), &["1", "16384"]);
            statics.extend(values([("core.connection.moves", "true"), ("core.connection.moves.bytes", bytes)]));
        }
        if self.far_nodes > 0 || self.is_single() {
            statics.extend(values([("transaction.state.log.replication.factor", voters.len())]));
        }
        // All nodes are anonymous. Several would have to be super users to form a quorum, and then nothing could be
        // denied.
        if self.far_nodes > 0 && voters.len() == 1 {
            statics.extend(values([AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]));
        }
        if self.has(Feature::Acls) {
            statics.extend(values([AUTHORIZER, ("super.users", ANONYMOUS)]));
        }
        let host =
            |ip: &IpAddr| format!("{ip}{}", if self.has(Feature::SlowDns) { crate::net::dns::SUFFIX } else { "" });
        let (ip, at) = (addresses[id as usize - 1], |ip: &IpAddr| Address { host: host(ip), port: CONTROLLER_PORT });
        let controller = ControllerListener { bind: SocketAddr::new(ip, CONTROLLER_PORT), advertised: at(&ip) };
        let is_voter = voters.contains(&(id as usize - 1));
        let cluster = ClusterSettings {
            controller: is_voter.then_some(controller),
            voters: voters.map(|index| (index as i32 + 1, at(&addresses[index]))).collect(),
            auto_join: is_voter,
            num_replica_fetchers: pick(&mut self.rng("fetchers"), &[None, None, None, Some(2)]),
            selects_by_rack: rng.below(4) == 0,
            ..ClusterSettings::new(&statics)
        };
        let advertised = self.has(Feature::SlowDns).then(|| (host(&ip), PORT));
        let listener = ListenerSettings { name: "PLAINTEXT".to_owned(), bind: SocketAddr::new(ip, PORT), advertised };
        let mut broker = BrokerSettings::new(id, vec![listener], statics);
        broker.cluster_id = Some(format!("a-simulated-cluster-0{}", self.region_of(id)));
        // A single node starts as its users start it, without quorum settings.
        broker.cluster = (!self.is_single()).then_some(cluster);
        if self.has(Feature::Acls) {
            add_sasl_listener(&mut broker, SocketAddr::new(ip, SASL_PORT));
        }
        broker.producer_epoch_max = pick(rng, &[5, broker.producer_epoch_max]);
        // Each node has limits of its own, so the segments of replicas end at different offsets.
        let own = &mut self.rng(&format!("limits of {id}"));
        let (mut log_limits, network_bytes) = limits(own.next_u64());
        if !self.is_single() {
            log_limits.segment_bytes_max = pick(own, &[8 << 10, 16 << 10, 64 << 10]);
            log_limits.checkpoint_ms = pick(own, &[300, 5_000]);
            log_limits.clean_backoff_ms = Some(pick(own, &[200, 2_000]));
        }
        if self.has(Feature::Tiered) {
            log_limits.segment_bytes_max = pick(own, &[8 << 10, 8 << 10, 32 << 10]);
            log_limits.retention_check_ms = pick(own, &[200, 1_000]);
        }
        let folders = if self.has(Feature::LogDirMoves) { pick(own, &[2, 3]) } else { 1 };
        let quic = self.has(Feature::Quic).then(|| self.congestion());
        Setup {
            shards: 1,
            log_limits,
            policy: flush_policy(self.seed ^ id as u64),
            cache_bytes: pick(&mut stream(self.seed ^ id as u64, "read cache"), &[0, 256 << 10, 64 << 20]),
            folders,
            network_bytes,
            quic,
            broker,
        }
    }

    /// The congestion controller of QUIC clients and their node.
    pub(crate) fn congestion(&self) -> Congestion {
        if self.rng("congestion").coin() { Congestion::Rate } else { Congestion::Cubic }
    }
}

fn values<V: ToString>(entries: impl IntoIterator<Item = (&'static str, V)>) -> Values {
    entries.into_iter().map(|(key, value)| (key.to_owned(), value.to_string())).collect()
}

/// Adds a second listener, which requires SASL authentication.
fn add_sasl_listener(broker: &mut BrokerSettings, bind: SocketAddr) {
    let users = format!("org.apache.kafka.common.security.plain.PlainLoginModule required user_{GUEST}={GUEST};");
    let settings = [
        ("sasl.enabled.mechanisms", "PLAIN".to_owned()),
        ("listener.name.guests.plain.sasl.jaas.config", users),
        ("connections.max.reauth.ms", SESSION_MS.to_string()),
    ];
    let (name, values) = ("GUESTS".to_owned(), values(settings));
    #[expect(clippy::expect_used, reason = "they are constant")]
    let guests = ListenerSecurity::read(
        Keys::of_listener(&values, &name),
        Protocol::SaslPlaintext,
        false,
        None,
        &mut Vec::new(),
    )
    .expect("sound settings");
    let open =
        broker.listeners.iter().map(|it| &it.name).chain(broker.cluster.iter().map(|it| &it.controller_listener_name));
    broker.security.listeners =
        open.map(|name| (name.clone(), Arc::default())).chain([(name.clone(), Arc::new(guests))]).collect();
    broker.listeners.push(ListenerSettings { name, bind, advertised: None });
}

/// The thresholds of the write path. Small ones bring every plan and every kind of write-back into a short run.
pub(crate) fn flush_policy(seed: u64) -> FlushPolicy {
    let (rng, mut policy) = (&mut stream(seed, "commit policy"), FlushPolicy::default());
    policy.journal_bypass_bytes = pick(rng, &[2 << 10, 16 << 10, policy.journal_bypass_bytes, u64::MAX]);
    policy.hot_bytes_per_s = pick(rng, &[200 << 10, policy.hot_bytes_per_s, u64::MAX]);
    policy.overlap_bytes = pick(rng, &[0, 0, policy.overlap_bytes]);
    policy.write_back_bytes = pick(rng, &[4 << 10, 32 << 10, policy.write_back_bytes]);
    policy.journal_initial_bytes = pick(rng, &[0, policy.journal_initial_bytes]);
    policy.journal_in_flight_bytes_max = pick(rng, &[0, 8 << 10, policy.journal_in_flight_bytes_max]);
    policy.slow_write = pick(rng, &[Duration::ZERO, policy.slow_write, Duration::MAX]);
    policy.shared_flush_logs_min = pick(rng, &[1, 2, policy.shared_flush_logs_min]);
    policy
}

/// The limits of a node's logs, and the memory budget of a shard's connections in bytes.
fn limits(seed: u64) -> (LogLimits, usize) {
    let [rng, journal, passes] = &mut ["setup", "journal", "passes"].map(|part| stream(seed, part));
    let segment_bytes_max = pick(rng, &[8 << 10, 64 << 10, 1 << 20, 1 << 30]);
    // Most journals are so small that they wrap constantly.
    let (journal_bytes, journal_flushes_min) = match journal.below(5) {
        0 => (0, 1),
        1 => (1 << 20, 20),
        _ => (128 << 10, 1 + journal.below(5) as u32),
    };
    let log_limits = LogLimits {
        tail_cache_bytes: pick(rng, &[64 << 10, 1 << 20, 64 << 20]),
        unwritten_bytes_max: pick(rng, &[512 << 10, 64 << 20]),
        write_bytes_max: pick(rng, &[8 << 10, 4 << 20]),
        writes_in_flight_max: pick(rng, &[1, 4]),
        read_files_max: pick(rng, &[2, 256]),
        idle_ms: pick(rng, &[200, 10_000]),
        retention_check_ms: pick(rng, &[200, 5_000]),
        checkpoint_ms: pick(rng, &[20, 500, 5_000]),
        spares_max: pick(rng, &[0, 2]),
        spare_rate_min: if segment_bytes_max <= 64 << 10 { 1_000 } else { 8 << 20 },
        segment_bytes_max,
        relocate_bytes_per_s: pick(&mut stream(seed, "relocation"), &[1 << 20, 8 << 20, u64::MAX]),
        journal_bytes,
        journal_flushes_min,
        synced_writes: journal.coin(),
        clean_backoff_ms: Some(pick(passes, &[20, 200, 2_000])),
        clean_keys_bytes: pick(passes, &[0, 4 << 10, 1 << 20]),
        ..LogLimits::default()
    };
    // Skipping three draws keeps the limits of the recorded regression seeds.
    (0..3).for_each(|_| _ = rng.next_u64());
    (log_limits, pick(rng, &[4 << 20, 64 << 20]))
}
