//! Transactions as their [`coordinators`] and their [`partitions`] report them. One that only a partition knows is [`hanging`].

pub mod coordinators;
pub mod hanging;
pub mod partitions;

use crate::Error;
use protocol::ErrorCode;

/// An answer that passes over what was asked must not count as a yes, nor as "there is none".
fn unanswered(what: String) -> Error {
    let message = Some("the broker's response omits it".to_owned());
    Error::Refused { what, code: ErrorCode::UnknownServerError, message }
}
