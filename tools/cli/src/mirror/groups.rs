//! Mirrors committed offsets and share groups' start offsets. Records keep their offsets, so these need no translation.
//!
//! An offset that is committed on the target is kept if it is higher and has a leader epoch. A share group gets only
//! its start offsets.

use super::{PartitionKey, Sides};
use crate::client::Error;
use client::admin::acls;
use client::admin::groups::change::commit_with_metadata;
use client::admin::groups::read::{self, Committed, Kind};
use client::admin::groups::{any, share};
use protocol::ErrorCode;
use security::acl::{Filter, Pattern};
use std::collections::BTreeMap;

/// The result of copying group offsets.
#[derive(Debug, Default)]
pub(super) struct Copied {
    /// Groups that have offsets in the mirrored partitions.
    pub(super) count: u64,
    /// Those of them that have members at the source.
    pub(super) active: Vec<String>,
    /// Those that keep their offsets at the target, because they have consumed further there.
    pub(super) kept: Vec<String>,
    pub(super) failed: Vec<Error>,
}

/// Returns a warning if the source may hide some groups. DescribeAcls is the probe, because it needs DESCRIBE on the
/// cluster, the permission that lists all groups.
pub(super) fn visibility_warning(sides: &mut Sides) -> Option<&'static str> {
    let listed =
        acls::list(&mut sides.source, Filter { principal: Some("User:"), pattern: Pattern::Literal, ..acls::ALL });
    let is_denied = listed.is_err_and(|error| error.code() == Some(ErrorCode::ClusterAuthorizationFailed));
    is_denied.then_some("without DESCRIBE on the source's cluster, groups that this user may not describe are not seen, and their offsets are not copied")
}

/// Commits the source's group offsets at the target, capped at the `ends` of the copies. Without `writes`, it is a dry
/// run.
pub(super) fn copy(sides: &mut Sides, ends: &BTreeMap<PartitionKey, i64>, writes: bool) -> Result<Copied, Error> {
    let mut copied = Copied::default();
    for group in any::list(&mut sides.source)? {
        if let Err(error) = copy_one(sides, &group, ends, writes, &mut copied) {
            copied.failed.push(error);
        }
    }
    Ok(copied)
}

fn copy_one(
    sides: &mut Sides,
    group: &read::Listed,
    ends: &BTreeMap<PartitionKey, i64>,
    writes: bool,
    copied: &mut Copied,
) -> Result<(), Error> {
    let (id, kind) = (&group.id, group.consumes_as().unwrap_or(Kind::Classic));
    let mut wanted = any::offsets(&mut sides.source, kind, id)?;
    wanted.retain(|place, _| ends.contains_key(place));
    if wanted.is_empty() {
        return Ok(());
    }
    copied.count += 1;
    // Before Kafka 2.6, ListGroups returns no states.
    let state = if group.state.is_empty() { read::describe(&mut sides.source, id)?.state } else { group.state.clone() };
    if !["Empty", "Dead"].contains(&state.as_str()) {
        copied.active.push(id.clone());
    }
    if !writes {
        return Ok(());
    }
    let here = any::offsets(&mut sides.target, kind, id)?;
    // Mirrored commits omit the source's leader epochs, so an offset with an epoch was committed by a consumer at the
    // target. A share group's offset does not show who set it, and is never moved back.
    let is_ahead = |place: &PartitionKey, it: &Committed| {
        here.get(place).is_some_and(|own| own.offset > it.offset && (own.leader_epoch.is_some() || kind == Kind::Share))
    };
    let is_kept = wanted.iter().any(|(place, it)| is_ahead(place, it));
    let rows = wanted
        .iter()
        .filter(|(place, it)| !is_ahead(place, it))
        .map(|(place, it)| (place, it.offset.min(ends[place]), it.metadata.as_str()));
    // `ends` may be older than what another command has committed since.
    let is_new = |(place, offset, metadata): &(&PartitionKey, i64, &str)| {
        let is_held = *offset < wanted[*place].offset;
        here.get(*place).is_none_or(|own| {
            if is_held { own.offset < *offset } else { own.offset != *offset || own.metadata != *metadata }
        })
    };
    let rows: Vec<_> = rows.filter(is_new).collect();
    if let Some(((topic, index), ..)) = rows.first() {
        let written = if kind == Kind::Share {
            let offsets = Vec::from_iter(rows.iter().map(|&(place, offset, _)| (place.clone(), offset)));
            share::alter_offsets(&mut sides.target, id, &offsets)
        } else {
            commit_with_metadata(&mut sides.target, id, rows.iter().copied())
        };
        written.map_err(|error| match error.code() {
            Some(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup) => {
                let message = format!("it has members at the target, so its offset for {topic}-{index} cannot be copied; stop them for a moment");
                Error::Refused { what: format!("group `{id}`"), code: ErrorCode::NonEmptyGroup, message: Some(message) }
            }
            _ => error,
        })?;
    }
    copied.kept.extend(is_kept.then(|| id.clone()));
    Ok(())
}
