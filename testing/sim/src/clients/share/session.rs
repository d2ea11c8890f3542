//! A member's share sessions at one node. It accepts most records, and releases, rejects, renews or forgets the others.
//! Now and then it closes its session, drops its connection, or lets its locks expire.

use super::{GROUP, LEDGER_TOPIC, Member, check, is_reliable, is_running};
use crate::actor::{Actor, LONG_REQUEST_TIMEOUT_MS};
use crate::checks::{Checked, Exchange, LOCK_MS, ensure};
use broker::PartitionKey;
use protocol::batch::{Limits, iter_batches};
use protocol::client::{Answer, Api};
use protocol::messages::share_acknowledge::{self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest};
use protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, PartitionData, ShareFetchRequest,
};
use protocol::{ErrorCode, Reader};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const FINAL_EPOCH: i32 = -1;
/// One offset in this many is always released, and so reaches the delivery limit.
const POISON_EVERY: i64 = 41;

/// Acknowledgement types by offset.
type Acknowledgements = BTreeMap<i64, i8>;

struct Session {
    member: Rc<Member>,
    node: i32,
    number: u32,
    /// The share session epoch of the next request.
    epoch: i32,
    version: i16,
    acquire_mode: i8,
    /// The partitions in the session, with the acquired offsets and whether each has a record.
    held: BTreeMap<PartitionKey, BTreeMap<i64, bool>>,
    /// What the last request acknowledges.
    sent: BTreeMap<PartitionKey, Acknowledgements>,
    /// The last request that got a response.
    exchanges: BTreeMap<PartitionKey, Exchange>,
}

pub(super) async fn run(mut me: Actor, member: Rc<Member>, node: i32) -> Checked {
    me.request_timeout_ms = LONG_REQUEST_TIMEOUT_MS;
    if me.scene.plan.zone_of(&member.id).is_some() {
        // A fetch at a former leader ends the steering of this client id, so no other client has it.
        me.client_id = "queue,zone=b";
    }
    while is_running(&me.scene) {
        me.sleep_about(150).await;
        if led_partitions(&me, &member, node).is_empty() {
            continue;
        }

        let mut session = Session::new(&mut me, Rc::clone(&member), node);
        while session.epoch != FINAL_EPOCH {
            session.step(&mut me).await?;
        }
        me.abandon_connection();
        Actor::spawn(&me.scene, &format!("the end of session {}", session.number), |me| session.expire(me));
    }
    Ok(())
}

/// The assigned partitions that the node leads in its own view, so that members also fetch from deposed leaders.
fn led_partitions(me: &Actor, member: &Member, node: i32) -> Vec<PartitionKey> {
    let leads = |key: &PartitionKey| me.scene.replica(node, *key).is_some_and(|it| it.leads);
    member.assignment.borrow().iter().copied().filter(leads).collect()
}

impl Session {
    fn new(me: &mut Actor, member: Rc<Member>, node: i32) -> Session {
        let (version, acquire_mode) = me.pick(&[(1, 0), (2, 0), (2, 1)]);
        let mut oracle = me.scene.oracle.borrow_mut();
        oracle.session_count += 1;

        let (held, sent, exchanges) = Default::default();
        Session { member, node, number: oracle.session_count, epoch: 0, version, acquire_mode, held, sent, exchanges }
    }

    async fn step(&mut self, me: &mut Actor) -> Checked {
        let keys = led_partitions(me, &self.member, self.node);
        if self.epoch == 0 {
            return self.fetch(me, &keys).await;
        }

        let dice_roll = (!me.scene.is_ending.get()).then(|| me.rng.below(100));
        me.sleep_about(if dice_roll == Some(0) { LOCK_MS } else { dice_roll.map_or(5, |_| 50) }).await;
        match dice_roll {
            _ if dice_roll == Some(1) || keys.is_empty() || !is_running(&me.scene) => {
                self.epoch = FINAL_EPOCH;
                self.acknowledge(me, ACCEPT).await?;
            }
            Some(2) => self.epoch = FINAL_EPOCH,
            Some(3..10) if self.version >= 2 => self.acknowledge(me, RENEW).await?,
            Some(10..30) => self.acknowledge(me, ACCEPT).await?,
            _ => self.fetch(me, &keys).await?,
        }
        Ok(())
    }

    /// Fetches `keys`, and acknowledges in the same request.
    async fn fetch(&mut self, me: &mut Actor, keys: &[PartitionKey]) -> Checked {
        self.decide(me, ACCEPT);
        let mut named = BTreeSet::from_iter(self.sent.keys());
        let forgotten =
            Vec::from_iter(self.held.keys().copied().filter(|key| !keys.contains(key) && !named.contains(key)));
        named.extend(keys.iter().filter(|key| !self.held.contains_key(key)));

        let partition = |key: &&PartitionKey| FetchPartition {
            partition_index: key.index,
            acknowledgement_batches: self.sent.get(key).map(batches).unwrap_or_default(),
        };
        let topic = |keys: &[&PartitionKey]| FetchTopic {
            topic_id: keys[0].topic,
            partitions: keys.iter().map(partition).collect(),
        };
        let forget = |keys: &[PartitionKey]| ForgottenTopic {
            topic_id: keys[0].topic,
            partitions: keys.iter().map(|key| key.index).collect(),
        };
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.id.clone().into()),
            share_session_epoch: self.epoch,
            max_wait_ms: me.pick(&[0, 200, 500]),
            min_bytes: 1,
            max_bytes: me.pick(&[2_000, 1 << 20, 1 << 20]),
            max_records: me.pick(&[1, 10, 500]),
            batch_size: me.pick(&[1, 10, 500]),
            share_acquire_mode: self.acquire_mode,
            is_renew_ack: false,
            topics: Vec::from_iter(named).chunk_by(|a, b| a.topic == b.topic).map(topic).collect(),
            forgotten_topics_data: forgotten.chunk_by(|a, b| a.topic == b.topic).map(forget).collect(),
        };
        self.held.retain(|key, _| !forgotten.contains(key));
        keys.iter().for_each(|key| _ = self.held.entry(*key).or_default());
        self.held.keys().for_each(|key| me.scene.share(*key).fetch_sent(self.number));

        let Some(reply) = self.call(me, &request).await? else { return Ok(()) };
        let response = reply.read();
        if !self.handle_code(me, response.error_code)? {
            return Ok(());
        }
        let mut acquired_count = 0;
        for (topic, partition) in
            response.responses.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        {
            let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
            self.handle_acknowledged(me, key, partition.acknowledge_error_code)?;
            tracing::info!(
                code = partition.error_code,
                "session {} gets {:?} of {}",
                self.number,
                partition.acquired_records,
                me.scene.log(key).name
            );
            if partition_succeeded(me, key, partition.error_code)? {
                acquired_count += self.handle_records(me, key, partition)?;
            }
        }
        ensure!(self.sent.is_empty(), "no result: {} has acknowledged {:?}", me.name, self.sent);
        ensure!(
            self.acquire_mode == 0 || acquired_count <= request.max_records,
            "record limit: {acquired_count} records for {request:?}"
        );
        Ok(())
    }

    async fn acknowledge(&mut self, me: &mut Actor, usual: i8) -> Checked {
        self.decide(me, usual);
        let convert = |AcknowledgementBatch { first_offset, last_offset, acknowledge_types }| {
            share_acknowledge::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
        };
        let partition = |key: &&PartitionKey| AcknowledgePartition {
            partition_index: key.index,
            acknowledgement_batches: batches(&self.sent[key]).into_iter().map(convert).collect(),
        };
        let topic = |keys: &[&PartitionKey]| AcknowledgeTopic {
            topic_id: keys[0].topic,
            partitions: keys.iter().map(partition).collect(),
        };
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.id.clone().into()),
            share_session_epoch: self.epoch,
            is_renew_ack: usual == RENEW,
            topics: Vec::from_iter(self.sent.keys()).chunk_by(|a, b| a.topic == b.topic).map(topic).collect(),
        };

        let Some(reply) = self.call(me, &request).await? else { return Ok(()) };
        let response = reply.read();
        if !self.handle_code(me, response.error_code)? {
            return Ok(());
        }
        for topic in &response.responses {
            for partition in &topic.partitions {
                let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
                self.handle_acknowledged(me, key, partition.error_code)?;
            }
        }
        ensure!(self.sent.is_empty(), "no result: {} has acknowledged {:?}", me.name, self.sent);
        Ok(())
    }

    /// Draws the acknowledgements of the next request, most of them of the type `usual`.
    fn decide(&mut self, me: &mut Actor, usual: i8) {
        for (key, held) in &mut self.held {
            let mut checks = me.scene.share(*key);
            held.retain(|&offset, &mut has_record| {
                let kind = match (!me.scene.is_ending.get()).then(|| me.rng.below(200)) {
                    _ if !has_record => GAP,
                    _ if offset % POISON_EVERY == 0 => RELEASE,
                    // Its lock will expire.
                    Some(0) => return false,
                    Some(1..10) => return true,
                    Some(10..30) => RELEASE,
                    Some(30..40) => REJECT,
                    _ => usual,
                };

                self.sent.entry(*key).or_default().insert(offset, kind);
                if matches!(kind, ACCEPT | REJECT) {
                    checks.completes(offset);
                }
                if kind != RENEW {
                    checks.unlocks(offset, self.number);
                }
                kind == RENEW
            });
        }
    }

    /// The session ends if there is no response.
    async fn call<Q: Api>(&mut self, me: &mut Actor, request: &Q) -> Checked<Option<Answer<Q>>> {
        let (scene, session, sent_at) = (Rc::clone(&me.scene), self.number, me.now());
        let epoch_of = |key| scene.replica(self.node, key).map(|it| it.leader_epoch);
        let before = Vec::from_iter(self.held.keys().map(|key| (*key, epoch_of(*key).unwrap_or(-1))));
        tracing::info!(self.epoch, "{}, session {session}: {:?} with {:?}", me.name, Q::KEY, self.sent.values());

        let reply = me.call(self.node, self.version, request).await?;
        self.exchanges.clear();
        for (key, epoch_min) in before {
            let epoch_max = epoch_of(key).filter(|epoch| *epoch >= epoch_min.max(0)).unwrap_or(i32::MAX);
            self.exchanges.insert(key, Exchange { session, sent_at, received_at: me.now(), epoch_min, epoch_max });
        }
        self.epoch = if reply.is_none() || self.epoch == FINAL_EPOCH { FINAL_EPOCH } else { self.epoch + 1 };
        Ok(reply)
    }

    /// Whether the request as a whole has succeeded. The session ends otherwise.
    fn handle_code(&mut self, me: &Actor, code: i16) -> Checked<bool> {
        // A delayed first fetch on an earlier connection can replace the session.
        let is_replaced =
            [ErrorCode::ShareSessionNotFound, ErrorCode::InvalidShareSessionEpoch].map(ErrorCode::code).contains(&code);
        if is_replaced || !me.succeeded(code)? {
            tracing::info!(code, "session {} fails", self.number);
            self.epoch = FINAL_EPOCH;
            return Ok(false);
        }

        for (key, exchange) in &self.exchanges {
            check(&me.scene, *key, |checks| checks.answered(*exchange))?;
        }
        Ok(true)
    }

    fn handle_acknowledged(&mut self, me: &Actor, key: PartitionKey, code: i16) -> Checked {
        let Some(sent) = self.sent.remove(&key) else { return Ok(()) };
        tracing::info!(code, "session {} has acknowledged in {}", self.number, me.scene.log(key).name);
        // A lock has expired, or the leader has loaded the partition again.
        let is_stale = [ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest].map(ErrorCode::code).contains(&code);
        if is_stale || !partition_succeeded(me, key, code)? {
            return Ok(());
        }

        let exchange = self.exchanges[&key];
        for (offset, kind) in sent {
            match kind {
                ACCEPT | REJECT => check(&me.scene, key, |checks| checks.completed(offset, exchange))?,
                RENEW => me.scene.share(key).renewed(offset, exchange),
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the acquired records, and returns their number.
    fn handle_records(&mut self, me: &Actor, key: PartitionKey, partition: &PartitionData<'_>) -> Checked<i32> {
        let mut acquired = BTreeMap::new();
        for range in &partition.acquired_records {
            let exchange =
                *self.exchanges.get(&key).ok_or("unrequested: records of a partition outside the session")?;
            for offset in range.first_offset..=range.last_offset {
                check(&me.scene, key, |checks| checks.delivered(offset, range.delivery_count, exchange))?;
                acquired.insert(offset, false);
            }
        }

        me.scene.inspect(key)?;
        let (mut log, mut count) = (me.scene.log(key), 0);
        for batch in iter_batches(partition.records.bytes().unwrap_or_default()) {
            let batch = batch?;
            for record in batch.records(&Limits::default())?.iter().filter(|_| !batch.is_control()) {
                let record = record?;
                let Some(has_record) = acquired.get_mut(&record.offset) else { continue };
                (*has_record, count) = (true, count + 1);

                if log.topic == LEDGER_TOPIC {
                    let at = Reader::new(record.value.unwrap_or_default()).i64()? as usize;
                    let attempt = &mut me.scene.attempts.borrow_mut()[at];
                    ensure!(attempt.may_count, "dirty read: {} gets offset {} of {}", me.name, record.offset, log.name);
                    attempt.counts = true;
                } else {
                    let id = if log.compacts { record.headers().next().and_then(|it| it.value) } else { record.key };
                    log.has_record(record.offset, id, record.value)?;
                }
            }
        }
        self.held.entry(key).and_modify(|held| held.extend(acquired));
        Ok(count)
    }

    /// Waits until a last fetch without a response can acquire nothing more.
    async fn expire(self, me: Actor) -> Checked {
        me.sleep(1_000).await;
        while me.scene.node(self.node).paused_until.plus_millis(1_000) > me.now() {
            me.sleep(1_000).await;
        }

        for &key in self.held.keys() {
            me.scene.inspect(key)?;
            let high_watermark = me.scene.log(key).committed;
            me.scene.share(key).fetch_lost(self.number, me.now(), high_watermark);
        }
        Ok(())
    }
}

fn partition_succeeded(me: &Actor, key: PartitionKey, code: i16) -> Checked<bool> {
    if is_reliable(&me.scene, key) { me.succeeded(code) } else { Ok(code == 0) }
}

/// One batch for each run of consecutive offsets, with a single type where all have the same.
fn batches(acknowledgements: &Acknowledgements) -> Vec<AcknowledgementBatch> {
    let batch = |run: &[(&i64, &i8)]| {
        let count = if run.iter().all(|it| it.1 == run[0].1) { 1 } else { run.len() };
        let acknowledge_types = run[..count].iter().map(|it| *it.1).collect();
        AcknowledgementBatch { first_offset: *run[0].0, last_offset: *run[run.len() - 1].0, acknowledge_types }
    };
    Vec::from_iter(acknowledgements).chunk_by(|a, b| a.0 + 1 == *b.0).map(batch).collect()
}
