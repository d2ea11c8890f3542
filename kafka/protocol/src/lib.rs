//! Kafka's wire format: messages, headers, error codes. Record batches and compression are re-exported from `records`.
//!
//! Pure: no clock, no I/O, no unsafe. The broker handles requests, and chooses which of the versions in [`VERSIONS`] to
//! advertise.
//!
//! ```text
//! frame ─► Reader ─► RequestHeader ─► messages::ProduceRequest ─► Records::Bytes ─► batch
//!                    ResponseHeader ◄ messages::FetchResponse ◄── Records::External
//! frame ◄─ Writer ◄───────┘
//! ```
//!
//! Messages are generated from readable tables in `kafka/protocol/schema` by `cargo xtask codegen`; `kafka/protocol/README.md`
//! describes their language.

pub mod build;
pub mod client;
pub mod cluster_probe;
pub mod damage;
pub mod duplicate;
pub mod election;
pub mod error;
pub mod error_code;
mod field_reader;
pub mod flat_produce;
pub mod header;
#[doc(hidden)]
pub mod internal;
pub mod large_produce;
pub mod limits;
pub mod messages;
pub mod metadata_record;
pub mod prepare_times;
pub mod re2;
pub mod reader;
pub mod region;
mod replica_fetch;
pub mod shape;
pub mod sickness;
pub mod strays;
pub mod tiers;
pub mod traffic;
pub mod types;
pub mod uuid;
pub mod version;
pub mod writer;

pub use error::{DecodeError, EncodeError};
pub use error_code::ErrorCode;
pub use header::{RequestHeader, ResponseHeader};
pub use messages::keys::{ApiKey, VERSIONS, legacy, supported};
#[doc(hidden)]
pub use prepare_times as decision_times;
pub use reader::Reader;
pub use records::{batch, btree, compress, crc};
pub use types::{Bytes, Records, Str};
pub use uuid::Uuid;
pub use version::{ApiVersionRow, VersionRange};
pub use writer::{Piece, Writer};
