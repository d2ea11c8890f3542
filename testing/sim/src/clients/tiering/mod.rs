//! The use of tiered storage: the settings of tiered topics, a consumer that reads their history, and an administrator
//! who enables and disables it. `audit` checks the bucket at the end.
//!
//! Tiered runs check that:
//!
//! - a manifest lists only existing objects and follows its predecessor, and each replica has locally what the manifest
//!   lacks;
//! - after the faults, uploads catch up, both tiers shrink to their retention, and an idle cluster makes no call;
//! - a second cluster that starts from copies of all disks changes nothing in the bucket;
//! - with `backup`, a restore at the latest or an earlier time has every record that was committed and not yet deleted
//!   at its restore point, with whole transactions.

mod audit;

pub(crate) use audit::{audit, audit_idle_partitions};

use super::admin::{self, PERMANENT_TOPIC, RECREATED_TOPIC};
use super::configs;
use super::consumer::{BULK, Fetcher};
use super::ledger::LEDGER_TOPIC;
use crate::actor::Actor;
use crate::checks::{Checked, TopicState, ensure};
use crate::plan::Feature;
use broker::PartitionKey;
use broker::config::Values;
use broker::partition::ReplicaState;
use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};

/// Every topic that is or may become tiered has this setting.
pub(crate) const ENABLE: &str = "remote.storage.enable";
/// A topic that has this setting may stop being tiered.
pub(crate) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The values of `local.retention.bytes`. None is above a topic's `retention.bytes`.
pub(super) const LOCAL_BYTES: &[&str] = &["1", "8000", "20000"];
/// The faults begin after this many milliseconds, so that some records are only in the bucket by then.
pub(crate) const HEAD_START_MS: u64 = 3_000;

/// The settings that make a topic tiered, now or later; none for some topics. They override the usual ones.
pub(super) fn draw_configs(me: &mut Actor, name: &str) -> Vec<(&'static str, &'static str)> {
    if ![PERMANENT_TOPIC, LEDGER_TOPIC].contains(&name) && me.rng.below(4) == 0 {
        return Vec::new();
    }
    // The administrator alters only the topics of its catalog.
    let is_altered = ![RECREATED_TOPIC, LEDGER_TOPIC].contains(&name);
    let mut configs = vec![
        (ENABLE, if is_altered && me.rng.below(4) == 0 { "false" } else { "true" }),
        ("file.delete.delay.ms", me.pick(&["0", "100", "1000"])),
    ];
    if is_altered && me.scene.plan.has(Feature::Untiering) {
        configs.push((DELETE_ON_DISABLE, "true"));
    }

    let limits = [("local.retention.bytes", me.pick(LOCAL_BYTES)), ("local.retention.ms", me.pick(&["500", "2000"]))];
    configs.extend(me.pick(&[&limits[..], &limits[..1], &limits[1..]]));
    if me.rng.below(5) == 0 {
        configs.push(("remote.copy.lag.ms", "-1"));
    }
    // Only the producers of a single node fill many segments.
    if name == LEDGER_TOPIC || (!me.scene.plan.is_single() && me.rng.below(4) > 0) {
        configs.push(("segment.ms", me.pick(&["50", "200", "600"])));
    }
    configs
}

/// Enables tiered storage for a topic that was created without it, or disables it.
pub(super) async fn switch(me: &mut Actor) -> Checked {
    let topics = admin::names(me, TopicState::Exists);
    let topic = me.pick(&topics);
    let possible = configs::possible(me, &topic);
    let has = |values: &Values, key: &str, value: &str| values.get(key).is_some_and(|it| it == value);
    if possible.iter().any(|values| has(values, ENABLE, "false")) {
        configs::set(me, topic, ENABLE, "true").await
    } else if has(&possible[0], DELETE_ON_DISABLE, "true") && me.rng.coin() {
        configs::set(me, topic, ENABLE, "false").await
    } else {
        Ok(())
    }
}

/// Reads tiered partitions at any replica, from their log start offsets or from anywhere in their history.
pub(crate) async fn read_history(mut me: Actor) -> Checked {
    me.enter_zone();
    while !me.scene.is_ending.get() {
        me.sleep_about(400).await;
        let key = me.any_partition();
        let Some(state) = me.lookup_partition(key).filter(|_| me.scene.log(key).is_tiered()) else { continue };
        let (from, known) = (me.pick(&state.replicas), me.scene.log(key).bounds());
        let skipped = me.rng.below(2) * me.rng.below((known.end - known.start).max(1) as u64);

        let fetcher = Fetcher { max_bytes: me.pick(&[2_000, 32 << 10]), max_wait_ms: me.pick(&[10, 500]), ..BULK };
        let mut position = [(key, known.start + skipped as i64)];
        for _ in 0..12 {
            if position[0].1 >= known.end || !fetcher.fetch(&mut me, from, &mut position).await? {
                break;
            }
        }
        validate_position(&mut me, key, known.start + skipped as i64).await?;
    }
    Ok(())
}

/// Validates a position with OffsetForLeaderEpoch, as a consumer does after a leader change. The leader must know the
/// epochs of both tiers.
async fn validate_position(me: &mut Actor, key: PartitionKey, from: i64) -> Checked {
    let known = me.scene.log(key).epoch_from(from).filter(|(_, epoch, _)| *epoch >= 0);
    let Some((to, (offset, leader_epoch, ends))) = me.leader_of(key).zip(known) else { return Ok(()) };
    let (topic, current_leader_epoch) = {
        let log = me.scene.log(key);
        (log.topic.clone(), log.leader_epoch())
    };
    let partitions = vec![OffsetForLeaderPartition { partition: key.index, current_leader_epoch, leader_epoch }];
    let topics = vec![OffsetForLeaderTopic { topic: topic.into(), partitions }];
    let Some(reply) = me.call(to, 4, &OffsetForLeaderEpochRequest { replica_id: -1, topics }).await? else {
        return Ok(());
    };
    let result = &reply.read().topics[0].partitions[0];

    me.scene.inspect(key)?;
    // The oracle does not follow the log start offsets of a new history, whose bucket may lack all tiered records.
    let start = if me.scene.oracle.borrow().has_foreign_logs {
        me.scene.node(to).local_start(key).unwrap_or(0)
    } else {
        me.scene.replica(to, key).map_or(0, |replica| replica.offsets.start)
    };
    let is_kept = {
        let log = me.scene.log(key);
        offset >= log.start.max(start) && !log.is_in_doubt() && !log.was_weak && log.discarded_offsets.is_empty()
    };
    let is_right = result.leader_epoch == leader_epoch && ends.contains(&result.end_offset);
    ensure!(
        is_right || result.error_code != 0 || !is_kept || !me.scene.exists(key),
        "wrong epoch: offset {offset} has epoch {leader_epoch}, which ends in {ends:?}, and node {to} says {result:?}; {}",
        me.scene.describe_tier(key)
    );
    Ok(())
}

/// A replica as it was when a fetch was sent to it.
pub(super) struct Source {
    id: i32,
    key: PartitionKey,
    starts: u64,
    before: Option<ReplicaState>,
}

impl Source {
    pub(super) fn observe(me: &Actor, id: i32, key: PartitionKey) -> Source {
        let node = me.scene.node(id);
        Source { id, key, starts: node.starts, before: node.replica(key) }
    }

    /// The response says that `offset` is out of range. That is wrong if it was in the replica's log throughout, in
    /// either tier.
    pub(super) fn check_out_of_range(&self, me: &Actor, offset: i64) -> Checked {
        let Source { id, key, starts, before } = *self;
        let after = Source::observe(me, id, key);
        let (Some(before), Some(now)) = (before, after.before) else { return Ok(()) };
        let is_same =
            starts == after.starts && before.leader_epoch == now.leader_epoch && !me.scene.node(id).has_lost_data;
        let has_offset = |it: ReplicaState| it.is_well && (it.offsets.start..it.high_watermark).contains(&offset);

        let log = me.scene.log(key);
        let (name, is_reliable) = (log.name.clone(), log.is_tiered() && !log.is_in_doubt() && offset >= log.start);
        drop(log);
        ensure!(
            !(is_reliable && is_same && has_offset(before) && has_offset(now)),
            "out of range: offset {offset} of {name} on node {id}; {}",
            me.scene.describe_tier(key)
        );
        Ok(())
    }
}
