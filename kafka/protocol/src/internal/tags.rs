//! The table of Ringlog's tagged fields, and the functions that add one to a Kafka message whose schema lacks it.
//!
//! Kafka and earlier releases skip them. The format of each field is stated beside its type.

use crate::{DecodeError, Reader};

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The name of its constant.
    pub name: &'static str,
    /// Its number on the wire.
    pub tag: u32,
    /// The structs that may end with it.
    pub structs: &'static [&'static str],
}

macro_rules! tags {
    ($($(#[$doc:meta])+ $name:ident = $tag:literal in $($parent:ident),+;)+) => {
        $($(#[$doc])+ pub const $name: u32 = $tag;)+

        /// All of Ringlog's tagged fields.
        pub const ALL: &[Row] = &[$(Row { name: stringify!($name), tag: $name, structs: &[$(stringify!($parent)),+] }),+];
    };
}

tags! {
    // Declared in `schema/`, so the generated messages encode them.

    /// The log end offset that a mirror's batches expect.
    MIRROR_AT = 7000 in PartitionProduceData;
    /// The fetch is pipelined.
    CONTINUES = 7000 in FetchRequest;
    /// The follower's durable offset.
    FLUSHED_OFFSET = 7000 in FetchPartition;
    /// The partition epoch that the follower knows.
    PARTITION_EPOCH = 7001 in FetchPartition;
    /// The node's state, for Ringlog's tools.
    API_VERSIONS_RINGLOG = 7000 in ApiVersionsResponse;
    /// The log end offset of a leader in a follower region.
    OBSERVED_END = 7000 in DescribeLogDirsPartition;
    /// The high watermark in the other region.
    PEER_END = 7001 in DescribeLogDirsPartition;
    /// The first offset that the other region lacks.
    TAIL_START = 7002 in DescribeLogDirsPartition;
    /// The time since the other region last responded.
    PEER_SILENT_MS = 7003 in DescribeLogDirsPartition;

    // Added to the encoded message.

    /// The time of each marker's PrepareCommit or PrepareAbort record.
    PREPARE_TIMES = 7000 in WriteTxnMarkersRequest;
    /// The state of a broker's disks and links.
    DISK_REPORT = 7000 in BrokerHeartbeatRequest;
    /// A broker's clocks.
    CLOCK_READING = 7100 in BrokerHeartbeatRequest;
    /// The controller's verdict on those clocks.
    CLOCK_VERDICT = 7100 in BrokerHeartbeatResponse;
    /// The processes that have used a broker's log directories.
    DIRECTORY_HISTORY = 7000 in BrokerRegistrationRequest;
    /// The generations of a broker's log directories.
    DIRECTORY_GENERATIONS = 7200 in BrokerHeartbeatRequest, BrokerRegistrationRequest;
    /// A broker's reports on its replicas.
    REPLICA_REPORTS = 7000 in AssignReplicasToDirsRequest;
    /// The identity of a quorum request's sender, and of its metadata log.
    PROVENANCE = 7100 in FetchRequest, VoteRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, AddRaftVoterRequest,
        RemoveRaftVoterRequest, UpdateRaftVoterRequest;
    /// Part of the newest metadata, during a recovery of the quorum.
    METADATA_CHUNK = 7100 in FetchSnapshotRequest;

    // Stored in the metadata log.

    /// The cluster id and the deleted topics.
    NOTE = 7000 in NoOpRecord;
    /// The origin of the metadata log.
    SNAPSHOT_ORIGIN = 7100 in SnapshotHeaderRecord;
}

/// Adds a field to an encoded body that has its count of tagged fields at byte `count_at`. Tags must ascend, so `tag`
/// must be higher than all in the body.
pub fn append(tag: u32, body: &mut Vec<u8>, count_at: usize, field: &[u8]) {
    assert!(body[count_at] < 0x7f, "the count has one byte");
    body[count_at] += 1;
    for mut number in [tag as usize, field.len()] {
        while number >= 0x80 {
            body.push(number as u8 | 0x80);
            number >>= 7;
        }
        body.push(number as u8);
    }
    body.extend(field);
}

/// The field with this tag in such a body, if it has one.
pub fn find<'a>(wanted: u32, body: &mut Reader<'a>, count_at: usize) -> Result<Option<Reader<'a>>, DecodeError> {
    body.take(count_at)?;
    for _ in 0..body.varint()? {
        let (tag, size) = (body.varint()?, body.varint()?);
        let field = body.take(size as usize)?;
        if tag == wanted {
            return Ok(Some(Reader::new(field)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Far above any tag that Kafka will use.
    const FIRST: u32 = 7000;

    #[test]
    fn no_struct_has_a_tag_twice() {
        let mut taken = BTreeSet::new();
        for row in ALL {
            assert!(row.tag >= FIRST, "{} may collide with a tag of Kafka", row.name);
            for parent in row.structs {
                assert!(taken.insert((*parent, row.tag)), "{}: {parent} already has tag {}", row.name, row.tag);
            }
        }
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the test reads the schemas")]
    fn the_table_has_every_private_tag_of_the_schemas() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/schema")).unwrap() {
            let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
            for line in text.lines() {
                let words: Vec<&str> = line.split_whitespace().take_while(|word| !word.starts_with('#')).collect();
                let tag = words.windows(2).find(|pair| pair[0] == "tag").and_then(|pair| pair[1].parse::<u32>().ok());
                let Some(tag) = tag.filter(|tag| *tag >= FIRST) else { continue };

                let field = words[0].to_uppercase();
                let has_row = ALL.iter().any(|row| row.tag == tag && row.name.replace('_', "").ends_with(&field));
                assert!(has_row, "add a row for {}, tag {tag}", words[0]);
            }
        }
    }

    #[test]
    fn fields_are_appended_as_released() {
        let mut body = vec![9, 0];
        append(DISK_REPORT, &mut body, 1, &[1]);
        append(CLOCK_READING, &mut body, 1, &[2, 3]);
        append(DIRECTORY_GENERATIONS, &mut body, 1, &[]);
        assert_eq!(body, [9, 3, 0xd8, 0x36, 1, 1, 0xbc, 0x37, 2, 2, 3, 0xa0, 0x38, 0]);

        let size_of_field = |tag| find(tag, &mut Reader::new(&body), 1).unwrap().map(|field| field.remaining());
        assert_eq!([CLOCK_READING, DIRECTORY_GENERATIONS, 7300].map(size_of_field), [Some(2), Some(0), None]);
    }
}
