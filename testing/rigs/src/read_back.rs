//! Reads everything back after a fault, for [`check`](crate::check) to judge.

use crate::check::{LogContents, Violation, check, late_lost};
use crate::consumer::GROUP;
use crate::history::{Acked, History, TopicState};
use crate::partitions::Partition;
use crate::producer::Producer;
use crate::record::{Identity, identify};
use crate::requests::{self, LogBound, expect_ok};
use crate::wire::{Connection, TIMEOUT, WireError};
use protocol::ErrorCode;
use protocol::batch::{BatchError, BatchView, Limits, Record, iter_batches};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const FETCH_BYTES_MAX: i32 = 8 << 20;
/// The longest wait of a fetch of records that already exist.
const FETCH_WAIT_MS: i32 = 100;

/// The result of checking a node once.
#[derive(Debug, Default)]
pub struct Report {
    /// The violations found.
    pub violations: Vec<Violation>,
    /// Evidence for debugging the violations.
    pub evidence: String,
    /// Acknowledged records that were found after a fault for the first time.
    pub newly_checked: u64,
    /// Records read.
    pub read: u64,
    /// The number of partitions whose first records retention has deleted.
    pub shortened: u64,
    /// Missing records that were acknowledged after a power cut, which is allowed.
    pub late_lost: u64,
}

/// Reads every partition from its start, and checks the records, committed offsets and topics against the history.
pub fn verify(address: SocketAddr, partitions: &[Partition], history: &History) -> Report {
    let mut report = Report { violations: history.take_reports(), ..Report::default() };
    if let Err(error) = try_verify(address, partitions, history, &mut report) {
        report.violations.push(Violation::Node(format!("reading everything back: {error}")));
    }
    report
}

fn try_verify(
    address: SocketAddr,
    partitions: &[Partition],
    history: &History,
    report: &mut Report,
) -> Result<(), WireError> {
    let mut connection = Connection::open(address)?;
    report.violations.extend(check_topics(&requests::topics(&mut connection)?, history));
    for (number, partition) in partitions.iter().enumerate() {
        let found = read(&mut connection, partition, history.salt)?;
        let mut known = history.partition(number);
        report.read += found.records.len() as u64;
        report.shortened += u64::from(found.start > 0);
        report.violations.extend(check(number, partition, &known, &found, Producer::is_idempotent));
        report.late_lost += late_lost(number, partition, &known, &found);
        known.late.clear();
        let is_kept = |acked: &&Acked| acked.offset.is_none_or(|offset| offset >= found.start);
        let new = known.acked[known.checked..].iter().filter(is_kept);
        report.newly_checked += new.map(|acked| u64::from(acked.count)).sum::<u64>();
        // Batches that retention has deleted are not compared again.
        known.seen = known.seen.split_off(&found.start);
        known.acked.retain(|acked| is_kept(&acked));
        known.checked = known.acked.len();
        let committed = committed(&mut connection, partition)?;
        if committed < known.committed {
            let (partition, reached) = (partition.to_string(), known.committed);
            report.violations.push(Violation::Regressed { partition, what: "a commit", reached, now: committed });
        } else if committed > known.commit_requested {
            let partition = format!("{partition}, committed offset");
            report.violations.push(Violation::Phantom { partition, at: committed, identity: None });
        }
    }
    Ok(())
}

/// One partition from its first offset to its high watermark.
fn read(connection: &mut Connection, partition: &Partition, salt: u64) -> Result<LogContents, WireError> {
    // Retention may run during the read. Query the end offset first, so that the start offset is as recent as possible.
    let end = requests::list_offset(connection, partition, LogBound::End)?;
    let start = requests::list_offset(connection, partition, LogBound::Start)?;
    let mut found = LogContents { start, end, ..LogContents::default() };
    let mut next = start;
    let until = Instant::now() + TIMEOUT;
    while next < end && Instant::now() < until {
        let mut code = 0;
        requests::fetch(connection, &[(partition, next)], FETCH_BYTES_MAX, FETCH_WAIT_MS, |_, fetched| {
            code = fetched.code;
            next = add_batches(&mut found, fetched.records, salt).unwrap_or(next);
        })?;
        if code == ErrorCode::OffsetOutOfRange.code() && partition.retained_bytes.is_some() {
            return read(connection, partition, salt);
        }
        expect_ok(&format!("Fetch of {partition} at {next}"), code)?;
    }
    // Recovery may have kept records after the last acknowledged one. They are read with the others.
    found.end = found.end.max(next);
    Ok(found)
}

/// Adds the complete batches to `found`, and returns the offset after the last one.
fn add_batches(found: &mut LogContents, records: &[u8], salt: u64) -> Option<i64> {
    let mut next = None;
    for batch in iter_batches(records).map_while(Result::ok) {
        found.batches.push((batch.base_offset(), batch.next_offset(), batch.crc()));
        found.bytes += batch.size_bytes() as u64;
        // An unreadable batch counts as one phantom record.
        match identities(&batch, salt) {
            Ok(records) => found.records.extend(records),
            Err(_) => found.records.push((batch.base_offset(), None)),
        }
        next = Some(batch.next_offset());
    }
    next
}

fn identities(batch: &BatchView<'_>, salt: u64) -> Result<Vec<(i64, Option<Identity>)>, BatchError> {
    batch.check_crc()?;
    let records = batch.records(&Limits::default())?;
    let identity = |record: Record<'_>| (record.offset, identify(salt, record.value.unwrap_or_default()));
    records.iter().map(|record| record.map(identity)).collect()
}

/// The committed offset, once the coordinator has loaded it; 0 where nothing was committed.
fn committed(connection: &mut Connection, partition: &Partition) -> Result<i64, WireError> {
    let until = Instant::now() + TIMEOUT;
    loop {
        let (code, offset) = requests::committed(connection, GROUP, partition)?;
        let is_loading =
            [ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator]
                .iter()
                .any(|error| error.code() == code);
        if !is_loading || Instant::now() > until {
            return expect_ok("OffsetFetch", code).map(|()| offset.max(0));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Reports the topics whose acknowledged creation or deletion was lost.
fn check_topics(existing: &[String], history: &History) -> Vec<Violation> {
    let to_violation = |(name, state): (String, TopicState)| {
        let what = match (state, existing.contains(&name)) {
            (TopicState::Created, false) => "its creation was acknowledged, and it is gone",
            (TopicState::Deleted, true) => "its deletion was acknowledged, and it is back",
            _ => return None,
        };
        Some(Violation::Topic { name, what })
    };
    history.topics().into_iter().filter_map(to_violation).collect()
}
