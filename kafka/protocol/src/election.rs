//! Ringlog's extension of ElectLeaders.

/// The election type that only asks what an unclean election would do. A partition that would get a leader has no error, and a
/// description as its error message. Kafka and releases up to 0.3 reject the type.
pub const UNCLEAN_DRY_RUN: i8 = 71;
