//! Replica reports: what a Ringlog broker reports to a Ringlog controller about its replicas, beyond Kafka's protocol.
//!
//! They travel in a tagged field of an AssignReplicasToDirs request that assigns nothing. Other controllers ignore the field.
//!
//! ```text
//! for each replica: topic id 16 | partition i32 | leader epoch i32 | kind i8                         big-endian
//! kind 0 continues: completeness i8 | last epoch i32 | end i64 | high watermark i64 | flags i8 | unreadable i64
//! flags: 1 lacks start, 2 partial copy
//! ```

use crate::PartitionKey;
use protocol::internal::tags;
use protocol::{DecodeError, Reader, Writer};

/// One replica's report. It is valid only in `leader_epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) key: PartitionKey,
    pub(crate) leader_epoch: i32,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The partition has no leader. The controller compares these log states to elect one.
    Log(LogState),
    /// The replica cannot write, and requests its removal from the ISR.
    LeaveIsr,
    /// This leader requests a handover, because no follower reaches it or it cannot repair its log.
    HandOver,
    /// This replica has verified its whole log, so a reassignment may remove the others.
    Intact,
}

/// The state of a replica's log, which an election compares with the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogState {
    pub(crate) completeness: ReportedCompleteness,
    /// The leader epoch of the last batch; -1 for an empty log.
    pub(crate) last_epoch: i32,
    /// The log end offset.
    pub(crate) end: i64,
    pub(crate) high_watermark: i64,
    /// The log's oldest segment files are missing.
    pub(crate) lacks_start: bool,
    /// The log replaces one that was set aside, and has not been in sync since.
    pub(crate) is_partial_copy: bool,
    /// How many offsets a [`ReportedCompleteness::Damaged`] log would discard.
    pub(crate) unreadable: i64,
}

/// How far a log can be trusted to still hold what its replica has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReportedCompleteness {
    /// The replica has been in the ISR at least once since its log was recovered.
    Confirmed = 0,
    /// The log was read from disk after a clean shutdown, and recovery found nothing wrong.
    Recovered = 1,
    /// The log's tail may be missing: it was not shut down cleanly, recovery truncated it, it ends below its high watermark, or its
    /// durability is not `fsync`.
    Suspect = 2,
    /// The replica cannot lead.
    Unavailable = 3,
    /// Recovery found damage that no running replica can repair. This replica can lead only by discarding those
    /// records.
    Damaged = 4,
}

/// Writes the body of the request.
pub(crate) fn encode(writer: &mut Writer, broker_id: i32, broker_epoch: i64, reports: &[Report]) {
    let mut field = Vec::new();
    for Report { key, leader_epoch, kind } in reports {
        field.extend(key.topic.0);
        field.extend(key.index.to_be_bytes());
        field.extend(leader_epoch.to_be_bytes());
        match kind {
            Kind::Log(log) => {
                field.extend([0, log.completeness as u8]);
                field.extend(log.last_epoch.to_be_bytes());
                field.extend(log.end.to_be_bytes());
                field.extend(log.high_watermark.to_be_bytes());
                field.push(u8::from(log.lacks_start) | u8::from(log.is_partial_copy) << 1);
                field.extend(log.unreadable.to_be_bytes());
            }
            Kind::LeaveIsr => field.push(1),
            Kind::HandOver => field.push(2),
            Kind::Intact => field.push(3),
        }
    }

    let mut body = broker_id.to_be_bytes().to_vec();
    body.extend(broker_epoch.to_be_bytes());
    // An empty compact array of directories, and the count of tagged fields.
    body.extend([1, 0]);
    let count_at = body.len() - 1;
    tags::append(tags::REPLICA_REPORTS, &mut body, count_at, &field);
    writer.put_encoded(&body);
}

/// Reads the body of a request that assigns nothing. Reports from the first unknown kind on are ignored.
pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Vec<Report>, DecodeError> {
    let (_broker_id, _broker_epoch, _directories) = (reader.i32()?, reader.i64()?, reader.varint()?);
    let mut reports = Vec::new();
    let Some(mut reader) = tags::find(tags::REPLICA_REPORTS, reader, 0)? else { return Ok(reports) };
    while reader.remaining() > 0 {
        let (key, leader_epoch) = (PartitionKey { topic: reader.uuid()?, index: reader.i32()? }, reader.i32()?);
        let kind = match reader.i8()? {
            0 => Kind::Log(decode_log(&mut reader)?),
            1 => Kind::LeaveIsr,
            2 => Kind::HandOver,
            3 => Kind::Intact,
            _ => break,
        };
        reports.push(Report { key, leader_epoch, kind });
    }
    Ok(reports)
}

fn decode_log(reader: &mut Reader<'_>) -> Result<LogState, DecodeError> {
    let completeness = match reader.i8()? {
        0 => ReportedCompleteness::Confirmed,
        1 => ReportedCompleteness::Recovered,
        2 => ReportedCompleteness::Suspect,
        4 => ReportedCompleteness::Damaged,
        _ => ReportedCompleteness::Unavailable,
    };
    let (last_epoch, end, high_watermark, flags) = (reader.i32()?, reader.i64()?, reader.i64()?, reader.i8()?);
    let (lacks_start, is_partial_copy) = (flags & 1 != 0, flags & 2 != 0);
    Ok(LogState {
        completeness,
        last_epoch,
        end,
        high_watermark,
        lacks_start,
        is_partial_copy,
        unreadable: reader.i64()?,
    })
}

#[cfg(test)]
impl LogState {
    /// An undamaged log whose batches are all of one epoch.
    pub(crate) fn ending_at(completeness: ReportedCompleteness, epoch: i32, end: i64) -> LogState {
        let last_epoch = if end == 0 { -1 } else { epoch };
        LogState {
            completeness,
            last_epoch,
            end,
            high_watermark: 0,
            lacks_start: false,
            is_partial_copy: false,
            unreadable: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Uuid;
    use protocol::messages::AssignReplicasToDirsRequest;

    #[test]
    fn reports_round_trip_and_are_an_empty_assignment_to_other_controllers() {
        let log = LogState {
            completeness: ReportedCompleteness::Damaged,
            last_epoch: 4,
            end: 90,
            high_watermark: 80,
            lacks_start: true,
            is_partial_copy: true,
            unreadable: 6,
        };
        let key = PartitionKey { topic: Uuid([7; 16]), index: 3 };
        let reports = [Kind::Log(log), Kind::LeaveIsr, Kind::HandOver, Kind::Intact].map(|kind| Report {
            key,
            leader_epoch: 5,
            kind,
        });
        let mut writer = Writer::new();
        encode(&mut writer, 2, 11, &reports);
        let bytes = writer.into_bytes().unwrap();

        assert_eq!(decode(&mut Reader::new(&bytes)), Ok(reports.to_vec()));
        assert_eq!(
            AssignReplicasToDirsRequest::decode(&mut Reader::new(&bytes), 0),
            Ok(AssignReplicasToDirsRequest { broker_id: 2, broker_epoch: 11, directories: Vec::new() })
        );
        assert!((0..bytes.len()).all(|len| decode(&mut Reader::new(&bytes[..len])).is_err()));
    }
}
