//! Where partitions begin, end and pass a moment: ListOffsets, sent to each partition's leader.

use super::{Client, Cluster, Error, PartitionResult, grouped};
use protocol::VersionRange;
use protocol::btree::CollectBTree;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use std::collections::BTreeMap;

/// Who asks with this id is told what a replica is.
const DEBUGGING_REPLICA: i32 = -2;

/// A point of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// Behind the last record that consumers may see.
    Latest,
    /// The first record there is.
    Earliest,
    /// The record with the highest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record on the broker's own disk (KIP-405).
    EarliestLocal,
    /// Behind the last record in tiered storage (KIP-1005).
    LatestTiered,
    /// The first record not yet in tiered storage (KIP-1023).
    EarliestPendingUpload,
    /// The first record at or after a time, in milliseconds since the epoch.
    Time(i64),
}

impl At {
    /// The number on the wire.
    pub fn code(self) -> i64 {
        match self {
            At::Latest => -1,
            At::Earliest => -2,
            At::MaxTimestamp => -3,
            At::EarliestLocal => -4,
            At::LatestTiered => -5,
            At::EarliestPendingUpload => -6,
            At::Time(ms) => ms,
        }
    }

    /// The first version of ListOffsets that knows the point.
    fn version_min(self) -> i16 {
        match self {
            At::Latest | At::Earliest | At::Time(_) => 1,
            At::MaxTimestamp => 7,
            At::EarliestLocal => 8,
            At::LatestTiered => 9,
            At::EarliestPendingUpload => 11,
        }
    }

    /// The point that a number on the wire stands for.
    pub fn from_code(code: i64) -> Option<At> {
        Some(match code {
            -1 => At::Latest,
            -2 => At::Earliest,
            -3 => At::MaxTimestamp,
            -4 => At::EarliestLocal,
            -5 => At::LatestTiered,
            -6 => At::EarliestPendingUpload,
            ms if ms >= 0 => At::Time(ms),
            _ => return None,
        })
    }
}

/// What counts as the end of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// The high watermark.
    #[default]
    ReadUncommitted = 0,
    /// The last stable offset: open transactions lie behind it.
    ReadCommitted = 1,
    /// The leader's own end, with what is not committed yet.
    Appended,
}

/// A partition's offset and timestamp; offset −1 when no record matches.
pub type FoundOffset = PartitionResult<(i64, i64)>;

impl Client {
    /// Asks the leaders of `cluster` for a point of each partition. A partition that fails fails alone.
    pub fn list_offsets(
        &mut self,
        cluster: &Cluster,
        wanted: &[(&str, i32, At)],
        isolation: Isolation,
    ) -> Result<Vec<FoundOffset>, Error> {
        self.check_points(wanted)?;
        let mut found =
            self.ask_leaders(cluster, wanted, |client, leader, wanted| ask(client, leader, wanted, isolation))?;
        crate::sort::by(&mut found, |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(found)
    }

    /// The offset of one point in each partition. Omits partitions that fail.
    pub fn offsets(
        &mut self,
        cluster: &Cluster,
        partitions: &[(&str, i32)],
        at: At,
        isolation: Isolation,
    ) -> Result<BTreeMap<(String, i32), i64>, Error> {
        let wanted = Vec::from_iter(partitions.iter().map(|&(topic, partition)| (topic, partition, at)));
        let found = self.list_offsets(cluster, &wanted, isolation)?;
        Ok(found.into_iter().filter_map(|row| Some(((row.topic, row.partition), row.result.ok()?.0))).collect_map())
    }

    /// An older broker would take the number of a point it does not know for a time.
    fn check_points(&mut self, wanted: &[(&str, i32, At)]) -> Result<(), Error> {
        let needed = wanted.iter().map(|(_, _, at)| at.version_min()).max().unwrap_or(1);
        let home = self.home()?;
        if home.version_for::<ListOffsetsRequest<'_>>()? >= needed {
            return Ok(());
        }
        let ours = VersionRange::new(needed, ListOffsetsRequest::VERSIONS.max);
        let theirs = home.served().range(ListOffsetsRequest::KEY);
        Err(Error::NotServed { address: home.address().clone(), api: ListOffsetsRequest::KEY, ours, theirs })
    }
}

fn ask(
    client: &mut Client,
    leader: i32,
    wanted: &[(&str, i32, At)],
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
    let answer = client.broker(leader, &request)?;
    let mut found = Vec::new();
    for topic in answer.read().topics {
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
    fn points_and_their_numbers() {
        for code in -6..3 {
            assert_eq!(At::from_code(code).unwrap().code(), code);
        }
        assert_eq!(At::from_code(-7), None);
    }
}
