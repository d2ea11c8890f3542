//! Conditional appends, a Ringlog extension: a batch is appended only if the log ends where the writer expects.
//!
//! The topic must have `ringlog.schema.registry=true`, and the principal needs CLUSTER_ACTION.

use crate::{Client, Error, ProduceTo, Produced, Topics, produce_request};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;

/// The outcome of a conditional append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    /// The records are committed, and the first has the expected offset.
    Yes,
    /// The log ends elsewhere, and nothing was appended. Its end may not be committed yet, so back off before trying again.
    Conflict,
}

/// Appends keys and values to partition 0 of `topic` as one batch with `acks=all`, if the leader's log ends at `expected_end`.
///
/// # Errors
/// After an error the outcome is unknown. The request is never retried here, because a retry would conflict with its own records.
pub fn append_at(
    client: &mut Client,
    topic: &str,
    expected_end: i64,
    records: &[(Vec<u8>, Option<Vec<u8>>)],
) -> Result<Appended, Error> {
    assert!(expected_end >= 0 && !records.is_empty(), "a conditional append needs an offset and a record");
    let (mut builder, now_ms) = (BatchBuilder::new(), crate::time::now_ms());
    for (key, value) in records {
        builder.append(now_ms, Some(key.as_slice()), value.as_deref(), &[]);
    }
    let batch = builder.build();

    // The broker gives up first, so that its reason arrives.
    let timeout = client.settings().request_timeout / 2;
    let mut request = produce_request(-1, timeout, &[ProduceTo { topic, partition: 0, batch: &batch }]);
    let cluster = client.metadata(Topics::Named(&[topic]))?;
    let leader = cluster.leader(topic, 0)?;
    request.topic_data[0].partition_data[0].mirror_at = expected_end;
    let response = client.broker(leader, &request)?;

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
        Err(Error::Refused { code: ErrorCode::OffsetOutOfRange, .. }) => Ok(Appended::Conflict),
        Err(error) => Err(error),
    }
}
