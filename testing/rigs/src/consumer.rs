//! The consumer and admin clients of the load. They record what they saw and what was acknowledged.

use crate::check::Violation;
use crate::history::{History, Seen, TopicState};
use crate::partitions::Partition;
use crate::producer::Target;
use crate::random::Random;
use crate::requests::{self, Fetched, LogBound};
use crate::wire::{Connection, WireError};
use protocol::ErrorCode;
use protocol::batch::iter_batches;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The group whose offsets are committed.
pub const GROUP: &str = "rigs";

const FETCH_BYTES_MAX: i32 = 4 << 20;
const FETCH_WAIT_MS: i32 = 10;
/// The number of names for topics that are created and deleted under load. It is small, so that names are reused.
const NAMES: u64 = 6;
const ADMIN_PAUSE: Duration = Duration::from_millis(10);

/// Consumes every partition and commits its position.
pub fn consume(target: Target<'_>, seed: u64) {
    target.history.report_error(try_consume(target, &mut Random::new(seed)));
}

/// Creates and deletes topics, and requests producer ids.
pub fn administer(target: Target<'_>, seed: u64) {
    target.history.report_error(try_administer(target, &mut Random::new(seed)));
}

fn try_consume(target: Target<'_>, random: &mut Random) -> Result<(), WireError> {
    let mut connection = Connection::open(target.address)?;
    while !target.stop.load(Ordering::Relaxed) {
        fetch_all(&mut connection, target)?;
        let at = random.below(target.partitions.len() as u64) as usize;
        commit(&mut connection, target, at)?;
    }
    Ok(())
}

/// One fetch of all partitions from where the last one ended.
fn fetch_all(connection: &mut Connection, target: Target<'_>) -> Result<(), WireError> {
    let Target { partitions, history, .. } = target;
    let wanted: Vec<(&Partition, i64)> =
        partitions.iter().enumerate().map(|(at, partition)| (partition, history.partition(at).seen_end)).collect();
    let mut out_of_range = Vec::new();
    requests::fetch(connection, &wanted, FETCH_BYTES_MAX, FETCH_WAIT_MS, |at, fetched| {
        if fetched.code == ErrorCode::OffsetOutOfRange.code() {
            out_of_range.push(at);
        } else if !history.is_power_cut() {
            record_batches(history, at, &partitions[at], &fetched);
        }
    })?;
    out_of_range.into_iter().try_for_each(|at| handle_out_of_range(connection, target, at))
}

fn record_batches(history: &History, at: usize, partition: &Partition, fetched: &Fetched<'_>) {
    let mut known = history.partition(at);
    for batch in iter_batches(fetched.records).map_while(Result::ok) {
        let (base, next) = (batch.base_offset(), batch.next_offset());
        if base > known.seen_end {
            history.report(Violation::Hole { partition: partition.to_string(), got: base, expected: known.seen_end });
        }
        known.seen.insert(base, Seen { next, crc: batch.crc() });
        known.seen_end = known.seen_end.max(next);
    }
}

/// Handles an offset out of range: either retention overtook a slow consumer, or the log was truncated.
fn handle_out_of_range(connection: &mut Connection, target: Target<'_>, at: usize) -> Result<(), WireError> {
    let partition = &target.partitions[at];
    let start = requests::list_offset(connection, partition, LogBound::Start)?;
    let mut known = target.history.partition(at);
    if start <= known.seen_end {
        let (name, reached) = (partition.to_string(), known.seen_end);
        target.history.report(Violation::Regressed {
            partition: name,
            what: "a running consumer",
            reached,
            now: start,
        });
    }
    known.seen_end = known.seen_end.max(start);
    Ok(())
}

fn commit(connection: &mut Connection, target: Target<'_>, at: usize) -> Result<(), WireError> {
    let offset = {
        let mut known = target.history.partition(at);
        known.commit_requested = known.commit_requested.max(known.seen_end);
        known.seen_end
    };
    let code = requests::commit(connection, GROUP, &target.partitions[at], offset)?;
    if code == 0 && !target.history.is_power_cut() {
        let mut known = target.history.partition(at);
        known.committed = known.committed.max(offset);
    }
    Ok(())
}

fn try_administer(target: Target<'_>, random: &mut Random) -> Result<(), WireError> {
    let mut connection = Connection::open(target.address)?;
    while !target.stop.load(Ordering::Relaxed) {
        let name = format!("coming-and-going-{}", random.below(NAMES));
        let deletes = match target.history.topics().get(&name) {
            Some(TopicState::Created) => true,
            Some(TopicState::Deleted) | None => false,
            Some(TopicState::Unknown) => random.chance(50),
        };
        // The request may take effect even if no response arrives.
        target.history.note_topic(&name, TopicState::Unknown);
        let (code, done) = match deletes {
            true => (requests::delete_topic(&mut connection, &name)?, TopicState::Deleted),
            false => (requests::create_topic(&mut connection, &name, 1, &[])?, TopicState::Created),
        };
        if code == 0 && !target.history.is_power_cut() {
            target.history.note_topic(&name, done);
        }
        let (id, _) = requests::init_producer_id(&mut connection)?;
        target.history.note_producer_id(id);
        std::thread::sleep(ADMIN_PAUSE);
    }
    Ok(())
}
