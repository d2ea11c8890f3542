//! Where the replicas of new partitions go: leaders on all brokers in turn, followers in as many racks as there are.

use super::Rejection;
use crate::metadata::MetadataImage;
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::metadata::image::UNASSIGNED_DIRECTORY;
use protocol::{ErrorCode, Uuid};
use std::ops::Range;

/// The brokers of each of `partitions`. Those that do not run are taken last, and cordoned ones not at all.
pub(super) fn place(
    image: &MetadataImage,
    factor: usize,
    partitions: Range<usize>,
) -> Result<Vec<Vec<i32>>, Rejection> {
    let open = image.brokers().into_iter().filter(|id| !image.is_fully_cordoned(*id));
    let (active, others): (Vec<i32>, Vec<i32>) = open.partition(|id| image.is_active(*id));
    if active.is_empty() || active.len() + others.len() < factor {
        let message = format!(
            "Unable to replicate the partition {factor} time(s): {} broker(s) have a log directory that is not cordoned, and {} of \
             them run.",
            active.len() + others.len(),
            active.len()
        );
        return Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message));
    }
    let replicas = |turn: usize| {
        let mut rest = active.clone();
        rest.rotate_left(turn % active.len());
        let mut chosen = vec![rest.remove(0)];
        // Each round has other second replicas, so that a failed leader's partitions spread over all brokers.
        let shift = (turn / active.len()).checked_rem(rest.len()).unwrap_or(0);
        rest.rotate_left(shift);
        rest.extend(&others);
        while chosen.len() < factor {
            let in_rack = |id: i32| chosen.iter().filter(|other| image.rack(**other) == image.rack(id)).count();
            let best = (0..rest.len()).min_by_key(|at| (in_rack(rest[*at]), !image.is_active(rest[*at])));
            chosen.push(rest.remove(best.unwrap_or(0)));
        }
        chosen
    };
    Ok(partitions.map(|index| replicas(image.topic_count() + index)).collect())
}

/// The directory that a new replica on this broker is written down with; `None` where replicas have none.
pub(super) fn first_directory(image: &MetadataImage, id: i32) -> Option<Uuid> {
    let only = image.broker(id).map(|broker| &broker.log_dirs).filter(|all| all.len() == 1);
    (!image.is_alone() && image.metadata_version() >= DIRECTORIES_SINCE)
        .then(|| only.map_or(UNASSIGNED_DIRECTORY, |all| all[0]))
}
