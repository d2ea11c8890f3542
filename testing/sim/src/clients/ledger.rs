//! The invariants of transactions. Each is read atomically with its offset. One whose commit was never sent is never
//! read, and one whose commit was acknowledged always is.
//!
//! Each transactional id numbers its transactions. Transaction n writes to every partition of the ledger and commits
//! the offset n + 1, so exactly-once semantics means that every number appears exactly once. A record's value
//! identifies its attempt.

use super::tiering::Source;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use broker::PartitionKey;
use protocol::batch::{Limits, Marker, iter_batches};
use protocol::messages::fetch::FetchRequest;
use protocol::{ErrorCode, Reader};
use std::collections::{BTreeMap, BTreeSet};

/// The topic that only transactions write to.
pub(crate) const LEDGER_TOPIC: &str = "ledger";

/// One attempt of a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) id: &'static str,
    pub(crate) number: i64,
    /// Its commit was sent.
    pub(crate) may_count: bool,
    /// Its commit was acknowledged, or one of its records was read.
    pub(crate) counts: bool,
}

/// The batches that each attempt writes to a partition. Each has one record with a unique key.
pub(crate) const BATCHES: i64 = 2;

/// The result of a `read_committed` fetch.
struct Read {
    /// Attempt and batch of each record that has a key of its own.
    records: Vec<(usize, i64)>,
    /// The attempt of the last record under each id's key.
    newest: BTreeMap<&'static str, usize>,
    next: i64,
    last_stable_offset: i64,
    high_watermark: i64,
}

/// Reads from any replica, mostly near the end.
pub(crate) async fn consume_randomly(mut me: Actor) -> Checked {
    me.enter_zone();
    while !me.scene.is_ending.get() {
        me.sleep_about(100).await;
        let key = me.pick(&me.scene.partitions_of(LEDGER_TOPIC));
        let Some(state) = me.lookup_partition(key) else { continue };
        let (from, back) = (me.pick(&state.replicas), me.pick(&[1, 4, 12, 200]));
        // The aborted transactions of an extent are its own, wherever a fetch begins in it.
        let committed = me.scene.log(key).committed;
        let is_historic = me.scene.log(key).is_tiered() && me.rng.coin();
        let offset = if is_historic { me.rng.below(committed.max(1) as u64) as i64 } else { (committed - back).max(0) };
        fetch(&mut me, from, key, offset).await?;
    }
    Ok(())
}

/// Once all transactions have ended: every replica serves the committed ones, once and in order, and `offsets` agrees.
pub(crate) async fn audit(me: &mut Actor, offsets: &BTreeMap<&'static str, i64>) -> Checked {
    // Reading every replica from a bucket can take longer than the timeout, so the timeout restarts after any progress.
    let (mut deadline, mut logs) = (me.now().plus_millis(WAIT_TIMEOUT_MS), Vec::new());
    let (keys, ids) = (me.scene.partitions_of(LEDGER_TOPIC), me.scene.ids());
    for (key, id) in keys.into_iter().flat_map(|key| ids.iter().map(move |id| (key, *id))) {
        let (mut offset, mut records, mut newest) = (0, Vec::new(), BTreeMap::new());
        while me.scene.replica(id, key).is_some_and(|replica| offset < replica.high_watermark) {
            ensure!(me.now() < deadline, "stuck: node {id} does not serve ledger-{} from {offset}", key.index);
            let Some(read) = fetch(me, id, key, offset).await? else {
                me.sleep(100).await;
                continue;
            };
            let Read { last_stable_offset: stable, high_watermark: end, .. } = read;
            ensure!(stable == end, "hanging: ledger-{} on node {id} is stable up to {stable} of {end}", key.index);
            records.extend(read.records);
            newest.extend(read.newest);
            if read.next > offset {
                deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
            }
            offset = read.next;
        }
        logs.extend(me.scene.replica(id, key).map(|_| (format!("ledger-{} on node {id}", key.index), records, newest)));
    }
    let attempts = me.scene.attempts.borrow();
    for (name, offset) in offsets {
        let counted: Vec<_> =
            (0..attempts.len()).filter(|at| attempts[*at].counts && attempts[*at].id == *name).collect();
        let numbers: Vec<i64> = counted.iter().map(|at| attempts[*at].number).collect();
        ensure!(
            numbers.iter().copied().eq(0..*offset),
            "not once: {name} is at offset {offset}, and has committed {numbers:?}"
        );
        let wanted: Vec<_> = counted.iter().flat_map(|at| (0..BATCHES).map(|batch| (*at, batch))).collect();
        for (log, records, newest) in &logs {
            let found: Vec<_> = records.iter().copied().filter(|(at, _)| attempts[*at].id == *name).collect();
            ensure!(found == wanted, "torn: {log} has {found:?} of {name}, for {wanted:?}");
            ensure!(newest.get(name) == counted.last(), "lost: {log} lacks the newest record of {name}");
        }
    }
    Ok(())
}

/// Fetches, and filters out aborted records as Kafka's consumer does. `None` after an error.
async fn fetch(me: &mut Actor, from: i32, key: PartitionKey, offset: i64) -> Checked<Option<Read>> {
    let partition_max_bytes = me.pick(&[1, 2 << 10, 32 << 10]);
    let request = requests::fetch_by_id(key.topic, key.index, offset, partition_max_bytes);
    let request = FetchRequest { max_wait_ms: 200, min_bytes: 1, isolation_level: 1, ..request };
    let source = Source::observe(me, from, key);
    let Some(reply) = me.call(from, 13, &request).await? else { return Ok(None) };
    let part = &reply.read().responses[0].partitions[0];
    if part.error_code == ErrorCode::OffsetOutOfRange.code() {
        source.check_out_of_range(me, offset)?;
    }
    if part.error_code != 0 {
        return Ok(None);
    }
    let (last_stable_offset, high_watermark) = (part.last_stable_offset, part.high_watermark);
    let mut read =
        Read { records: Vec::new(), newest: BTreeMap::new(), next: offset, last_stable_offset, high_watermark };
    let (mut aborted_txns, mut aborting) = (part.aborted_transactions.iter().flatten().peekable(), BTreeSet::new());
    for batch in iter_batches(part.records.bytes().unwrap_or_default()) {
        let batch = batch?;
        read.next = batch.next_offset();
        while let Some(aborted) = aborted_txns.next_if(|aborted| aborted.first_offset <= batch.last_offset()) {
            aborting.insert(aborted.producer_id);
        }
        if Marker::of(&batch).is_some_and(|marker| !marker.is_commit) {
            aborting.remove(&batch.producer_id());
        }
        if batch.is_control() || aborting.contains(&batch.producer_id()) {
            continue;
        }
        for record in batch.records(&Limits::default())?.iter() {
            let record = record?;
            let mut value = Reader::new(record.value.unwrap_or_default());
            let (at, number) = (value.i64()? as usize, value.i64()?);
            let attempt = &mut me.scene.attempts.borrow_mut()[at];
            ensure!(
                attempt.may_count,
                "dirty read: node {from} shows attempt {at} at {} of ledger-{}",
                record.offset,
                key.index
            );
            attempt.counts = true;
            if record.key == Some(attempt.id.as_bytes()) {
                read.newest.insert(attempt.id, at);
            } else {
                read.records.push((at, number));
            }
        }
    }
    Ok(Some(read))
}
