//! A member of a consumer group: it joins, reads its partitions, commits and sends heartbeats. Now and then it leaves,
//! disconnects without leaving, lets its session expire, or sends a request that must be fenced.
//!
//! In a mixed group, a member may return with the other protocol, so that the group is converted while it works.

mod classic;
mod commits;
mod embedded;
mod modern;

pub(super) use embedded::assigned;

use super::consumer::{BULK, Fetcher};
use crate::actor::{Actor, LONG_REQUEST_TIMEOUT_MS};
use crate::checks::Checked;
use crate::plan::Feature;
use broker::PartitionKey;
use engine::time::Mono;
use protocol::client::{Answer, Api};
use protocol::messages::ApiVersionsRequest;
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;

pub(crate) const SESSION_MS: u64 = 3_000;

#[derive(Clone, Default)]
struct Member {
    group: String,
    topic: String,
    topic_id: Uuid,
    /// It uses the consumer protocol (KIP-848).
    is_modern: bool,
    is_in_mixed_group: bool,
    /// It uses versions that Kafka 4.0 removed.
    is_old: bool,
    /// It claims to be the Java client, whose heartbeats the coordinator may hold.
    is_java: bool,

    /// It stays with a node until that fails or rejects it, and so also talks to deposed coordinators.
    coordinator: Option<i32>,
    /// When the last request was sent, unless its node was deposed or loading then.
    sent_at: Option<Mono>,
    id: String,
    /// Its generation or member epoch, while it is a member.
    epoch: Option<i32>,
    /// Its partitions, with their positions once it has fetched the committed offsets.
    positions: BTreeMap<i32, Option<i64>>,
    heartbeat_at: Mono,
    /// How many partitions it assigned as the leader of a classic generation.
    assigned_count: Option<usize>,
    /// Its last heartbeat of the consumer protocol failed, so the next has all fields.
    has_missed_response: bool,
    /// A partition that it gave up, and the last member epoch in which it had it.
    revoked: Option<(i32, i32)>,
}

/// Starts the members of a group that reads `topic`.
pub(super) fn spawn_group(me: &mut Actor, topic: &str) {
    let (scene, rng) = (&me.scene, &mut me.rng);
    let Some(topic_id) = scene.image().topic(topic).map(|it| it.id) else { return };
    let group = format!("g{}", topic.trim_matches(char::is_alphabetic));
    let (is_modern, is_in_mixed_group) = (rng.coin(), scene.plan.has(Feature::Migration) && rng.below(3) > 0);
    for n in 0..crate::plan::pick(rng, &[1, 2, 3, 3]).min(scene.plan.clients) {
        let member = Member {
            group: group.clone(),
            topic: topic.to_owned(),
            topic_id,
            is_modern: if is_in_mixed_group { rng.coin() } else { is_modern },
            is_in_mixed_group,
            is_old: !is_in_mixed_group && scene.plan.has(Feature::OldClients) && rng.coin(),
            is_java: rng.below(3) == 0,
            ..Member::default()
        };
        let name = format!("member {n} of {group}");
        scene.group(&group).busy.insert(name.clone());
        Actor::spawn(scene, &name, |me| member.run(me));
    }
}

impl Member {
    /// Runs until the topic is deleted, or all members are done at the same time after the faults.
    async fn run(mut self, mut me: Actor) -> Checked {
        let me = &mut me;
        me.request_timeout_ms = LONG_REQUEST_TIMEOUT_MS;
        while me.scene.exists(self.key(0)) && !me.scene.group(&self.group).busy.is_empty() {
            if self.is_done(me) {
                me.scene.group(&self.group).busy.remove(&me.name);
            } else {
                me.scene.group(&self.group).busy.insert(me.name.clone());
            }
            self.step(me).await?;
            me.sleep_about(50).await;
        }
        Ok(())
    }

    async fn step(&mut self, me: &mut Actor) -> Checked {
        let Some(epoch) = self.epoch else {
            return if self.is_modern { self.consumer_heartbeat(me, 0).await } else { self.join(me).await };
        };
        if me.now() >= self.heartbeat_at {
            let due = me.now().plus_millis(SESSION_MS / 3);
            if self.is_modern {
                self.consumer_heartbeat(me, epoch).await?
            } else {
                self.classic_heartbeat(me, epoch).await?
            }
            // A held heartbeat blocks its only connection, and must leave time for work.
            self.heartbeat_at = due.max(me.now().plus_millis(SESSION_MS / 6));
            return Ok(());
        } else if self.positions.values().any(Option::is_none) {
            return self.fetch_offsets(me).await;
        }

        let (offsets, is_ending) = (self.uncommitted(me), me.scene.is_ending.get());
        match (!is_ending).then(|| me.rng.below(if self.is_in_mixed_group { 70 } else { 150 })) {
            Some(0) if self.is_modern => self.consumer_leave(me).await?,
            Some(0) => self.classic_leave(me).await?,
            Some(1) => {
                me.abandon_connection();
                self.reset(me);
                me.sleep_about(SESSION_MS).await;
            }
            Some(2) => me.sleep_about(SESSION_MS).await,
            Some(3 | 4) if self.is_modern => self.consumer_heartbeat(me, epoch + 1_000).await?,
            Some(3..12) => self.commit_as_zombie(me, epoch).await?,
            _ if !offsets.is_empty() && (is_ending || me.rng.below(3) == 0) => self.commit(me, epoch, &offsets).await?,
            _ => self.read(me).await?,
        }
        Ok(())
    }

    /// It has read and committed all of its partitions, and every partition has an owner.
    fn is_done(&self, me: &Actor) -> bool {
        let is_read = |(index, position): (&i32, &Option<i64>)| {
            let log = me.scene.log(self.key(*index));
            log.is_damaged || *position >= Some(log.committed)
        };
        let is_held = |index| me.scene.group(&self.group).is_held(index as i32, me.now());
        me.scene.fault_free_since.get().is_some()
            && self.epoch.is_some()
            && self.positions.iter().all(is_read)
            && self.uncommitted(me).is_empty()
            && (!(self.is_modern || self.is_in_mixed_group) || (0..self.partition_count(me)).all(is_held))
    }

    /// Fetches from the leader of one of its partitions.
    async fn read(&mut self, me: &mut Actor) -> Checked {
        me.enter_zone();
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for (&index, &position) in &self.positions {
            if let Some((leader, position)) = me.leader_of(self.key(index)).zip(position) {
                by_leader.entry(leader).or_default().push((self.key(index), position));
            }
        }
        let nth = me.rng.below(by_leader.len().max(1) as u64) as usize;
        let Some((leader, mut positions)) = by_leader.into_iter().nth(nth) else { return Ok(()) };

        // With small fetches, it could not work off its lag in the time that the progress check allows.
        let max_bytes = if me.scene.is_ending.get() { BULK.max_bytes } else { 20_000 };
        Fetcher { version: 11, max_bytes, ..BULK }.fetch(me, leader, &mut positions).await?;
        self.positions.extend(positions.into_iter().map(|(key, position)| (key.index, Some(position))));
        Ok(())
    }

    /// Sends a request to the coordinator.
    async fn call<Q: Api>(&mut self, me: &mut Actor, version: i16, request: &Q) -> Checked<Option<Answer<Q>>> {
        if self.coordinator.is_none() {
            self.coordinator = me.find_coordinator(&self.group, 0).await?;
            me.disconnect();
        }
        let Some(to) = self.coordinator.take() else { return Ok(None) };
        if self.is_java && !me.is_connected_to(to) {
            let (client_software_name, client_software_version) = ("apache-kafka-java".into(), "4.3.1".into());
            me.call(to, 3, &ApiVersionsRequest { client_software_name, client_software_version }).await?;
        }

        // As in Kafka, a coordinator that is still loading accepts any classic heartbeat.
        let knows_members = me.scene.coordinates(to, &self.group) && me.scene.node(to).has_loaded_group(&self.group);
        self.sent_at = knows_members.then(|| me.now());
        let reply = me.call(to, version, request).await?;
        self.coordinator = reply.is_some().then_some(to);
        Ok(reply)
    }

    /// Whether `code` is a success. Reacts to an error as a consumer does.
    fn handle_code(&mut self, me: &mut Actor, code: i16) -> Checked<bool> {
        let Member { id, epoch, coordinator, positions, .. } = &self;
        tracing::info!(id, epoch, coordinator, ?positions, code, "{}: {}", me.name, me.last_api);
        match ErrorCode::try_from(code) {
            Ok(ErrorCode::None) => return Ok(true),
            Ok(ErrorCode::UnknownMemberId) => self.reset(me),
            Ok(ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound) if self.is_modern => self.reset(me),
            Ok(ErrorCode::StaleMemberEpoch) if self.is_modern => self.heartbeat_at = me.now(),
            Ok(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => self.release(me),
            _ => {
                me.succeeded_for(self.key(0), code)?;
                self.coordinator = None;
            }
        }
        Ok(false)
    }

    /// The coordinator has confirmed its partitions for another session. A successor starts that session again.
    fn renew(&self, me: &Actor) -> Checked {
        // The broker's clock drops fractions of a millisecond.
        let until = self.sent_at.map_or(Mono(0), |at| at.plus_millis(SESSION_MS - 1));
        me.scene.group(&self.group).holds(&self.id, &self.partitions(), until, me.now())
    }

    /// Gives up its partitions, and will join again.
    fn release(&mut self, me: &Actor) {
        me.scene.group(&self.group).releases(&self.id);
        self.positions.clear();
        (self.epoch, self.revoked) = (None, None);
    }

    /// As [`Member::release`], and it will join as a new member.
    fn reset(&mut self, me: &mut Actor) {
        self.release(me);
        self.id.clear();
        self.is_modern ^= self.is_in_mixed_group && me.rng.coin();
    }

    fn key(&self, index: i32) -> PartitionKey {
        PartitionKey { topic: self.topic_id, index }
    }

    fn partitions(&self) -> Vec<i32> {
        self.positions.keys().copied().collect()
    }

    fn partition_count(&self, me: &Actor) -> usize {
        me.scene.image().topic_by_id(self.topic_id).map_or(0, |topic| topic.partitions.len())
    }
}
