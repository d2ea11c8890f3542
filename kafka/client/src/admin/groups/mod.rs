//! Groups and their offsets. [`read`] and [`change`] are for consumer groups; [`any`] also covers [`share`] and
//! [`streams`] groups.

pub mod any;
pub mod change;
pub mod lag;
pub mod plan;
pub mod plan_file;
pub mod read;
pub mod reset;
pub mod share;
pub mod streams;

use crate::failure::Failure;
use crate::{Client, Error};
use protocol::ErrorCode;

/// The ids of all consumer, share and streams groups.
pub fn names(client: &mut Client) -> Result<Vec<String>, Error> {
    Ok(any::list(client)?.into_iter().map(|group| group.id).collect())
}

/// Maps `GROUP_ID_NOT_FOUND` to `None`.
pub fn if_found<T>(described: Result<T, Error>) -> Result<Option<T>, Error> {
    match described {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        described => described.map(Some),
    }
}

/// Converts an error about group `id`. If the group does not exist, the most similar id is a hint.
pub fn explain(client: &mut Client, id: &str, error: Error) -> Failure {
    if error.code() != Some(ErrorCode::GroupIdNotFound) {
        return error.into();
    }
    let groups = any::list(client).unwrap_or_default();
    match groups.iter().find(|group| group.id == id) {
        Some(group) => {
            Failure::from(error).hint(format!("its type is {}; `ringlog groups` handles all types", group.kind))
        }
        None => Failure::from(error).did_you_mean(id, groups.iter().map(|group| group.id.as_str())),
    }
}
