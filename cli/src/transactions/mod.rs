//! Transactions as an operator meets them: `ringlog transactions`, and in [`kafka`] `kafka-transactions`.
//!
//! Two sides know of a transaction: its coordinator (`coordinators`) and each partition that it wrote to (`partitions`). One
//! that only a partition knows is `hanging`. Deliberately elsewhere: reading committed records is in `console`.

mod coordinators;
mod hanging;
pub mod kafka;
mod own;
mod partitions;
#[cfg(test)]
mod tests;

pub use own::{TransactionsArgs, run};

use crate::client::Error;
use protocol::ErrorCode;

/// An answer that passes over what was asked must not count as a yes, nor as "there is none".
fn unanswered(what: String) -> Error {
    let message = Some("the broker's answer leaves it out".to_owned());
    Error::Refused { what, code: ErrorCode::UnknownServerError, message }
}
