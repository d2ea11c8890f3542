//! Deletes records from the start of partitions: `ringlog delete-records`, and in [`kafka`] `kafka-delete-records`.

pub mod kafka;
mod own;
mod plan;

pub use own::{DeleteRecordsArgs, run};

use crate::client::{Client, Error};
use crate::failure::Failure;
use client::admin::configs::resource::{Kind, Resource};
use client::conditional::MARKER_SETTING;
use protocol::ErrorCode;

/// The failure of one partition of `topic`. A DeleteRecords response has no error message, so the cause is looked up
/// here.
fn partition_failure(client: &mut Client, topic: &str, error: Error) -> Failure {
    let Error::Refused { what, code: ErrorCode::PolicyViolation, .. } = &error else {
        return Failure::from(error);
    };
    let refused = |cause: &str| {
        let message = Some(cause.to_owned());
        Failure::from(Error::Refused { what: what.clone(), code: ErrorCode::PolicyViolation, message })
    };
    if is_registry(client, topic) {
        let hint = format!("remove its setting {MARKER_SETTING} first, and then change its cleanup.policy");
        return refused("the topic holds the schema registry's schemas").hint(hint);
    }

    let enable_delete = format!(
        "a compacted topic needs `delete` in cleanup.policy, which also enables retention: \
         ringlog configs set topic {topic} cleanup.policy=compact,delete"
    );
    let use_primary = "a follower region is read-only: delete the records in the primary";

    match is_compact_only(client, topic) {
        Some(true) => refused("the topic's cleanup.policy is compact").hint(enable_delete),
        Some(false) => refused("the topic is read-only").hint(use_primary),
        None => refused("the topic is compacted or read-only").hint(enable_delete).hint(use_primary),
    }
}

fn is_registry(client: &mut Client, topic: &str) -> bool {
    let marker = Resource::new(Kind::Topics, topic).entry(client, MARKER_SETTING);
    marker.ok().flatten().and_then(|entry| entry.value).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Whether `cleanup.policy` has `compact` without `delete`. `None` if it cannot be read, as without the
/// DESCRIBE_CONFIGS permission.
fn is_compact_only(client: &mut Client, topic: &str) -> Option<bool> {
    let entries = Resource::new(Kind::Topics, topic).read(client, true).ok()?;
    let policy = entries.into_iter().find(|entry| entry.name == "cleanup.policy")?.value?;
    Some(policy.contains("compact") && !policy.contains("delete"))
}
