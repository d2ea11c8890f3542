//! Conditional appends, a Ringlog extension: a batch is appended only if the log ends where the writer expects, in the
//! leader epoch in which the writer read it. The offset alone would not do: a log can lose its tail and then have the
//! same length.
//!
//! The topic must have `ringlog.schema.registry=true`, and the principal needs CLUSTER_ACTION.

use crate::{Client, Error, ProduceTo, Produced, produce_request};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;

/// The topic setting that marks the schema registry's topic.
pub const MARKER_SETTING: &str = "ringlog.schema.registry";

/// The leader that a writer has read from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leader {
    /// The broker's id.
    pub id: i32,
    /// The partition's leader epoch.
    pub epoch: i32,
}

/// The outcome of a conditional append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    /// The records are committed, and the first has the expected offset.
    Yes,
    /// The log ends elsewhere or has another leader epoch, and nothing was appended. Its end may not be committed yet,
    /// so back off before trying again.
    Conflict,
}

/// Appends keys and values to partition 0 of `topic` as one batch with `acks=all`, if `leader` still leads in its
/// epoch, and its log ends at `expected_end`.
///
/// # Errors
/// After an error the outcome is unknown. The request is never retried here, because a retry would conflict with its
/// own records.
pub fn append_at(
    client: &mut Client,
    topic: &str,
    leader: Leader,
    expected_end: i64,
    records: &[(Vec<u8>, Option<Vec<u8>>)],
) -> Result<Appended, Error> {
    assert!(expected_end >= 0 && !records.is_empty(), "a conditional append needs an offset and a record");
    let (mut builder, now_ms) = (BatchBuilder::new().position(0, leader.epoch), crate::time::now_ms());
    for (key, value) in records {
        builder.append(now_ms, Some(key.as_slice()), value.as_deref(), &[]);
    }
    let batch = builder.build();

    // The broker must time out before the client does, so that its error arrives.
    let timeout = client.settings().request_timeout / 2;
    let mut request = produce_request(-1, timeout, &[ProduceTo { topic, partition: 0, batch: &batch }]);
    request.topic_data[0].partition_data[0].mirror_at = expected_end;
    let response = client.broker(leader.id, &request)?;

    let row = Produced::all(&response.read()).pop().ok_or_else(|| Error::omitted(format!("{topic}-0")))?;
    match row.result {
        Ok(base_offset) if base_offset == expected_end => Ok(Appended::Yes),
        Ok(base_offset) => Err(Error::Refused {
            what: format!("{topic}-0"),
            code: ErrorCode::UnsupportedVersion,
            message: Some(format!(
                "the broker ignored the expected offset {expected_end} and appended at {base_offset}"
            )),
        }),
        Err(Error::Refused {
            code: ErrorCode::OffsetOutOfRange | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch,
            ..
        }) => Ok(Appended::Conflict),
        Err(error) => Err(error),
    }
}
