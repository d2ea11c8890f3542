//! Looks up offsets with ListOffsets, which is sent to each partition's leader.

use super::{Client, Cluster, Error, PartitionResult, grouped};
use protocol::VersionRange;
use protocol::btree::CollectBTree;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use std::collections::BTreeMap;

/// With this replica id, ListOffsets can return the log end offset instead of the high watermark.
const DEBUGGING_REPLICA: i32 = -2;

/// The offset to look up, like Kafka's `OffsetSpec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The offset after the last record that is visible to consumers.
    Latest,
    /// The log start offset.
    Earliest,
    /// The record with the highest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record on the broker's own disk (KIP-405).
    EarliestLocal,
    /// The latest offset in tiered storage (KIP-1005).
    LatestTiered,
    /// The first record not yet in tiered storage (KIP-1023).
    EarliestPendingUpload,
    /// The first record at or after a time, in milliseconds since the epoch.
    Time(i64),
}

impl OffsetSpec {
    /// The value of the timestamp field in ListOffsets.
    pub fn code(self) -> i64 {
        match self {
            OffsetSpec::Latest => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::EarliestPendingUpload => -6,
            OffsetSpec::Time(ms) => ms,
        }
    }

    /// The first version of ListOffsets that supports this lookup.
    fn version_min(self) -> i16 {
        match self {
            OffsetSpec::Latest | OffsetSpec::Earliest | OffsetSpec::Time(_) => 1,
            OffsetSpec::MaxTimestamp => 7,
            OffsetSpec::EarliestLocal => 8,
            OffsetSpec::LatestTiered => 9,
            OffsetSpec::EarliestPendingUpload => 11,
        }
    }

    /// The inverse of [`code`](Self::code).
    pub fn from_code(code: i64) -> Option<OffsetSpec> {
        Some(match code {
            -1 => OffsetSpec::Latest,
            -2 => OffsetSpec::Earliest,
            -3 => OffsetSpec::MaxTimestamp,
            -4 => OffsetSpec::EarliestLocal,
            -5 => OffsetSpec::LatestTiered,
            -6 => OffsetSpec::EarliestPendingUpload,
            ms if ms >= 0 => OffsetSpec::Time(ms),
            _ => return None,
        })
    }
}

/// The isolation level, which determines the latest offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// The high watermark.
    #[default]
    ReadUncommitted = 0,
    /// The last stable offset. Open transactions begin at or after it.
    ReadCommitted = 1,
    /// The leader's log end offset, which includes records that are not replicated yet.
    Appended,
}

/// A partition's offset and timestamp. The offset is −1 if no record matches.
pub type FoundOffset = PartitionResult<(i64, i64)>;

impl Client {
    /// Requests one offset for each partition from its leader in `cluster`. An error in one partition does not fail the
    /// others.
    pub fn list_offsets(
        &mut self,
        cluster: &Cluster,
        wanted: &[(&str, i32, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<Vec<FoundOffset>, Error> {
        self.check_version_supports(wanted)?;
        let mut found = self.request_leaders(cluster, wanted, |client, leader, wanted| {
            request_offsets(client, leader, wanted, isolation)
        })?;
        crate::sort::by(&mut found, |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(found)
    }

    /// Looks up the same kind of offset in each partition. Omits partitions that fail.
    pub fn offsets(
        &mut self,
        cluster: &Cluster,
        partitions: &[(&str, i32)],
        at: OffsetSpec,
        isolation: Isolation,
    ) -> Result<BTreeMap<(String, i32), i64>, Error> {
        let wanted = Vec::from_iter(partitions.iter().map(|&(topic, partition)| (topic, partition, at)));
        let found = self.list_offsets(cluster, &wanted, isolation)?;
        Ok(found.into_iter().filter_map(|row| Some(((row.topic, row.partition), row.result.ok()?.0))).collect_map())
    }

    /// Fails if the broker is too old for one of the lookups, because it would treat the special code as a timestamp.
    fn check_version_supports(&mut self, wanted: &[(&str, i32, OffsetSpec)]) -> Result<(), Error> {
        let needed = wanted.iter().map(|(_, _, at)| at.version_min()).max().unwrap_or(1);
        let home = self.bootstrap_connection()?;
        if home.version_for::<ListOffsetsRequest<'_>>()? >= needed {
            return Ok(());
        }
        let ours = VersionRange::new(needed, ListOffsetsRequest::VERSIONS.max);
        let theirs = home.supported_versions().range(ListOffsetsRequest::KEY);
        Err(Error::NotServed { address: home.address().clone(), api: ListOffsetsRequest::KEY, ours, theirs })
    }
}

fn request_offsets(
    client: &mut Client,
    leader: i32,
    wanted: &[(&str, i32, OffsetSpec)],
    isolation: Isolation,
) -> Result<Vec<FoundOffset>, Error> {
    let rows = wanted.iter().map(|&(topic, partition_index, at)| {
        (topic, ListOffsetsPartition { partition_index, timestamp: at.code(), ..Default::default() })
    });
    let topics = grouped(rows).into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions });
    let request = ListOffsetsRequest {
        replica_id: if isolation == Isolation::Appended { DEBUGGING_REPLICA } else { -1 },
        isolation_level: (isolation == Isolation::ReadCommitted).into(),
        topics: topics.collect(),
        timeout_ms: client.settings().request_timeout_ms(),
    };
    let reply = client.broker(leader, &request)?;
    let mut found = Vec::new();
    for topic in reply.read().topics {
        for it in &topic.partitions {
            found.push(FoundOffset::new(
                &topic.name,
                it.partition_index,
                it.error_code,
                None,
                (it.offset, it.timestamp),
            ));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_codes_round_trip() {
        for code in -6..3 {
            assert_eq!(OffsetSpec::from_code(code).unwrap().code(), code);
        }
        assert_eq!(OffsetSpec::from_code(-7), None);
    }
}
