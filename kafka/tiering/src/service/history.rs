//! Renews a [history](crate::history), and gives a new one the tiered records that it shares with the old one.

use super::load::{ReadError, corrupt};
use super::{Inner, Service};
use crate::bucket::{BucketError, Condition, Version};
use crate::format::FormatError;
use crate::history::{Record, Renewal, Takeover, Verdict};
use crate::keys;
use crate::manifest::Manifest;
use crate::request::{Failure, RemotePartition};
use std::ops::Range;
use std::rc::Rc;

/// A watch lasts two of the other writer's intervals, and this long for its requests.
const WATCH_MARGIN_MS: u64 = 1_000;
const WATCH_MS_MAX: u64 = 30_000;

/// Follows the marker of a deleted topic. No replica has seen a higher sequence, and it can still rise.
const SEQUENCE_AFTER_DELETION: u64 = 1 << 62;

impl Service {
    /// Identifies the machine's boot and the log directory, which one process at a time can hold. If the last renewal came
    /// from the same place, its writer has ended, and a restarted node need not watch for it.
    pub fn set_place(&self, place: u64) {
        self.0.place.set(place);
    }

    /// Copies a partition's manifest into the directory of a new history, and returns the copy's offsets. `uploaded` runs
    /// from that history's local log start offset to its tiered end, below which both have the same records.
    ///
    /// Like an [heir](Service::inherit_manifest), the new one reads those
    /// extents and never deletes them.
    pub async fn fork_manifest(
        &self,
        partition: &RemotePartition,
        directory: &str,
        uploaded: Range<i64>,
    ) -> Result<Range<i64>, Failure> {
        let mut manifest = self.0.fetch_manifest(partition).await?.manifest.clone();
        if manifest.sequence == 0 {
            return Ok(0..0);
        }
        if manifest.is_deleted {
            manifest = Manifest { sequence: SEQUENCE_AFTER_DELETION, ..Manifest::absent(partition) };
        } else if manifest.offsets.start > uploaded.start {
            // Replicas would take over that log start offset, and delete records that only the other history has given up.
            manifest.set_all_aside();
        } else if uploaded.end < manifest.offsets.end {
            self.0.set_aside(partition, &mut manifest, uploaded.end).await?;
        }

        // Even an empty copy is written, because replicas reject a manifest that is older than one they have seen.
        let offsets = manifest.offsets.clone();
        self.0.put_inherited(partition, directory, manifest).await?;
        Ok(offsets)
    }
}

impl Inner {
    pub(super) async fn renew_history(self: &Rc<Self>, renewal: &Renewal) -> Result<Verdict, Failure> {
        let key = keys::history(&renewal.directory);
        let (found, version) = self.fetch_history(&key).await?;
        // A broker with outdated metadata that restored a lost object would look like another history to its own cluster.
        if found.is_none() && !renewal.has_controller {
            return Err(Failure::Conflict);
        }
        // It notices only after a while that it has lost the controller, and an unreadable object may have a later token.
        let is_unreadable = found.is_none() && version.is_some();
        let takeover =
            if is_unreadable { Takeover::AfterWatch } else { renewal.takeover(found.as_ref(), self.place.get()) };
        match takeover {
            Takeover::Now => {}
            Takeover::Never => return Ok(Verdict::Foreign),
            Takeover::AfterWatch => {
                let interval_ms = found.map_or(renewal.interval_ms, |found| found.interval_ms);
                self.calls.sleep(interval_ms.saturating_mul(2).saturating_add(WATCH_MARGIN_MS).min(WATCH_MS_MAX)).await;
                match self.fetch_history(&key).await?.0 {
                    later if later == found => {}
                    Some(later) if !is_unreadable && !renewal.knows(later.token) => return Ok(Verdict::Foreign),
                    _ => return Err(Failure::Conflict),
                }
            }
        }

        self.require_probe(&renewal.directory).await?;
        let (place, write_id) = (self.place.get(), self.calls.random());
        let record = Record { token: renewal.next, place, interval_ms: renewal.interval_ms, write_id };
        let condition = version.map_or(Condition::Absent, Condition::Unchanged);
        match self.calls.put_once(&key, record.encode().into(), condition).await {
            Ok(_) => Ok(Verdict::Renewed),
            Err(BucketError::ConditionFailed) => Err(Failure::Conflict),
            Err(BucketError::Refused(cause)) => Err(Failure::Refused(cause)),
            // One failed attempt is no outage. The next renewal finds out what became of it.
            Err(_) if !self.has_renewal_failed.replace(true) => Err(Failure::Conflict),
            Err(error) => Err(error.into()),
        }
        .inspect(|_| self.has_renewal_failed.set(false))
    }

    /// A damaged object has no record, but a version to replace.
    async fn fetch_history(&self, key: &str) -> Result<(Option<Record>, Option<Version>), Failure> {
        match self.get_checked(key, None, |bytes| Record::decode(&bytes)).await {
            Ok((record, version)) => Ok((Some(record), Some(version))),
            Err(ReadError::Missing(_)) => Ok((None, None)),
            Err(ReadError::Failed(Failure::Corrupt(_))) => {
                let object = self.calls.get(key, None).await?;
                match Record::decode(&object.bytes) {
                    Err(error @ FormatError::Version(_)) => Err(corrupt(key, error)),
                    decoded => Ok((decoded.ok(), Some(object.version))),
                }
            }
            Err(ReadError::Failed(failure)) => Err(failure),
        }
    }
}
