//! Consumer groups and their committed offsets.

pub mod change;
pub mod lag;
pub mod plan;
pub mod read;
pub mod reset;

use crate::failure::Failure;
use crate::{Client, Error};
use protocol::ErrorCode;

/// The ids of all consumer groups.
pub fn names(client: &mut Client) -> Result<Vec<String>, Error> {
    Ok(read::list(client, &[], &[])?.into_iter().map(|group| group.id).collect())
}

/// Converts an error about group `id`. If the group does not exist, the most similar id is a hint.
pub fn explain(client: &mut Client, id: &str, error: Error) -> Failure {
    if error.code() != Some(ErrorCode::GroupIdNotFound) {
        return error.into();
    }
    Failure::from(error).did_you_mean(id, names(client).unwrap_or_default().iter().map(String::as_str))
}
