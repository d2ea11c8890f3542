//! Ringlog's extension for stray directories, in which brokers keep the records that they have set aside.
//!
//! A directory is named `TOPIC-PARTITION.ID-stray`. The first ten of the id's sixteen bytes are its *label*, an encoded [`StrayReason`].
//!
//! Brokers list and delete them through a DescribeConfigs resource of the private type [`RESOURCE_TYPE`](crate::region::RESOURCE_TYPE).
//! A request without keys lists them, and each entry name of the response is a [`Stray`]. A request with a key deletes that path.

use crate::internal::calls::PrivateCall;
use std::fmt;

/// The name of the resource.
pub const RESOURCE_NAME: &str = PrivateCall::Strays.name();

/// Tells a label from the random ids of Kafka and older releases.
const MAGIC: [u8; 3] = *b"rlg";
const OFFSET_MAX: i64 = (1 << 48) - 1;

/// Why records were set aside. The values are stored in directory names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The directory has no label, or its broker could not rule out an unclean election.
    #[default]
    Unknown = 0,
    /// The replica was moved to other brokers.
    Reassigned = 1,
    /// The replica was damaged or outdated, and was copied from its leader again.
    Replaced = 2,
    /// The records were not committed when their leader failed.
    Uncommitted = 3,
    /// An operator skipped corrupt batches of the segment.
    Skipped = 4,
    /// The leader lacks the records, as after an unclean election.
    Lost = 5,
    /// The metadata knows nothing of the topic id, not even its deletion.
    UnknownTopic = 6,
    /// An unclean election gave up corrupt batches of the log.
    Salvaged = 7,
}

impl Cause {
    const ALL: [(Cause, &str); 8] = [
        (Cause::Unknown, "unknown"),
        (Cause::Reassigned, "reassigned"),
        (Cause::Replaced, "replaced"),
        (Cause::Uncommitted, "uncommitted"),
        (Cause::Skipped, "skipped"),
        (Cause::Lost, "lost"),
        (Cause::UnknownTopic, "unknown-topic"),
        (Cause::Salvaged, "salvaged"),
    ];

    /// Whether the directory may have committed records that no replica has, and that no operator has given up.
    pub fn hides_records(self) -> bool {
        matches!(self, Cause::Lost | Cause::UnknownTopic | Cause::Salvaged)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Cause::ALL[*self as usize].1)
    }
}

/// Why a stray directory was created, and from which offset on. Its name records this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StrayReason {
    /// Why they were set aside.
    pub cause: Cause,
    /// The first offset that this applies to. The directory may also have earlier records.
    pub offset: i64,
}

impl StrayReason {
    /// The label: the first bytes of the id. An offset that does not fit is stored as 0.
    pub fn to_bytes(self) -> [u8; 10] {
        let offset = if (0..=OFFSET_MAX).contains(&self.offset) { self.offset } else { 0 };
        let mut bytes = [0; 10];
        bytes[2..].copy_from_slice(&offset.to_be_bytes());
        bytes[..3].copy_from_slice(&MAGIC);
        bytes[3] = self.cause as u8;
        bytes
    }

    fn of_id(id: u128) -> StrayReason {
        let bytes = id.to_be_bytes();
        match Cause::ALL.get(usize::from(bytes[3])).filter(|_| bytes.starts_with(&MAGIC)) {
            Some(&(cause, _)) => StrayReason { cause, offset: (id >> 48) as i64 & OFFSET_MAX },
            None => StrayReason::default(),
        }
    }
}

/// One stray directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stray {
    /// Its path on its broker.
    pub path: String,
    /// The size of its segments.
    pub bytes: u64,
    /// Its topic, whose name is cut short if it is longer than about 200 characters.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Why it exists.
    pub label: StrayReason,
}

impl Stray {
    /// `None` unless `path` names a stray directory.
    pub fn new(path: &str, bytes: u64) -> Option<Stray> {
        let (log, id) = path.rsplit('/').next()?.strip_suffix("-stray")?.rsplit_once('.')?;
        let (topic, partition) = log.rsplit_once('-')?;
        let label = u128::from_str_radix(id, 16).map(StrayReason::of_id).unwrap_or_default();
        Some(Stray { path: path.to_owned(), bytes, topic: topic.to_owned(), partition: partition.parse().ok()?, label })
    }

    /// The last component of its path.
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Whether an operator has to look at it. See [`Cause::hides_records`].
    pub fn hides_records(&self) -> bool {
        self.bytes > 0 && self.label.cause.hides_records()
    }

    /// Its entry name in a response.
    pub fn encode(&self) -> String {
        format!("stray {} {}", self.bytes, self.path)
    }

    /// The inverse of [`Stray::encode`]; `None` for any other line.
    pub fn decode(line: &str) -> Option<Stray> {
        let (bytes, path) = line.strip_prefix("stray ")?.split_once(' ')?;
        Stray::new(path, bytes.parse().ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_survives_in_a_directory_name() {
        for (cause, _) in Cause::ALL {
            let label = StrayReason { cause, offset: OFFSET_MAX - 5 };
            let digits = label.to_bytes().map(|byte| format!("{byte:02x}")).concat();
            let stray = Stray::new(&format!("/var/my logs/a.b-c-12.{digits}ffffffffffff-stray"), 7).unwrap();
            assert_eq!((stray.topic.as_str(), stray.partition, stray.label), ("a.b-c", 12, label));
            assert_eq!(Stray::decode(&stray.encode()), Some(stray));
        }
    }

    #[test]
    fn other_names_have_no_label() {
        let stray = Stray::new("t-0.0123450500000000000089abcdef0123-stray", 7).unwrap();
        assert_eq!((stray.label, stray.hides_records()), (StrayReason::default(), false));
        for path in ["/data/t-0", "/data/t-0.01-delete", "/data/t-0.01-stray/..", "/data/t.01-stray"] {
            assert_eq!(Stray::new(path, 0), None, "{path}");
        }
    }
}
