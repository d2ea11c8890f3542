//! The markers of `replication.path=bucket`. `kafka/broker/design/zones.md` describes the exchange.
//!
//! | Message | Marker | Meaning |
//! |---|---|---|
//! | A follower's Fetch | `RackId` is [`FOLLOWER_RACK`] | The follower accepts references |
//! | Its response | A batch with [`REFERENCE_MAGIC`] | The batch's header, and in place of its records their location in the bucket |
//! | Envelope, at a broker | `RequestData` begins with [`ENVELOPE_PREFIX`] | A message of the broker's `relay::wire` |

/// Kafka and release 0.4 ignore a follower's rack.
pub const FOLLOWER_RACK: &str = "ringlog.references";

/// No log has a batch with this magic, so a producer cannot forge a reference.
pub const REFERENCE_MAGIC: u8 = b'R';

/// No request header begins like this, because API keys are not negative. The last byte is the version of what follows.
pub const ENVELOPE_PREFIX: [u8; 3] = [0xff, 0xfe, 1];
