//! Three exactly-once jobs that never pause, and the check of a failover's cut. Two jobs share their output partitions,
//! and the third consumes one of those. Each also writes its input offset to a compacted topic.
//!
//! ```text
//! 0 ─ a ─► 2 and 3        1 ─ b ─► 2 and 3        2 ─ c ─► 4 and 5
//! ```

use super::{Shared, find_coordinator, image, leader, send};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::clients::offsets::fetch_one;
use crate::plan::Feature;
use protocol::batch::{BatchBuilder, Limits, Marker, iter_batches};
use protocol::messages::{FetchRequest, OffsetFetchRequest, ProduceRequest};
use requests::Transactional;
use std::collections::BTreeSet;
use std::rc::Rc;

pub(super) const STREAM: &str = "stream";
pub(super) const STREAM_PARTITIONS: i32 = 6;
pub(super) const STATE: &str = "state";
pub(super) const JOBS: [Job; 3] = [
    Job { id: "a", input: 0, outputs: [2, 3] },
    Job { id: "b", input: 1, outputs: [2, 3] },
    Job { id: "c", input: 2, outputs: [4, 5] },
];
/// The state is padded, so that its segments roll and are compacted.
const STATE_BYTES: usize = 3_000;
/// How long a fetch may return nothing because its records are being downloaded.
const DOWNLOAD_MS: u64 = 500;

#[derive(Clone, Copy)]
pub(super) struct Job {
    /// Its group id, transactional id and record key.
    pub(super) id: &'static str,
    input: i32,
    outputs: [i32; 2],
}

pub(super) struct Record {
    offset: i64,
    key: String,
    pub(super) value: String,
}

/// A job's producer, until its first error.
struct Session {
    job: Job,
    region: usize,
    /// The transaction coordinator and the group coordinator.
    coordinators: (i32, i32),
    producer: (i64, i16),
    sequence: i32,
    /// It uses transaction protocol 2.
    bumps_epoch: bool,
    position: i64,
}

pub(super) async fn run(mut me: Actor, job: Job, shared: Rc<Shared>) -> Checked {
    let mut session: Option<Session> = None;
    while !me.scene.is_ending.get() {
        me.sleep_about(200).await;
        let Some(region) = shared.pipeline_region.get().filter(|_| !shared.is_paused.get()) else {
            session = None;
            continue;
        };
        shared.writing.update(|count| count + 1);
        session = match session.filter(|it| it.region == region) {
            Some(session) => session.transact(&mut me).await?,
            None => Session::begin(&mut me, job, region).await?,
        };
        shared.writing.update(|count| count - 1);
    }
    Ok(())
}

/// Checks a region in which no job is running. `Ok(Err(_))` is a violation that replication may still fix.
pub(super) async fn check(me: &mut Actor, region: usize) -> Checked<Checked> {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    for job in JOBS {
        loop {
            let mut logs = Vec::new();
            for at in [(STREAM, job.input), (STREAM, job.outputs[0]), (STREAM, job.outputs[1]), (STATE, 0)] {
                logs.extend(read_all(me, region, at).await?);
            }
            if let (Some(position), Ok(logs)) = (position(me, region, job).await?, logs.try_into()) {
                match check_job(job, position, &logs) {
                    Ok(()) => break,
                    violation => return Ok(violation),
                }
            }
            ensure!(
                me.now() < deadline,
                "stuck: job {} is unreadable or has an open transaction in region {region}",
                job.id
            );
            me.sleep(300).await;
        }
    }
    Ok(Ok(()))
}

/// As the manual says after a failback: a group that exists only in the old region may point into a truncated tail, and
/// is reset.
pub(super) async fn reset_orphans(me: &mut Actor, old: usize) -> Checked {
    for job in JOBS {
        if position(me, 1 - old, job).await? == Some(0)
            && let Some(to) = find_coordinator(me, old, job.id, 0).await?
        {
            me.call(to, 8, &requests::offset_commit(job.id, STREAM, job.input, 0)).await?;
        }
    }
    Ok(())
}

fn check_job(Job { id, .. }: Job, position: i64, [input, one, other, state]: &[Vec<Record>; 4]) -> Checked {
    let [one, other, state] = [one, other, state].map(|log| {
        log.iter()
            .filter(|record| record.key == id)
            .flat_map(|record| record.value.split_whitespace())
            .collect::<Vec<_>>()
    });
    ensure!(one == other, "torn: job {id} has {} results in one partition and {} in the other", one.len(), other.len());

    let consumed = input.iter().filter(|record| record.offset < position);
    let consumed: Vec<_> = consumed.flat_map(|record| record.value.split_whitespace()).collect();
    ensure!(
        consumed == one,
        "not exactly once: job {id} has {} results for {} inputs below offset {position}",
        one.len(),
        consumed.len()
    );

    let stored = state.last().copied().unwrap_or("0");
    ensure!(stored == position.to_string(), "state differs: job {id} has stored {stored} at offset {position}");
    Ok(())
}

impl Session {
    async fn begin(me: &mut Actor, job: Job, region: usize) -> Checked<Option<Session>> {
        let found = find_coordinator(me, region, job.id, 1).await?.zip(find_coordinator(me, region, job.id, 0).await?);
        let Some(coordinators) = found else { return Ok(None) };
        let init = requests::init_producer_id(job.id, 5_000);
        let Some(reply) = me.call(coordinators.0, 2, &init).await? else { return Ok(None) };
        let response = reply.read();

        let (producer, bumps_epoch) = ((response.producer_id, response.producer_epoch), me.rng.coin());
        let position = position(me, region, job).await?.filter(|_| response.error_code == 0);
        Ok(position.map(|position| Session { job, region, coordinators, producer, sequence: 0, bumps_epoch, position }))
    }

    async fn transact(mut self, me: &mut Actor) -> Checked<Option<Session>> {
        let Session { job: Job { id, input, outputs }, region, .. } = self;
        if JOBS.iter().all(|job| !job.outputs.contains(&input)) {
            let value = me.rng.next_u64().to_string();
            produce(me, region, (STREAM, input), None, &value).await?;
        }
        let Some((records, next, _)) = read(me, region, (STREAM, input), self.position).await? else { return Ok(None) };
        if records.is_empty() {
            self.position = next;
            return Ok(Some(self));
        } else if !self.bumps_epoch && !self.add_partitions(me).await? {
            return Ok(None);
        }

        let output = records.iter().map(|record| &*record.value).collect::<Vec<_>>().join(" ");
        let state = format!("{next:STATE_BYTES$}");
        for (at, value) in [((STREAM, outputs[0]), &output), ((STREAM, outputs[1]), &output), ((STATE, 0), &state)] {
            if !produce(me, region, at, Some(&self), value).await? {
                return Ok(None);
            }
        }
        let producer = Transactional(id, self.producer);
        let commit = producer.commit_offset(id, STREAM, input, next);
        let version = if self.bumps_epoch { 5 } else { 3 };
        let Some(reply) = me.call(self.coordinators.1, version, &commit).await? else { return Ok(None) };
        if reply.read().topics[0].partitions[0].error_code != 0 {
            return Ok(None);
        }

        me.sleep_about(30).await;
        let committed = me.rng.below(4) > 0;
        let Some(reply) = me.call(self.coordinators.0, version, &producer.end(committed)).await? else {
            return Ok(None);
        };
        let ended = reply.read();
        if self.bumps_epoch {
            self.producer = (ended.producer_id, ended.producer_epoch);
        } else {
            self.sequence += 1;
        }
        self.position = if committed { next } else { self.position };
        Ok((ended.error_code == 0).then_some(self))
    }

    /// False unless all were added. A write could otherwise join the last transaction, where its marker is still to
    /// come.
    async fn add_partitions(&self, me: &mut Actor) -> Checked<bool> {
        let producer = Transactional(self.job.id, self.producer);
        let add = producer.add_partitions(&[(STREAM, &self.job.outputs[..]), (STATE, &[0])]);
        let Some(reply) = me.call(self.coordinators.0, 3, &add).await? else { return Ok(false) };
        let results = reply.read().results_by_topic_v3_and_below;
        let are_added = results.iter().flat_map(|it| &it.results_by_partition).all(|it| it.partition_error_code == 0);

        let add = producer.add_offsets(self.job.id);
        let Some(reply) = me.call(self.coordinators.0, 3, &add).await? else { return Ok(false) };
        Ok(are_added && reply.read().error_code == 0)
    }
}

async fn produce(
    me: &mut Actor,
    region: usize,
    at: (&str, i32),
    session: Option<&Session>,
    value: &str,
) -> Checked<bool> {
    let (Some(to), id) = (leader(&me.scene, region, at), session.map(|it| it.job.id)) else { return Ok(false) };
    let builder = session.map_or_else(BatchBuilder::new, |it| {
        BatchBuilder::new().producer(it.producer.0, it.producer.1, it.sequence).transactional()
    });
    let batch = me.scene.batch(builder, id.map(str::as_bytes), Some(value.as_bytes()));
    let request = ProduceRequest { transactional_id: id.map(Into::into), ..requests::produce(at.0, at.1, &batch) };
    let version = if session.is_some_and(|it| it.bumps_epoch) { 12 } else { 9 };
    Ok(send(me, to, version, request).await?.is_some())
}

/// The job's stable offset, or 0.
async fn position(me: &mut Actor, region: usize, job: Job) -> Checked<Option<i64>> {
    let Some(to) = find_coordinator(me, region, job.id, 0).await? else { return Ok(None) };
    // A deposed coordinator would return an old offset. A real consumer joins its group first.
    let home = image(&me.scene, region)
        .and_then(|image| Some(broker::metadata::CoordinatorType::Groups.partition_for(&image, job.id)?.leader));
    let request = OffsetFetchRequest { require_stable: true, ..requests::offset_fetch(job.id, STREAM, job.input) };
    Ok(fetch_one(me, to, &request).await?.filter(|_| home == Some(to)).map(|offset| offset.max(0)))
}

/// `None` after an error, or while a transaction is open.
pub(super) async fn read_all(me: &mut Actor, region: usize, at: (&str, i32)) -> Checked<Option<Vec<Record>>> {
    let (mut all, mut offset, mut stalled_at) = (Vec::new(), 0, me.now());
    while let Some((records, next, end)) = read(me, region, at, offset).await? {
        all.extend(records);
        if next >= end {
            return Ok(Some(all));
        } else if next > offset {
            (offset, stalled_at) = (next, me.now());
        } else if !me.scene.plan.has(Feature::Tiered) || me.now() >= stalled_at.plus_millis(DOWNLOAD_MS) {
            break;
        } else {
            me.sleep(20).await;
        }
    }
    Ok(None)
}

/// One read_committed fetch, filtered as the Java consumer does: the records, the next offset, and the leader's log
/// end.
async fn read(
    me: &mut Actor,
    region: usize,
    at: (&str, i32),
    mut offset: i64,
) -> Checked<Option<(Vec<Record>, i64, i64)>> {
    let Some(to) = leader(&me.scene, region, at) else { return Ok(None) };
    let partition_max_bytes = me.pick(&[1 << 10, 1 << 20]);
    let request =
        FetchRequest { isolation_level: 1, ..requests::fetch_many([(at.0, at.1, offset)], partition_max_bytes) };
    let Some(reply) = me.call(to, 12, &request).await? else { return Ok(None) };
    let part = &reply.read().responses[0].partitions[0];

    let mut aborted = part.aborted_transactions.clone().unwrap_or_default();
    let (mut skipped, mut records) = (BTreeSet::new(), Vec::new());
    for batch in iter_batches(part.records.bytes().unwrap_or_default()).map_while(Result::ok) {
        offset = batch.next_offset();
        skipped.extend(aborted.extract_if(.., |it| it.first_offset < offset).map(|it| it.producer_id));
        if Marker::of(&batch).is_some_and(|marker| !marker.is_commit) {
            skipped.remove(&batch.producer_id());
        } else if !batch.is_control() && !skipped.contains(&batch.producer_id()) {
            for record in batch.records(&Limits::default())?.iter() {
                let record = record?;
                let [key, value] =
                    [record.key, record.value].map(|it| String::from_utf8_lossy(it.unwrap_or_default()).into());
                records.push(Record { offset: batch.base_offset(), key, value });
            }
        }
    }
    let key =
        image(&me.scene, region).and_then(|image| Some(crate::checks::key_of(image.topic(at.0)?.partition(at.1)?)));
    let replica = key.and_then(|key| me.scene.replica(to, key)).filter(|_| part.error_code == 0);
    Ok(replica.map(|replica| (records, offset, replica.offsets.end)))
}
