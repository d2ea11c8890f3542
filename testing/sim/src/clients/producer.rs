//! Producers with up to five batches in flight: idempotent ones that retry, and plain ones that send each batch once.

pub(crate) mod careless;
pub(crate) mod late;

use super::{legacy, zones};
use crate::actor::Actor;
use crate::checks::{BatchKey, Checked, RecordId, Violation, ensure};
use crate::plan::Feature;
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::batch::{BatchBuilder, Header, NO_TIMESTAMP, set_max_timestamp};
use protocol::compress::Codec;
use protocol::messages::InitProducerIdRequest;
use protocol::messages::produce::ProduceRequest;
use std::collections::BTreeMap;

/// The first version that addresses topics by id.
const BY_ID: i16 = 13;
/// The number of batches that a broker retains in a producer's state.
const WINDOW_MAX: u32 = 5;

/// Batches for one partition whose order is guaranteed: those of one producer id, or else of one connection.
struct Session {
    key: PartitionKey,
    next: BatchKey,
    producer_id: Option<i64>,
    sequence: i32,
    acks: i16,
    timeout_ms: i32,
    version: i16,
    codec: Codec,
    value_bytes_max: u64,
    /// The offset after each acknowledged batch.
    ends: BTreeMap<BatchKey, i64>,
}

struct Batch {
    id: BatchKey,
    bytes: Vec<u8>,
}

/// Runs a series of idempotent producers, each for one partition.
pub(crate) async fn idempotent(mut me: Actor) -> Checked {
    me.enter_zone();
    while !me.scene.is_ending.get() {
        me.sleep_about(50).await;
        let Some(id) = init_producer_id(&mut me).await? else { continue };
        Session { producer_id: Some(id), ..Session::draw(&mut me) }.write_with_retries(&mut me).await?;
        me.disconnect();
    }
    Ok(())
}

/// Requests a producer id from any node. No id is given out twice.
async fn init_producer_id(me: &mut Actor) -> Checked<Option<i64>> {
    let (to, request) = (me.any_node(), InitProducerIdRequest { transactional_id: None, ..Default::default() });
    let Some(reply) = me.call(to, 4, &request).await? else { return Ok(None) };
    let response = reply.read();
    if !me.succeeded(response.error_code)? {
        return Ok(None);
    }
    let id = response.producer_id;
    ensure!(me.scene.oracle.borrow_mut().producer_ids.insert(id), Violation::ProducerIdTwice(id));
    Ok(Some(id))
}

/// Runs producers without idempotence. Each stays with a leader for as long as that accepts its records.
pub(crate) async fn plain(mut me: Actor, acks: &[i16]) -> Checked {
    me.enter_zone();
    while !me.scene.is_ending.get() {
        me.sleep_about(50).await;
        let mut session = Session { acks: me.pick(acks), ..Session::draw(&mut me) };
        // Message sets have no headers, which the records of a compacted topic need.
        let may_be_old = session.version < BY_ID && !me.scene.log(session.key).compacts;
        if may_be_old && me.scene.plan.has(Feature::OldClients) && me.rng.coin() {
            session.version = me.pick(&[0, 1, legacy::PRODUCE_MAX]);
        }
        let Some(to) = me.leader_of(session.key) else { continue };

        let (window, gap_ms, mut is_accepted) = (me.pick(&[1, 1, 2, 5]), me.pick(&[5, 80]), true);
        while is_accepted && session.next.serial < 40 && !me.scene.is_ending.get() {
            if session.acks >= 0 && me.scene.is_load_bounded.get() {
                break;
            }
            let batches = Vec::from_iter((0..window).map(|_| session.build(&mut me, 4)));
            session.send(&mut me, to, &batches).await;
            for batch in if session.acks == 0 { &[] } else { &batches[..] } {
                is_accepted &= session.receive(&mut me, batch).await? == ErrorCode::None;
            }
            me.sleep_about(window * gap_ms).await;
        }
        me.disconnect();
    }
    Ok(())
}

/// Sends one record with acks=all to node `to`. True if it is acknowledged within `timeout_ms`.
pub(crate) async fn write_once(me: &mut Actor, to: i32, key: PartitionKey, timeout_ms: i32) -> Checked<bool> {
    let mut session = Session { timeout_ms, ..Session::new(me, key) };
    let batches = [session.build(me, 1)];
    session.send(me, to, &batches).await;
    Ok(session.receive(me, &batches[0]).await? == ErrorCode::None)
}

impl Session {
    fn new(me: &Actor, key: PartitionKey) -> Session {
        let mut oracle = me.scene.oracle.borrow_mut();
        oracle.session_count += 1;
        Session {
            key,
            next: BatchKey { producer: oracle.session_count, serial: 0 },
            producer_id: None,
            sequence: 0,
            acks: -1,
            timeout_ms: me.request_timeout_ms.clamp(5_000, 20_000) as i32,
            version: BY_ID,
            codec: Codec::None,
            value_bytes_max: 900,
            ends: BTreeMap::new(),
        }
    }

    fn draw(me: &mut Actor) -> Session {
        let key = me.any_partition();
        let is_by_name = me.scene.log(key).has_unique_name() && me.rng.below(3) > 0;
        // Disasters prolong a run by audits, which would never catch up with large batches.
        let is_early = me.now().0 / 1_000_000_000 < me.scene.plan.seconds;
        let is_large = is_early && me.scene.plan.has(Feature::LargeBatches) && me.rng.below(4) == 0;
        let usual_max = if me.scene.plan.is_single() { 3_000 } else { 1_500 };
        Session {
            version: if is_by_name { 3 + me.rng.below(10) as i16 } else { BY_ID },
            codec: if me.rng.below(4) == 0 { Codec::Lz4 } else { Codec::None },
            value_bytes_max: if is_large { 40_000 } else { me.pick(&[30, 600, usual_max]) },
            ..Session::new(me, key)
        }
    }

    async fn write_with_retries(mut self, me: &mut Actor) -> Checked {
        let (key, batch_count) = (self.key, me.pick(&[4, 4, 13, 130]));
        let gap_ms = me.pick(if me.scene.plan.is_single() { &[20, 80] } else { &[60, 200] });
        let (mut queue, mut leader) = (Vec::<Batch>::new(), None);
        while me.scene.exists(key) {
            me.sleep_about(gap_ms).await;
            let (window, oldest) = (me.pick(&[1, 1, 2, 5]), queue.first().map_or(self.next, |batch| batch.id).serial);
            while queue.len() < window
                && self.next.serial < (oldest + WINDOW_MAX).min(batch_count)
                && !me.scene.is_ending.get()
            {
                queue.push(self.build(me, 4));
            }
            if queue.is_empty() {
                break;
            }

            if leader.is_none() {
                leader = zones::find_leader(me, key).await?;
            }
            let Some(to) = leader else {
                if me.scene.log(key).is_damaged {
                    break;
                }
                continue;
            };
            // The node may learn of a newer epoch before its response is read, so sample the epoch now.
            let leader_epoch = me.scene.replica(to, key).map(|it| it.leader_epoch);
            self.send(me, to, &queue).await;

            // Failed batches stay in the queue, in order.
            for batch in std::mem::take(&mut queue) {
                match self.receive(me, &batch).await? {
                    ErrorCode::None => {}
                    _ if me.scene.log(key).is_damaged => return Ok(()),
                    code if is_sequence_error(code) && queue.is_empty() => {
                        return self.check_forgotten(me, batch.id, code, leader_epoch);
                    }
                    _ => {
                        leader = None;
                        queue.push(batch);
                    }
                }
            }
        }
        Ok(())
    }

    /// The leader does not know the previous batch. That is a violation unless a deletion, a loss or a stale leader
    /// explains it.
    fn check_forgotten(&self, me: &Actor, batch: BatchKey, code: ErrorCode, leader_epoch: Option<i32>) -> Checked {
        let log = me.scene.log(self.key);
        // The batch may have been stored, and removed before this leader copied the log or rebuilt its producer state
        // from it.
        let previous_end = self.ends.range(..batch).next_back().map_or(0, |(_, end)| *end);
        let is_deleted = log.start > previous_end || log.discarded_offsets.iter().any(|offset| *offset >= previous_end);
        // A leader that has been replaced may lack the batches before it.
        let is_stale = leader_epoch.is_none_or(|epoch| epoch < log.leader_epoch());
        let is_explained = is_deleted || if log.is_only_copy { log.was_weak } else { log.compacts || is_stale };
        ensure!(is_explained, Violation::SequenceForgotten { at: log.place(), batch, code });
        Ok(())
    }

    fn build(&mut self, me: &mut Actor, count_max: u64) -> Batch {
        let (batch, value_bytes) = (self.next, 1 + me.rng.below(self.value_bytes_max) as usize);
        // Values compress so well that only a batch of many records is large enough to be uploaded.
        let has_many = count_max > 1 && me.scene.plan.has(Feature::Zones) && self.codec == Codec::Lz4;
        let count_max = if has_many { 12 } else { count_max };
        let count = if value_bytes > 10_000 { 1 } else { 1 + me.rng.below(count_max) as u32 };
        let mut builder = BatchBuilder::new().compression(self.codec, None);
        if let Some(id) = self.producer_id {
            builder = builder.producer(id, 0, self.sequence);
        }
        self.next.serial += 1;
        self.sequence += count as i32;

        let (mut log, time_ms) = (me.scene.log(self.key), me.scene.world.wall_ms());
        log.sends(batch, count, value_bytes);
        for record in (0..count).map(|index| RecordId { batch, index }) {
            let (id, value) = (record.to_bytes(), record.value(value_bytes));
            if log.compacts {
                let ((key, is_tombstone), header) = (record.keyed(), Header { key: b"id", value: Some(&id) });
                builder.append(time_ms, Some(&[key]), (!is_tombstone).then_some(&value[..]), &[header]);
            } else {
                builder.append(time_ms, Some(&id), Some(&value), &[]);
            }
        }

        let mut bytes = builder.build();
        if self.version <= legacy::PRODUCE_MAX {
            bytes = legacy::set_of(&bytes, self.version);
        } else if batch.producer % 3 == 1 {
            // As Sarama did up to 1.43.
            set_max_timestamp(&mut bytes, NO_TIMESTAMP);
        }
        Batch { id: batch, bytes }
    }

    async fn send(&self, me: &mut Actor, to: i32, batches: &[Batch]) {
        let Session { key, acks, timeout_ms, version, .. } = *self;
        let mut was_current = true;
        for batch in batches {
            let topic = me.scene.log(key).topic.clone();
            let mut request = ProduceRequest { acks, timeout_ms, ..requests::produce(&topic, key.index, &batch.bytes) };
            request.topic_data[0].topic_id = key.topic;
            match me.connection_to(to) {
                Some(link) if acks == 0 => _ = link.send_oneway(version, &request),
                Some(link) => link.send(version, &request),
                None => break,
            }
            was_current &= me.was_current;
            if me.rng.below(4) == 0 {
                me.sleep_about(5).await;
            }
        }
        me.was_current = was_current;
    }

    /// A lost connection counts as a timeout. The caller judges the sequence errors of an idempotent producer.
    async fn receive(&mut self, me: &mut Actor, batch: &Batch) -> Checked<ErrorCode> {
        let Some(reply) = me.receive::<ProduceRequest<'_>>().await? else { return Ok(ErrorCode::RequestTimedOut) };
        let result = &reply.read().responses[0].partition_responses[0];
        let code = result.error_code.try_into().unwrap_or(ErrorCode::UnknownServerError);
        me.scene.inspect(self.key)?;
        if is_sequence_error(code) && self.producer_id.is_some() {
            tracing::info!(why = ?result.error_message, acknowledged = ?self.ends.last_key_value(), "{} gets {code}", batch.id);
            return Ok(code);
        }

        // Disk faults explain these elsewhere, but a producer does not retry them.
        let is_fatal = matches!(code, ErrorCode::UnknownServerError | ErrorCode::CorruptMessage);
        ensure!(!is_fatal || me.scene.plan.is_single(), "refused: {code} for {}", batch.id);
        // With acks=1, an election may drop the batch.
        if me.succeeded_for(self.key, result.error_code)? && (self.acks < 0 || me.scene.plan.is_single()) {
            me.scene.summary.borrow_mut().acknowledged += 1;
            self.ends.insert(batch.id, me.scene.log(self.key).acknowledges(batch.id, result.base_offset)?);
        }
        Ok(code)
    }
}

fn is_sequence_error(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
}
