//! Transactional producers of both protocol versions, which write the sequence that `ledger` checks. Two of them share
//! each transactional id, and fence each other.

use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use crate::clients::admin::PERMANENT_TOPIC;
use crate::clients::ledger::{Attempt, BATCHES, LEDGER_TOPIC};
use crate::clients::offsets::fetch_one;
use crate::plan::Feature;
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::client::Api;
use protocol::messages::*;
use requests::Transactional;
use std::collections::BTreeMap;

/// The transactional ids. Each is also the id of its group.
pub(crate) const IDS: [&str; 2] = ["left", "right"];
const TIMEOUT_MS: i32 = 1_500;
/// The attempts of one request before the producer initializes itself again.
const ATTEMPTS_MAX: usize = 8;

/// The destination of a request.
#[derive(Clone, Copy)]
enum To {
    Coordinator,
    Group,
    Leader(PartitionKey),
}

struct Producer {
    me: Actor,
    id: &'static str,
    /// It uses transaction protocol 2, which bumps the epoch after every transaction (KIP-890).
    bumps_epoch: bool,
    producer_id: i64,
    epoch: i16,
    sequences: BTreeMap<PartitionKey, i32>,
    /// Requests may arrive long after they have timed out.
    may_be_late: bool,
    /// An offset of its last transaction that a plain commit has replaced.
    replaced: Option<i64>,
}

/// Produces until the run ends, and leaves no transaction open.
pub(crate) async fn produce(mut me: Actor, id: &'static str) -> Checked {
    me.enter_zone();
    let may_be_late = [Feature::Pause, Feature::Partitions, Feature::OneWay, Feature::Resets]
        .into_iter()
        .any(|fault| me.scene.plan.has(fault));
    let sequences = BTreeMap::new();
    let mut it =
        Producer { me, id, bumps_epoch: true, producer_id: -1, epoch: -1, sequences, may_be_late, replaced: None };
    loop {
        let pause_ms = it.me.pick(&[50, 1_500]);
        it.me.sleep_about(pause_ms).await;
        it.bumps_epoch = it.me.rng.below(3) > 0;
        let is_ending = it.me.scene.is_ending.get();
        if !it.init().await? {
            continue;
        } else if is_ending {
            return Ok(());
        }
        // In protocol 1, a late marker ends the next transaction of its epoch, as it does in Kafka.
        while !it.me.scene.is_ending.get() && it.transact().await? && (it.bumps_epoch || !may_be_late) {
            let gap_ms = it.me.pick(&[1, 200]);
            it.me.sleep_about(gap_ms).await;
        }
    }
}

/// The committed offsets of all ids. No transaction may be open.
pub(crate) async fn offsets(me: &mut Actor) -> Checked<BTreeMap<&'static str, i64>> {
    let mut offsets = BTreeMap::new();
    for id in IDS {
        for _ in 0..100 {
            if let Some(offset) = read_offset(me, id, LEDGER_TOPIC).await? {
                offsets.insert(id, offset);
                break;
            }
            me.sleep(100).await;
        }
        ensure!(offsets.contains_key(id), "hanging: the offset of {id} is not stable");
    }
    Ok(offsets)
}

/// The stable offset of the id's group; `None` if it is unavailable or may be stale.
async fn read_offset(me: &mut Actor, id: &'static str, topic: &'static str) -> Checked<Option<i64>> {
    let Some(from) = find(me, id, To::Group).await? else { return Ok(None) };
    // As in Kafka, a deposed coordinator responds from stale state until it learns of its successor.
    let is_current = me.scene.node(from).version() >= me.scene.image().end_offset();
    let request = OffsetFetchRequest { require_stable: true, ..requests::offset_fetch(id, topic, 0) };
    Ok(fetch_one(me, from, &request).await?.filter(|_| is_current).map(|offset| offset.max(0)))
}

async fn find(me: &mut Actor, id: &'static str, to: To) -> Checked<Option<i32>> {
    match to {
        To::Leader(key) => Ok(me.leader_of(key)),
        To::Group => me.find_coordinator(id, 0).await,
        To::Coordinator => me.find_coordinator(id, 1).await,
    }
}

impl Producer {
    /// Retries a request until it succeeds. Returns false if the producer must initialize itself again. `read` extracts
    /// the error code from a response.
    async fn call<Q: Api>(
        &mut self,
        to: To,
        version: i16,
        request: &Q,
        mut read: impl FnMut(Q::Response<'_>) -> i16,
    ) -> Checked<bool> {
        use ErrorCode as Code;
        for tried in 0..ATTEMPTS_MAX {
            // Simulates a partitioned broker that returns a former coordinator.
            let has_stale_coordinator = tried == 0 && matches!(to, To::Coordinator) && self.me.rng.coin();
            let node =
                if has_stale_coordinator { Some(self.me.any_node()) } else { find(&mut self.me, self.id, to).await? };
            if let Some(node) = node {
                let reply = self.me.call(node, version, request).await?;
                let code = reply.map(|it| Code::try_from(read(it.read())).unwrap_or(Code::UnknownServerError));
                tracing::info!(
                    "{} with {}/{}: {:?} at node {node}: {code:?}",
                    self.id,
                    self.producer_id,
                    self.epoch,
                    Q::KEY
                );
                match code {
                    Some(Code::None) => return Ok(true),
                    Some(Code::ProducerFenced | Code::InvalidProducerEpoch | Code::InvalidProducerIdMapping) => {
                        return Ok(false);
                    }
                    // In protocol 1, a request that is still in flight could become part of the next transaction.
                    None if !self.bumps_epoch => return Ok(false),
                    Some(Code::CorruptMessage) if self.me.scene.plan.has(Feature::Zones) => {
                        return Err(format!("refused: node {node} finds a batch of {} corrupt", self.id).into());
                    }
                    Some(
                        code @ (Code::UnknownServerError
                        | Code::InvalidRequest
                        | Code::InvalidTxnState
                        | Code::TransactionAbortable),
                    ) => {
                        return Err(
                            format!("refused: node {node} answers {code} to {:?} of {}", Q::KEY, self.id).into()
                        );
                    }
                    _ => {}
                }
            }
            self.me.sleep_about(50).await;
        }
        Ok(false)
    }

    async fn init(&mut self) -> Checked<bool> {
        let (producer_id, producer_epoch) =
            if self.me.rng.below(3) == 0 { (self.producer_id, self.epoch) } else { (-1, -1) };
        let request =
            InitProducerIdRequest { producer_id, producer_epoch, ..requests::init_producer_id(self.id, TIMEOUT_MS) };
        let mut given = (-1, -1);
        let read = |response: InitProducerIdResponse| {
            given = (response.producer_id, response.producer_epoch);
            response.error_code
        };
        let is_initialized = self.call(To::Coordinator, 5, &request, read).await?;
        (self.producer_id, self.epoch) = given;
        self.sequences.clear();
        Ok(is_initialized)
    }

    /// Runs one transaction. Returns false if the producer must initialize itself again.
    async fn transact(&mut self) -> Checked<bool> {
        let Some(number) = read_offset(&mut self.me, self.id, LEDGER_TOPIC).await? else {
            self.me.sleep_about(20).await;
            return Ok(self.me.rng.below(20) > 0);
        };
        if let Some(replaced) = self.replaced.take() {
            let read = read_offset(&mut self.me, self.id, PERMANENT_TOPIC).await?;
            ensure!(read != Some(replaced), "commit lost: {} has {replaced} again, which was replaced", self.id);
        }
        let attempt = self.me.scene.attempts.borrow().len();
        self.me.scene.attempts.borrow_mut().push(Attempt { id: self.id, number, may_count: false, counts: false });
        tracing::info!("{} tries number {number} as attempt {attempt}", self.id);
        for key in self.me.scene.partitions_of(LEDGER_TOPIC) {
            if self.me.rng.below(30) == 0 {
                self.me.sleep_about(TIMEOUT_MS as u64).await;
            }
            if !self.bumps_epoch && !self.add(key).await? {
                return Ok(false);
            }
            for batch in 0..BATCHES {
                // A marker of the same epoch can overtake the verification response only in protocol 1, and on a slow
                // link.
                let may_be_overtaken = !self.bumps_epoch && batch == 0 && self.me.scene.plan.has(Feature::OneWay);
                let skips_response = self.me.rng.below(if may_be_overtaken { 2 } else { 30 }) == 0;
                if !self.write(key, attempt, batch, skips_response).await? {
                    return Ok(false);
                } else if skips_response {
                    return Ok(self.end(false).await? && self.bumps_epoch);
                }
            }
        }
        if !self.commit_offset(LEDGER_TOPIC, number + 1).await? {
            return Ok(false);
        }
        if !self.may_be_late && self.me.rng.below(4) == 0 && !self.replace_offset(2 * attempt as i64 + 1).await? {
            return Ok(false);
        }
        let is_commit = self.me.rng.below(3) > 0;
        self.me.scene.attempts.borrow_mut()[attempt].may_count = is_commit;
        let has_ended = self.end(is_commit).await?;
        self.me.scene.attempts.borrow_mut()[attempt].counts |= has_ended && is_commit;
        Ok(has_ended)
    }

    fn transactional(&self) -> Transactional<'static> {
        Transactional(self.id, (self.producer_id, self.epoch))
    }

    async fn add(&mut self, key: PartitionKey) -> Checked<bool> {
        let request = self.transactional().add_partitions(&[(LEDGER_TOPIC, &[key.index])]);
        self.call(To::Coordinator, 3, &request, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
        .await
    }

    /// With `skips_response`, the producer disconnects without waiting for the response.
    async fn write(&mut self, key: PartitionKey, attempt: usize, batch: i64, skips_response: bool) -> Checked<bool> {
        let sequence = self.sequences.entry(key).or_default();
        let mut builder = BatchBuilder::new().producer(self.producer_id, self.epoch, *sequence).transactional();
        *sequence += 2;
        let value = [&(attempt as i64).to_be_bytes()[..], &batch.to_be_bytes(), &vec![7; self.me.pick(&[0, 100, 900])]]
            .concat();
        for name in [&format!("{attempt}/{batch}"), self.id] {
            builder.append(self.me.scene.world.wall_ms(), Some(name.as_bytes()), Some(&value), &[]);
        }
        let bytes = builder.build();
        let request = requests::produce(LEDGER_TOPIC, key.index, &bytes);
        let request = ProduceRequest { transactional_id: Some(self.id.into()), timeout_ms: 5_000, ..request };
        let version = if self.bumps_epoch { 12 } else { 11 };
        if !skips_response {
            return self
                .call(To::Leader(key), version, &request, |it| it.responses[0].partition_responses[0].error_code)
                .await;
        }
        if let Some(to) = find(&mut self.me, self.id, To::Leader(key)).await? {
            self.me.send(to, version, &request);
            self.me.sleep_about(2).await;
            self.me.disconnect();
        }
        Ok(true)
    }

    /// Commits an offset in the transaction, and then the next one outside of it. The later commit wins, whenever the
    /// marker arrives.
    async fn replace_offset(&mut self, staged: i64) -> Checked<bool> {
        let request = requests::offset_commit(self.id, PERMANENT_TOPIC, 0, staged + 1);
        let is_replaced = self.commit_offset(PERMANENT_TOPIC, staged).await?
            && self.call(To::Group, 8, &request, |it| it.topics[0].partitions[0].error_code).await?;
        self.replaced = is_replaced.then_some(staged);
        Ok(is_replaced)
    }

    async fn commit_offset(&mut self, topic: &'static str, committed_offset: i64) -> Checked<bool> {
        let add = self.transactional().add_offsets(self.id);
        if !self.bumps_epoch && !self.call(To::Coordinator, 4, &add, |it| it.error_code).await? {
            return Ok(false);
        }
        let request = self.transactional().commit_offset(self.id, topic, 0, committed_offset);
        self.call(To::Group, if self.bumps_epoch { 5 } else { 4 }, &request, |it| it.topics[0].partitions[0].error_code)
            .await
    }

    async fn end(&mut self, committed: bool) -> Checked<bool> {
        let request = self.transactional().end(committed);
        let mut next = (-1, -1);
        let read = |response: EndTxnResponse| {
            next = (response.producer_id, response.producer_epoch);
            response.error_code
        };
        let has_ended = self.call(To::Coordinator, if self.bumps_epoch { 5 } else { 4 }, &request, read).await?;
        if has_ended && self.bumps_epoch {
            (self.producer_id, self.epoch) = next;
            self.sequences.clear();
        }
        Ok(has_ended)
    }
}
