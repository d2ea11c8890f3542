//! Consumers that read from leaders and followers. Every record that a consumer gets counts as committed from then on.

use super::legacy;
use super::tiering::Source;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, Violation, ensure};
use crate::plan::Feature;
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::batch::iter_batches;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The first version of Fetch that a follower serves.
const FROM_FOLLOWER: i16 = 11;

/// How a consumer fetches.
#[derive(Clone, Copy)]
pub(super) struct Fetcher {
    pub(super) version: i16,
    pub(super) max_bytes: i32,
    pub(super) max_wait_ms: i32,
}

pub(super) const BULK: Fetcher = Fetcher { version: 13, max_bytes: 1 << 20, max_wait_ms: 200 };

/// Reads a topic for a while at one node, mostly near the end, then another.
pub(crate) async fn consume_randomly(mut me: Actor) -> Checked {
    me.enter_zone();
    while !me.scene.is_ending.get() {
        me.sleep_about(100).await;
        let key = me.any_partition();
        let Some(state) = me.lookup_partition(key) else { continue };
        let fetcher = Fetcher::draw(&mut me, key);
        let from =
            if fetcher.version < FROM_FOLLOWER && state.leader >= 0 { state.leader } else { me.pick(&state.replicas) };
        let from = if me.zone.is_some() { me.leader_of(key).unwrap_or(from) } else { from };
        list_offset(&mut me, from, key, LATEST).await?;
        if me.rng.below(4) == 0 {
            let offset = me.rng.below(me.scene.log(key).committed.max(1) as u64) as i64;
            // The oldest message format has no timestamps.
            let time_ms = me.scene.log(key).times(offset).map(|(_, time_ms)| time_ms).find(|it| *it >= 0);
            let timestamp = time_ms.filter(|_| me.rng.below(4) > 0).unwrap_or(EARLIEST);
            list_offset(&mut me, from, key, timestamp).await?;
        }

        let (mut positions, reads_all) = (Vec::new(), me.rng.coin());
        for other in me.scene.partitions() {
            if other == key || (reads_all && other.topic == key.topic && me.scene.replica(from, other).is_some()) {
                let known = me.scene.log(other).bounds();
                let anywhere = me.rng.below(known.end.max(1) as u64) as i64;
                positions.push((other, known.start.max(known.end - me.pick(&[0, 5, 20, anywhere]))));
            }
        }
        for _ in 0..if me.scene.plan.is_single() { 12 } else { 4 } {
            if positions.is_empty() || me.scene.is_ending.get() || !fetcher.fetch(&mut me, from, &mut positions).await?
            {
                break;
            }
        }

        // A search of the newest batches, which are in memory, takes another path than one on disk.
        let end = me.scene.log(key).committed;
        let recent = me.scene.log(key).times(end - 10).next().filter(|(_, time_ms)| *time_ms >= 0);
        if let Some((_, time_ms)) = recent.filter(|_| me.scene.plan.is_single()) {
            list_offset(&mut me, from, key, time_ms).await?;
        }
    }
    Ok(())
}

/// After each restart of a single node, checks the bounds of every log. After some, reads them all.
pub(crate) async fn read_after_restarts(mut me: Actor) -> Checked {
    let mut starts = me.scene.node(1).starts;
    while !me.scene.is_ending.get() {
        me.sleep(50).await;
        if !me.scene.node(1).is_serving() || me.scene.node(1).starts == starts {
            continue;
        }
        starts = me.scene.node(1).starts;
        me.disconnect();

        let reads_all = me.rng.below(3) == 0;
        for key in me.scene.partitions() {
            list_offset(&mut me, 1, key, LATEST).await?;
            list_offset(&mut me, 1, key, EARLIEST).await?;
            let mut position = [(key, me.scene.log(key).start)];
            while reads_all && !me.scene.is_ending.get() {
                me.scene.inspect(key)?;
                let end = me.scene.log(key).committed;
                let suspects = me.scene.log(key).lost_keys();
                if !BULK.fetch(&mut me, 1, &mut position).await? || me.scene.log(key).is_in_doubt() {
                    break;
                } else if position[0].1 >= end {
                    // Any record that superseded one of the suspects has been read now.
                    let log = me.scene.log(key);
                    if log.lost_keys().iter().any(|lost| suspects.contains(lost)) {
                        log.check_compacted()?;
                    }
                    break;
                }
            }
        }
    }
    Ok(())
}

/// Reads all that is committed from every replica.
pub(crate) async fn audit(me: &mut Actor) -> Checked {
    // Reading a long run's logs takes longer than the timeout, so the timeout restarts after any progress.
    let mut deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);

    // The ends are fixed first. If producers still run, each partition would otherwise have grown while the earlier
    // ones were read, and from a bucket that takes longer than writing them.
    let mut ends = Vec::new();
    for key in me.scene.partitions() {
        me.scene.inspect(key)?;
        ends.push((key, me.scene.log(key).committed));
    }

    for (key, end) in ends {
        let end = end.min(me.scene.log(key).committed);
        for id in me.scene.ids() {
            let mut offset = 0;
            while let Some(replica) = me.scene.replica(id, key) {
                offset = offset.max(replica.offsets.start);
                if offset >= end || me.scene.log(key).is_damaged {
                    break;
                }
                let name = me.scene.log(key).name.clone();
                ensure!(
                    me.now() < deadline,
                    "stuck: node {id} does not serve {name} from {offset} to {end}, with {replica:?}"
                );

                let mut position = [(key, offset)];
                if BULK.fetch(me, id, &mut position).await? && position[0].1 > offset {
                    (offset, deadline) = (position[0].1, me.now().plus_millis(WAIT_TIMEOUT_MS));
                } else {
                    me.sleep(100).await;
                }
            }
        }
    }
    Ok(())
}

impl Fetcher {
    fn draw(me: &mut Actor, key: PartitionKey) -> Fetcher {
        let is_by_name = me.scene.log(key).has_unique_name() && me.rng.coin();
        if is_by_name && me.scene.plan.has(Feature::OldClients) && !me.scene.log(key).compacts && me.rng.coin() {
            // Such a client cannot get past a message that exceeds its limit.
            return Fetcher { version: me.pick(&[0, 1, 2, legacy::FETCH_MAX]), ..BULK };
        }
        Fetcher {
            version: if is_by_name { 4 + me.rng.below(9) as i16 } else { BULK.version },
            max_bytes: me.pick(&[2_000, 2_000, 32 << 10, 32 << 10, 1 << 20]),
            max_wait_ms: 50 + me.rng.below(450) as i32,
        }
    }

    /// Fetches partitions of one topic, checks the records, and advances the positions. False after any error.
    pub(super) async fn fetch(self, me: &mut Actor, from: i32, positions: &mut [(PartitionKey, i64)]) -> Checked<bool> {
        let known = Vec::from_iter(positions.iter().map(|(key, _)| me.scene.log(*key).bounds()));
        let sources = Vec::from_iter(positions.iter().map(|(key, _)| Source::observe(me, from, *key)));
        let topic = me.scene.log(positions[0].0).topic.clone();
        let mut request =
            requests::fetch_many(positions.iter().map(|(key, at)| (&*topic, key.index, *at)), self.max_bytes);
        request.topics[0].topic_id = positions[0].0.topic;
        (request.max_wait_ms, request.min_bytes, request.max_bytes) = (self.max_wait_ms, 1, 1 << 20);
        let Some(reply) = me.call(from, self.version, &request).await? else { return Ok(false) };
        let response = reply.read();

        let mut is_complete = me.succeeded(response.error_code)?;
        for part in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let at = positions
                .iter()
                .position(|(key, _)| key.index == part.partition_index)
                .ok_or("unrequested: a fetch returns another partition")?;
            let (key, next, known) = (positions[at].0, &mut positions[at].1, &known[at]);
            me.scene.inspect(key)?;
            is_complete &= part.error_code == 0;
            if part.error_code == ErrorCode::OffsetOutOfRange.code() {
                sources[at].check_out_of_range(me, *next)?;
                let log = me.scene.log(key);
                let may_be_gone = !log.is_only_copy || log.is_in_doubt() || log.was_weak;
                ensure!(may_be_gone || *next < log.deletable, "out of range: offset {next} of {}", log.name);
                *next = log.committed.min(*next).max(log.start);
                continue;
            } else if !me.succeeded_for(key, part.error_code)? {
                continue;
            }

            let (mut log, high, first) = (me.scene.log(key), part.high_watermark, *next);
            if log.is_only_copy {
                log.ends_at(high, known)?;
            }
            if part.log_start_offset >= 0 {
                log.starts_at(part.log_start_offset, known)?;
            }
            log.committed = log.committed.max(high);

            let records = part.records.bytes().unwrap_or_default();
            if self.version <= legacy::FETCH_MAX {
                *next = legacy::read(&mut log, first, records)?;
            } else {
                for batch in iter_batches(records) {
                    let (batch, expected) = (batch?, *next);
                    let got = batch.base_offset();
                    // Only the first batch may begin before the position.
                    let follows = expected <= if expected == first { batch.last_offset() } else { got };
                    ensure!(follows, Violation::Skipped { at: log.place(), expected, got });
                    log.reads(expected, &batch, known)?;
                    me.scene.summary.borrow_mut().read += 1;
                    *next = batch.next_offset();
                }
            }
            ensure!(*next <= high.max(first), Violation::PastWatermark { at: log.place(), last: *next - 1, high });
        }
        Ok(is_complete)
    }
}

/// A leader with current metadata never reports an end below what was committed (KIP-207), and no search by time skips
/// a record.
async fn list_offset(me: &mut Actor, id: i32, key: PartitionKey, timestamp: i64) -> Checked {
    let known = me.scene.log(key).bounds();
    let topic = me.scene.log(key).topic.clone();
    let (version, request) = (me.pick(&[5, 7]), requests::list_offsets(&topic, key.index, timestamp));
    // An entry passes the request on, so the leader's metadata counts too.
    let image = me.scene.image();
    let leader = image.partition(key).map(|state| state.leader).filter(|id| *id >= 0 && me.zone.is_some());
    let is_leader_stale = leader.is_some_and(|id| me.scene.node(id).version() < image.end_offset());
    let Some(reply) = me.call(id, version, &request).await? else { return Ok(()) };
    let found = &reply.read().topics[0].partitions[0];
    if !me.succeeded_for(key, found.error_code)? || !me.must_be_current() || is_leader_stale || !me.scene.exists(key) {
        return Ok(());
    }

    let (mut log, got, time_ms) = (me.scene.log(key), found.offset, found.timestamp);
    match timestamp {
        LATEST => log.ends_at(got, &known),
        EARLIEST => log.starts_at(got, &known),
        since_ms => {
            let first = log.times(0).find(|(base, time_ms)| *time_ms >= since_ms && *base < known.end);
            let known = first.map_or(-1, |(base, _)| base);
            let is_right = (known < 0 || (0..=known).contains(&got)) && (got < 0 || time_ms >= since_ms);
            // The original of a copy may have deleted the record from the bucket.
            ensure!(
                is_right || log.is_damaged || me.scene.is_copy,
                Violation::TimePassed { at: log.place(), since_ms, known, got, time_ms }
            );
            Ok(())
        }
    }
}
