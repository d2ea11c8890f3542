//! The topics of a trial, and their partitions as one numbered list.

use std::fmt;

/// One partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its topic.
    pub topic: &'static str,
    /// Its index.
    pub index: i32,
    /// The minimum bytes that retention keeps, or `None` if nothing is deleted.
    pub retained_bytes: Option<u64>,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A topic and its configuration.
#[derive(Clone, Copy, Debug)]
pub struct Topic {
    /// Its name.
    pub name: &'static str,
    /// How many partitions.
    pub partitions: i32,
    /// Configuration keys and values, besides durability.
    pub configs: &'static [(&'static str, &'static str)],
    /// The minimum bytes that retention keeps.
    pub retained_bytes: Option<u64>,
}

/// Kafka's smallest segment.
const SEGMENT_BYTES: &str = "1048576";
/// Disables time-based retention, because the records' timestamps are arbitrary.
const NO_TIME_LIMIT: (&str, &str) = ("retention.ms", "-1");

/// Logs with one growing segment, logs that roll constantly, and logs whose segments are deleted and recycled.
pub const TOPICS: &[Topic] = &[
    Topic { name: "growing", partitions: 4, configs: &[NO_TIME_LIMIT], retained_bytes: None },
    Topic {
        name: "rolling",
        partitions: 3,
        configs: &[NO_TIME_LIMIT, ("segment.bytes", SEGMENT_BYTES)],
        retained_bytes: None,
    },
    Topic {
        name: "retained",
        partitions: 2,
        configs: &[
            NO_TIME_LIMIT,
            ("segment.bytes", SEGMENT_BYTES),
            ("retention.bytes", "1500000"),
            ("file.delete.delay.ms", "0"),
        ],
        retained_bytes: Some(1_500_000),
    },
];

/// Every partition of every topic.
pub fn partitions() -> Vec<Partition> {
    let of = |topic: &'static Topic| {
        let Topic { name, partitions, retained_bytes, .. } = *topic;
        (0..partitions).map(move |index| Partition { topic: name, index, retained_bytes })
    };
    TOPICS.iter().flat_map(of).collect()
}
