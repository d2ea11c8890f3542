//! Message set validation errors, and the error code that Kafka 3.9 returns for each.

use super::message::Magic;
use crate::batch::error::{
    CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TIMESTAMP, MESSAGE_TOO_LARGE, UNSUPPORTED_COMPRESSION_TYPE,
};
use crate::compress::CompressError;

/// Why bytes are not an acceptable message set. `index` counts messages from 0, those inside a wrapper where there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageSetError {
    /// There is no message.
    #[error("the message set is empty")]
    Empty,
    /// The bytes end inside a message.
    #[error("message {index} needs {needed} bytes and {got} are there")]
    Truncated {
        /// Which message.
        index: i32,
        /// Bytes required.
        needed: usize,
        /// Bytes available.
        got: usize,
    },
    /// The size field is too small for a message.
    #[error("message {index} has size {got}, at least {least} expected")]
    Size {
        /// Which message.
        index: i32,
        /// The size field.
        got: i32,
        /// The smallest size of its magic.
        least: usize,
    },
    /// A magic that is neither 0 nor 1.
    #[error("message {index} has magic {got}, expected 0 or 1")]
    UnknownMagic {
        /// Which message.
        index: i32,
        /// The magic byte.
        got: i8,
    },
    /// The magic differs from that of the first message or of the wrapper.
    #[error("message {index} has magic {got} in a set of magic {expected}")]
    MixedMagic {
        /// Which message.
        index: i32,
        /// The magic byte.
        got: i8,
        /// The magic of the set.
        expected: Magic,
    },
    /// The checksum does not match the bytes.
    #[error("message {index}: CRC-32 {computed:#010x}, the message says {stored:#010x}")]
    Crc {
        /// Which message.
        index: i32,
        /// The checksum in the message.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The key and value lengths do not match the message size.
    #[error("message {index}: {reason}")]
    Fields {
        /// Which message.
        index: i32,
        /// What is wrong with them.
        reason: &'static str,
    },
    /// A codec that legacy messages do not support: zstd, or an unknown one.
    #[error("message {index} has compression type {got}; messages have gzip (1), snappy (2) or lz4 (3)")]
    Codec {
        /// Which message.
        index: i32,
        /// The codec's number.
        got: u8,
    },
    /// A wrapper that is not the only message of its set.
    #[error("message {index} is compressed; a produced set has one compressed message or none")]
    NotAlone {
        /// Which message.
        index: i32,
    },
    /// A wrapper inside a wrapper.
    #[error("message {index} inside a compressed message is compressed itself")]
    Nested {
        /// Which message.
        index: i32,
    },
    /// A wrapper without a value, or without a message in it.
    #[error("a compressed message has no messages in it")]
    EmptyWrapper,
    /// A client set the LogAppendTime flag, which only the broker may set.
    #[error("message {index}: clients may not write messages with LogAppendTime")]
    LogAppendTimeFromClient {
        /// Which message.
        index: i32,
    },
    /// A stored message whose offset is not greater than the previous one's.
    #[error("a message has offset {got}, at least {least} expected")]
    Offset {
        /// Its offset.
        got: i64,
        /// The lowest valid offset.
        least: i64,
    },
    /// The converted messages exceed a size limit.
    #[error("the messages come to more than {max_bytes} bytes")]
    TooLarge {
        /// The limit that was exceeded.
        max_bytes: usize,
    },
    /// The wrapper does not decompress.
    #[error(transparent)]
    Compression(#[from] CompressError),
}

impl MessageSetError {
    /// The error code for the partition response, as Kafka 3.9.1 chooses it in `UnifiedLog` and `LogValidator`. One
    /// deviation: a truncated last message, which Kafka silently drops, is CORRUPT_MESSAGE.
    #[must_use]
    pub fn kafka_error(&self) -> i16 {
        use MessageSetError as E;
        match self {
            E::Truncated { .. } | E::Size { .. } | E::UnknownMagic { .. } | E::Crc { .. } => CORRUPT_MESSAGE,
            E::TooLarge { .. } | E::Compression(CompressError::TooLarge { .. }) => MESSAGE_TOO_LARGE,
            E::Compression(_) => CORRUPT_MESSAGE,
            E::Codec { .. } => UNSUPPORTED_COMPRESSION_TYPE,
            E::LogAppendTimeFromClient { .. } => INVALID_TIMESTAMP,
            E::Empty
            | E::MixedMagic { .. }
            | E::Fields { .. }
            | E::NotAlone { .. }
            | E::Nested { .. }
            | E::Offset { .. }
            | E::EmptyWrapper => INVALID_RECORD,
        }
    }
}
