//! Serves the fetches with which another replica repairs its damaged log. Kafka has no counterpart.

use super::read::{LogRead, check_can_serve, read_range};
use crate::io::Offset;
use crate::partition::replica::Partition;
use crate::partition::replica::locate::Location;
use crate::partition::replica::status::Health;
use crate::partition::request::{FetchHint, FetchParams, FetchResult};
use crate::store::{ReadRange, Storage};
use protocol::ErrorCode;
use protocol::internal::fetch::{CompactionLimits, FetchOffsets};

/// Serves another replica's [repair](crate::partition::repair) with any durable records, whatever this replica's role.
///
/// The repairing replica decides whether the records fit its log. So in place of a diverging epoch, the result has
/// the highest epoch up to the requested one, with its end offset.
pub(super) fn read_for_repair<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    params: &FetchParams,
) -> Result<LogRead<S::Chunk>, ErrorCode> {
    check_can_serve(partition, params)?;
    let (offsets, offset) = (&partition.offsets, Offset(params.offset));

    // The error is retriable if this replica may be able to serve the offset later: once the offset is durable, or
    // after this replica's own repair.
    let may_extend_log = partition.status.health() == Health::Unwritable && partition.repair.may_succeed();
    let is_pending = offset >= offsets.durable() && (offset < offsets.log_end() || may_extend_log);
    // Only a replica that verifies this log before copying it (`repair/source_check.rs`) sends a leader epoch.
    // It must not mistake missing segments for deleted records.
    let is_missing =
        params.current_leader_epoch >= 0 && offset < offsets.local_start() && partition.may_restore_start();
    if is_pending || is_missing {
        return Err(ErrorCode::KafkaStorageError);
    }

    let Offset(log_start) = offsets.local_start();
    if !matches!(partition.locate(offset), Location::Local(_)) || offset >= offsets.durable() {
        let first_dirty = store.first_dirty_offset(partition.log).max(offsets.log_start_before_loss().0);
        let first_dirty = first_dirty.min(partition.backup_tombstone_limit().0);
        let limits = CompactionLimits { first_dirty, backup_limit: partition.backup_compaction_limit().0 };
        return Ok(LogRead::Done(FetchResult {
            log_start,
            offsets: FetchOffsets::RepairOutOfRange(limits),
            ..FetchResult::failed(ErrorCode::OffsetOutOfRange)
        }));
    }

    // Without an error code, `failed` is an empty result.
    let result = FetchResult {
        offsets: FetchOffsets::Repair { log_end: offsets.log_end().0 },
        log_start,
        diverging_epoch: store.end_offset_for_epoch(partition.log, params.last_fetched_epoch),
        hint: partition.repair.data_loss_epoch().map_or(FetchHint::None, FetchHint::DataLossEpoch),
        ..FetchResult::failed(ErrorCode::None)
    };
    let range = ReadRange {
        from: params.offset,
        upto: offsets.durable().0,
        max_bytes: params.bytes_max.min(params.shard_bytes_max),
        at_least_one: true,
    };
    read_range(store, partition, params, range, result)
}
