//! Why a batch failed, and how the producer recovers.

use crate::Error;
use crate::failure::Failure;
use protocol::ErrorCode;

/// How to recover from a failed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    /// A retry may succeed. The batch may or may not have been written.
    Retry,
    /// The broker rejected the sequence number or the producer id, and did not write the batch.
    Resequence,
    /// The batch is too large, but its halves may be accepted.
    Split,
    /// The error is permanent.
    Fail,
}

/// The error of one attempt to send a batch.
#[derive(Clone, Debug)]
pub(super) struct SendError {
    pub(super) recovery: Recovery,
    pub(super) failure: Failure,
}

impl From<Error> for SendError {
    fn from(error: Error) -> Self {
        let recovery = recovery(&error);
        let failure = Failure::from(error);
        let hint = "max.message.bytes of the topic limits the batch size: `ringlog configs set topic TOPIC max.message.bytes=…`";
        SendError { recovery, failure: if recovery == Recovery::Split { failure.hint(hint) } else { failure } }
    }
}

fn recovery(error: &Error) -> Recovery {
    use ErrorCode as E;
    match error {
        Error::Refused {
            code: E::OutOfOrderSequenceNumber | E::UnknownProducerId | E::InvalidProducerEpoch, ..
        } => Recovery::Resequence,
        Error::Refused { code: E::MessageTooLarge | E::RecordListTooLarge, .. } => Recovery::Split,
        Error::Refused { code: E::UnknownTopicOrPartition, .. } => Recovery::Retry,
        error if error.is_transient() => Recovery::Retry,
        _ => Recovery::Fail,
    }
}
