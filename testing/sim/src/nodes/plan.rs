//! What a run of several nodes is made of. Each seed has some of the features, and settings of its own.

use crate::cluster::process::{PORT, Setup};
use crate::cluster::{self, plan::stream};
use broker::BrokerSettings;
use broker::config::Values;
use broker::settings::{ClusterSettings, ControllerListener, ListenerSettings};
use clap::ValueEnum;
use engine::io::sim::Rng;
use engine::log::LogLimits;
use raft::Address;
use security::acl::ANONYMOUS;
use security::{Keys, ListenerSecurity, Protocol};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

const CONTROLLER_PORT: u16 = 9093;
const GUESTS_PORT: u16 = 9094;
/// The name and the password of the one who logs in there.
pub(super) const GUEST: &str = "guest";
/// Of a login, in milliseconds.
pub(super) const SESSION_MS: u64 = 1_000;

/// Everything that a run may have or not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// Producers with acks=1, which leave tails that no follower has.
    Tails,
    /// Offsets are committed and read back.
    Commits,
    /// Transactions of both protocols, with offsets in them.
    Transactions,
    /// An authorizer, and a user who logs in and whose rights come and go.
    Rules,
    /// Topics with retention by size.
    Retention,
    /// Topics that keep the newest record of each key.
    Compaction,
    /// Topics are deleted and made again under their names.
    TopicChanges,
    /// Replicas are moved away and back, and moves are cancelled.
    Reassignments,
    /// Preferred leaders are elected.
    Elections,
    /// Records are deleted by request.
    DeleteRecords,
    /// Replicas are moved between the data folders of their nodes.
    Folders,
    /// Replicas outside the ISR are copied at a limited rate.
    Throttles,
    /// `min.insync.replicas` is altered.
    MinIsr,
    /// A start has another number of shards.
    Resharding,
    /// A process is killed.
    Kill,
    /// A machine loses its power.
    PowerCut,
    /// All machines do.
    Blackout,
    /// A clean stop.
    Restart,
    /// A node that has fallen behind returns just as a leader is killed, several times in a row.
    Relay,
    /// A process stands still.
    Pause,
    /// Nothing passes between some nodes and the others.
    Partitions,
    /// A node cannot call others, which can call it, or the reverse; or one direction is seconds late.
    OneWay,
    /// Connections break, and packets are lost.
    Resets,
    /// A wall clock jumps and drifts.
    Clocks,
    /// A disk is slow or stuck.
    SlowDisk,
    /// A disk is full, or descriptors run out.
    FullDisk,
    /// Reads, writes and flushes fail.
    DiskErrors,
    /// A bit of a segment flips at rest.
    Rot,
    /// A disk is replaced by an empty one.
    Wipe,
    /// A disk is replaced by an earlier copy of itself.
    Yesterday,
    /// All machines lose power, and one has corrupt batches at the end of its logs.
    CorruptTails,
    /// The oldest segment files of a stopped node are deleted.
    LostSegments,
    /// Every replica has corrupt blocks or lost segment files, each at other offsets.
    BadBlocks,
    /// All machines lose power, and one stays down until every partition that can have a leader has one.
    NoReturn,
    /// All machines lose power, and up to two disks come back empty.
    LostDisks,
    /// A partition is reassigned to a single replica, which has damage that no read has found.
    DamagedTarget,
    /// All machines lose power, and the first to return has lost a segment that is newer than its checkpoint.
    LostTail,
    /// A batch is corrupt on every replica, or on the only one that has any records. An unclean election must give up no more than it.
    DamagedLastCopy,
    /// The active segment files of a running node are deleted.
    UnlinkedSegments,
    /// One node's disk is dead, full or hanging, or the other nodes cannot reach it. Writes must resume in time.
    SickNode,
    /// All machines lose power, and one has a damaged metadata log while other voters are behind.
    DamagedMetadata,
    /// Every voter has another corrupt batch in its metadata log, and `ringlog cluster recover --merge` runs.
    DamagedVoters,
    /// Files of the metadata log are deleted under all running nodes, which later lose power.
    UnlinkedMetadata,
    /// A majority of the voters lose their disks, and `ringlog cluster recover` runs on a survivor.
    LostQuorum,
    /// Every flush on every node is slow. No node may be fenced, and a killed controller must be replaced.
    SlowFlushes,
    /// Nodes have host names, and lookups are slow or fail. The same must hold.
    SlowDns,
}

/// What nodes reach each other over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Links {
    /// TCP.
    Tcp,
    /// QUIC.
    Quic,
    /// Each start of a node has one or the other.
    Changing,
}

/// A run before it begins.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Everything else follows from it.
    pub seed: u64,
    /// What the run has.
    pub features: BTreeSet<Feature>,
    /// Virtual time until the faults stop, in seconds.
    pub seconds: u64,
    /// Brokers, with ids from 1.
    pub nodes: usize,
    /// So many of the first are controllers too.
    pub voters: usize,
    /// So many of the last are another cluster, which follows the first; all of them are controllers.
    pub far_nodes: usize,
    /// Between the nodes.
    pub links: Links,
    /// What nodes send each other is garbled. No promise holds then, but that no node panics or spins.
    pub is_garbled: bool,
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(seed: u64) -> Plan {
        let mut rng = stream(seed, "nodes");
        let odds = |feature: &Feature| match feature {
            _ if *feature < Feature::Kill => 55,
            _ if *feature < Feature::Rot => 35,
            _ => 15,
        };
        let is_drawn = |it: &Feature| match it {
            Feature::Rules => stream(seed, "rules").below(3) == 0,
            _ if *it > Feature::Yesterday => stream(seed, &format!("{it:?}")).below(100) < odds(it),
            _ => rng.below(100) < odds(it),
        };
        let features = Feature::value_variants().iter().copied().filter(is_drawn).collect();
        let (nodes, voters) = pick(&mut rng, &[(3, 3), (3, 3), (3, 3), (3, 3), (3, 3), (3, 3), (5, 3), (5, 5)]);
        let links = pick(
            &mut stream(seed, "links"),
            &[Links::Tcp, Links::Tcp, Links::Tcp, Links::Tcp, Links::Quic, Links::Changing],
        );
        Plan { seed, features, seconds: 10 + rng.below(20), nodes, voters, far_nodes: 0, links, is_garbled: false }
    }

    /// The plan of a seed for two regions. Its faults are those that need nobody's care afterwards.
    pub fn of_regions(seed: u64) -> Plan {
        use Feature::*;
        let (mut plan, mut rng) = (Plan::draw(seed), stream(seed, "regions"));
        plan.features
            .retain(|it| [Resharding, Kill, PowerCut, Blackout, Restart, Pause, Resets, SlowDisk].contains(it));
        (plan.voters, plan.far_nodes) = pick(&mut rng, &[(1, 1), (1, 3), (3, 1), (3, 3)]);
        Plan {
            nodes: plan.voters + plan.far_nodes,
            links: pick(&mut rng, &[Links::Quic, Links::Quic, Links::Tcp]),
            ..plan
        }
    }

    /// 1 for a node of the second region, else 0.
    pub(super) fn region_of(&self, id: i32) -> usize {
        usize::from(id as usize > self.nodes - self.far_nodes)
    }

    /// Whether the run has it.
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// The rng of one part of the run.
    pub(super) fn rng(&self, part: &str) -> Rng {
        stream(self.seed, part)
    }

    /// How the node `id` is started, but for its directory id and its shards.
    pub(super) fn setup(&self, id: i32, addresses: &[IpAddr]) -> Setup {
        let rng = &mut self.rng("settings");
        let voters = if self.region_of(id) == 0 { 0..self.voters } else { self.voters..self.nodes };
        let numbers = [
            ("offsets.topic.num.partitions", pick(rng, &[1, 2])),
            ("offsets.topic.replication.factor", voters.len().min(3)),
            // Clocks jump by days here.
            ("offsets.retention.minutes", 1_000_000),
            ("transaction.state.log.num.partitions", pick(rng, &[1, 2])),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 300),
            ("transaction.remove.expired.transaction.cleanup.interval.ms", 1_000),
            ("transactional.id.expiration.ms", pick(rng, &[1_000, 600_000_000, 600_000_000])),
            ("min.insync.replicas", pick(rng, &[1, 2, 2])),
            ("replica.lag.time.max.ms", pick(rng, &[1_000, 2_000, 30_000])),
            ("replica.fetch.max.bytes", pick(rng, &[2 << 10, 1 << 20])),
            ("replica.high.watermark.checkpoint.interval.ms", pick(rng, &[500, 5_000])),
            ("leader.imbalance.check.interval.seconds", pick(rng, &[2, 300])),
            ("metadata.log.max.record.bytes.between.snapshots", pick(rng, &[500, 4 << 10, 1 << 20])),
            ("controller.quorum.fetch.max.bytes", pick(rng, &[300, 1 << 20])),
            ("max.incremental.fetch.session.cache.slots", pick(rng, &[0, 1_000, 1_000])),
        ];
        let mut statics: Values = numbers.into_iter().map(|(key, value)| (key.to_owned(), value.to_string())).collect();
        if self.far_nodes > 0 {
            statics.insert("transaction.state.log.replication.factor".to_owned(), voters.len().to_string());
        }
        // All nodes are anonymous. Several would have to be super users to form a quorum, and then nothing could be denied.
        if self.far_nodes > 0 && voters.len() == 1 {
            statics.insert(
                "authorizer.class.name".to_owned(),
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            );
            statics.insert("allow.everyone.if.no.acl.found".to_owned(), "true".to_owned());
        }
        if self.has(Feature::Rules) {
            statics.extend(
                [
                    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                    ("super.users", ANONYMOUS),
                ]
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
            );
        }
        let host = |ip: &IpAddr| format!("{ip}{}", if self.has(Feature::SlowDns) { super::dns::SUFFIX } else { "" });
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
        (broker.cluster_id, broker.cluster) =
            (Some(format!("a-simulated-cluster-0{}", self.region_of(id))), Some(cluster));
        if self.has(Feature::Rules) {
            add_guests(&mut broker, SocketAddr::new(ip, GUESTS_PORT));
        }
        broker.producer_epoch_max = pick(rng, &[5, broker.producer_epoch_max]);
        // Each node has limits of its own, so the segments of replicas end at different offsets.
        let own = &mut self.rng(&format!("limits of {id}"));
        let alone = cluster::Plan::draw(own.next_u64()).setup();
        let log_limits = LogLimits {
            segment_bytes_max: pick(own, &[8 << 10, 16 << 10, 64 << 10]),
            checkpoint_ms: pick(own, &[300, 5_000]),
            clean_backoff_ms: Some(pick(own, &[200, 2_000])),
            ..alone.log_limits
        };
        Setup { log_limits, folders: 1 + usize::from(self.has(Feature::Folders)), quic: None, broker, ..alone }
    }
}

/// A second listener, which asks for a login.
fn add_guests(broker: &mut BrokerSettings, bind: SocketAddr) {
    let users = format!("org.apache.kafka.common.security.plain.PlainLoginModule required user_{GUEST}={GUEST};");
    let settings = [
        ("sasl.enabled.mechanisms", "PLAIN".to_owned()),
        ("listener.name.guests.plain.sasl.jaas.config", users),
        ("connections.max.reauth.ms", SESSION_MS.to_string()),
    ];
    let (name, values) = ("GUESTS".to_owned(), Values::from(settings.map(|(key, value)| (key.to_owned(), value))));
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

/// One of `values`, which is not empty.
pub(super) fn pick<T: Clone>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.below(values.len() as u64) as usize].clone()
}
