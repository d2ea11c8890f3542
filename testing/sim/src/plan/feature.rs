//! The workloads and faults that a run may enable, and how often a seed selects each.

use super::stream;
use clap::ValueEnum;
use engine::io::sim::Rng;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// A part of the workload, or a fault. The order matters: ranges of it select the operator's changes and the kinds of
/// faults.
///
/// A feature's name may seed its random stream, so a renamed variant keeps its name on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// Producers that send each batch once, with any `acks`.
    Plain,
    /// Idempotent producers. Several nodes always have them.
    Idempotent,
    /// Consumers without a group. Several nodes always have them.
    Consumers,
    /// Consumer groups of both protocols.
    Groups,
    /// Groups whose members change between the protocols.
    Migration,
    /// A share group.
    ShareGroups,
    /// Protocol versions that Kafka 4.0 removed.
    OldClients,
    /// Topics whose batches the broker rebuilds.
    Rewriting,
    /// Batches of up to 40 kB.
    LargeBatches,
    /// Configurations are altered and described.
    ConfigChanges,
    /// Connections move to the shard that does their work.
    Moves,
    /// Describe and list requests, in addition to `commits`.
    Operator,
    /// The cluster begins as a single node.
    Growth,
    /// A producer that reuses its sequences after any error, as KafkaJS does.
    #[value(name = "careless")]
    SequenceReuse,
    /// Topics with tiered storage and a short local retention. Some enable it while they have records.
    Tiered,
    /// Tiered storage is disabled for topics, and enabled again.
    Untiering,
    /// Calls to the bucket are slow, fail, hang, take effect late or unnoticed, or return damaged bytes.
    FlakyBucket,
    /// No call to the bucket succeeds, from any node or from one.
    BucketOutage,
    /// Continuous backup, with `tiered`. Restores are computed from the bucket, and some are made into a new cluster.
    Backup,
    /// Three racks, topics with `replication.path=bucket`, and clients that name their zones.
    Zones,
    /// Topics with a weaker durability than `fsync`.
    WeakDurability,
    /// Some or all client connections are QUIC streams.
    Quic,
    /// The clients' datagrams are lost, duplicated, reordered and truncated.
    BadDatagrams,
    /// QUIC clients change their port or address.
    AddressChanges,
    /// TCP segments are lost throughout the run.
    PacketLoss,
    /// Writes are silently corrupted, misdirected or dropped.
    DiskDamage,
    /// While the node is down, a newest segment is deleted or a partition's directory is replaced by a symbolic link.
    #[value(name = "hands")]
    ManualEdits,
    /// The balancer, rebalances, replication factor changes and maintenance mode.
    Balancer,
    /// Producers with acks=1, which leave tails that no follower has.
    Tails,
    /// Offsets of groups without members are committed, deleted and read back.
    Commits,
    /// Transactions of both protocols, with offsets in them.
    Transactions,
    /// An authorizer, and a SASL user whose ACLs are created and deleted.
    #[value(name = "rules")]
    Acls,
    /// Topics with retention by size or time.
    Retention,
    /// Topics that keep the newest record of each key.
    Compaction,
    /// Topics are created, extended, deleted, and created again under their names.
    TopicChanges,
    /// Replicas are moved away and back, and moves are cancelled.
    Reassignments,
    /// Preferred leaders are elected.
    Elections,
    /// Records are deleted by request.
    DeleteRecords,
    /// Replicas are moved between the log directories of their nodes.
    #[value(name = "folders")]
    LogDirMoves,
    /// Replicas outside the ISR are copied at a limited rate.
    Throttles,
    /// `min.insync.replicas` is altered.
    MinIsr,
    /// A node restarts with a different number of shards.
    Resharding,
    /// A process is killed.
    Kill,
    /// A machine loses its power.
    PowerCut,
    /// All machines lose power.
    Blackout,
    /// A clean stop.
    Restart,
    /// A node that has fallen behind returns just as a leader is killed, several times in a row.
    #[value(name = "relay")]
    SuccessiveKills,
    /// A process is suspended.
    Pause,
    /// A network partition between some nodes and the others, or between a single node and a client.
    Partitions,
    /// A node cannot connect to others, which can connect to it, or the reverse; or one direction is seconds late.
    OneWay,
    /// Connections break, and packets are lost.
    Resets,
    /// A wall clock jumps and drifts.
    Clocks,
    /// A wall clock only jumps.
    ClockJumps,
    /// A wall clock only drifts.
    ClockDrift,
    /// A disk completes nothing for up to 20 s.
    StuckDisk,
    /// A disk is slow or stuck.
    SlowDisk,
    /// A disk is full, or descriptors run out.
    FullDisk,
    /// Reads, writes and flushes fail.
    DiskErrors,
    /// A bit of a segment flips at rest.
    #[value(name = "rot")]
    BitRot,
    /// A disk is replaced by an empty one.
    Wipe,
    /// A disk is replaced by an earlier copy of itself.
    #[value(name = "yesterday")]
    StaleDisk,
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
    /// A batch is corrupt on every replica, or on the only one that has any records. An unclean election must give up
    /// no more than it.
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
    /// A majority of the voters lose their disks, and `ringlog cluster recover` runs on any survivor, which may have
    /// been down.
    LostQuorum,
    /// Every flush on every node is slow. No node may be fenced, and a killed controller must be replaced.
    SlowFlushes,
    /// Nodes have host names, and lookups are slow or fail. The same must hold.
    SlowDns,
    /// One node's clock is wrong by years for some seconds. Nothing may expire.
    WrongClock,
}

impl Feature {
    /// The features of single-node seeds, apart from `transactions`, `rules`, `resharding`, `share-groups` and those of
    /// tiered storage.
    pub const ALL: [Feature; 36] = [
        Feature::Plain,
        Feature::Idempotent,
        Feature::Consumers,
        Feature::Groups,
        Feature::TopicChanges,
        Feature::DeleteRecords,
        Feature::Retention,
        Feature::WeakDurability,
        Feature::Rewriting,
        Feature::LargeBatches,
        Feature::Kill,
        Feature::PowerCut,
        Feature::Restart,
        Feature::SlowDisk,
        Feature::StuckDisk,
        Feature::FullDisk,
        Feature::DiskErrors,
        Feature::DiskDamage,
        Feature::BitRot,
        Feature::Wipe,
        Feature::PacketLoss,
        Feature::Resets,
        Feature::Partitions,
        Feature::ClockJumps,
        Feature::ClockDrift,
        Feature::Moves,
        Feature::Compaction,
        Feature::ConfigChanges,
        Feature::Operator,
        Feature::LogDirMoves,
        Feature::Migration,
        Feature::OldClients,
        Feature::ManualEdits,
        Feature::Quic,
        Feature::BadDatagrams,
        Feature::AddressChanges,
    ];

    /// Whether the invariants hold with this feature on a cluster of this size.
    pub fn applies_to(self, nodes: usize) -> bool {
        use Feature::*;
        match self {
            WeakDurability | Quic | BadDatagrams | AddressChanges | PacketLoss | DiskDamage | ManualEdits
            | StuckDisk => nodes == 1,
            Growth | SequenceReuse | Balancer | Reassignments | Throttles | MinIsr | SuccessiveKills | OneWay => {
                nodes > 1
            }
            Zones => nodes > 1,
            _ => self < StaleDisk || nodes > 1,
        }
    }
}

/// A feature with a random stream of its own can be added without changing what else a seed selects.
fn has_own_draw(seed: u64, name: &str, percent: u64) -> bool {
    stream(seed, name).below(100) < percent
}

/// Lower seeds are recorded as regression tests, and keep their plans.
fn has_share_groups(seed: u64) -> bool {
    seed >= 4_000_000 && has_own_draw(seed, "share groups", 40)
}

/// Lower seeds are recorded as regression tests, and are tiered only on request.
pub(super) fn is_tiered(seed: u64) -> bool {
    seed >= 5_000_000 && has_own_draw(seed, "tiered", 25)
}

pub(super) fn draw_for_tiering(seed: u64) -> impl Iterator<Item = Feature> {
    use Feature::*;
    let percents = [(Tiered, 100), (Untiering, 15), (FlakyBucket, 70), (BucketOutage, 50), (Backup, 40)];
    draw_each(seed, percents)
}

/// Lower seeds are recorded as regression tests, and keep their plans.
pub(super) fn has_tiered_regions(seed: u64) -> bool {
    seed >= 5_000_000 && has_own_draw(seed, "tiered regions", 60)
}

pub(super) fn draw_for_tiered_regions(seed: u64) -> impl Iterator<Item = Feature> {
    use Feature::*;
    let percents = [(Tiered, 100), (FlakyBucket, 50), (BucketOutage, 50), (Backup, 70), (Wipe, 60), (WrongClock, 60)];
    draw_each(seed, percents)
}

/// Lower seeds are recorded as regression tests, and have zones only on request.
pub(super) fn has_zones(seed: u64) -> bool {
    seed >= 7_000_000 && has_own_draw(seed, "zones", 25)
}

pub(super) fn draw_for_zones(seed: u64) -> impl Iterator<Item = Feature> {
    use Feature::*;
    draw_each(seed, [(Zones, 100), (FlakyBucket, 50), (BucketOutage, 50)])
}

fn draw_each<const N: usize>(seed: u64, percents: [(Feature, u64); N]) -> impl Iterator<Item = Feature> {
    percents.into_iter().filter(move |(it, percent)| has_own_draw(seed, &format!("{it:?}"), *percent)).map(|(it, _)| it)
}

pub(super) fn draw_for_one_node(seed: u64, rng: &mut Rng) -> BTreeSet<Feature> {
    use Feature::*;
    let percent = |feature: &Feature| match feature {
        Plain | Idempotent | Consumers | BadDatagrams | AddressChanges => 80,
        Kill | PowerCut | Operator => 60,
        DiskErrors | FullDisk | StuckDisk | Transactions => 25,
        ManualEdits | Acls | Resharding => 20,
        DiskDamage | BitRot => 15,
        Quic => 12,
        Wipe => 4,
        _ => 40,
    };
    let shared = Feature::ALL.into_iter().take_while(|it| *it != Moves);
    let own = Feature::ALL.into_iter().skip_while(|it| *it != Moves).chain([Transactions, Acls, Resharding]);
    let mut features = BTreeSet::from_iter(shared.filter(|it| rng.below(100) < percent(it)));
    features.extend(own.filter(|it| has_own_draw(seed, &it.to_string().replace('-', " "), percent(it))));
    features.extend(has_share_groups(seed).then_some(ShareGroups));

    if !features.contains(&Plain) {
        features.insert(Idempotent);
    }
    if !features.contains(&Quic) {
        features.retain(|it| !matches!(it, BadDatagrams | AddressChanges));
    }
    features
}

pub(super) fn draw_for_several_nodes(seed: u64, rng: &mut Rng) -> BTreeSet<Feature> {
    use Feature::*;
    let is_drawn = |it: &Feature| match *it {
        Idempotent | Consumers | ClockJumps | ClockDrift => false,
        Tiered | Untiering | FlakyBucket | BucketOutage | Backup | Zones => false,
        ShareGroups => has_share_groups(seed),
        WrongClock => seed >= 4_000_000 && has_own_draw(seed, "wrong clock", 15),
        Growth => seed >= 4_000_000 && has_own_draw(seed, "growth", 10),
        SequenceReuse => seed >= 4_000_000 && has_own_draw(seed, "careless", 50),
        Acls => stream(seed, "rules").below(3) == 0,
        Groups | Migration => has_own_draw(seed, &format!("{it:?}"), 55),
        it if !(Tails..=StaleDisk).contains(&it) => has_own_draw(seed, &format!("{it:?}"), 15),
        it if it < Kill => rng.below(100) < 55,
        it if it < BitRot => rng.below(100) < 35,
        _ => rng.below(100) < 15,
    };
    Feature::value_variants().iter().copied().filter(|it| it.applies_to(3)).filter(is_drawn).collect()
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl FromStr for Feature {
    type Err = String;

    fn from_str(text: &str) -> Result<Feature, String> {
        ValueEnum::from_str(text, false).map_err(|_| format!("{text:?} is not a feature; `sim --help` lists them"))
    }
}
