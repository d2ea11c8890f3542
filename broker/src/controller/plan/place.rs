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

    // Each topic starts one broker further, so that topics with few partitions spread too.
    let (ring, start) = (Ring::new(image, &active), image.topic_count());
    let replicas = |index: usize| {
        let mut candidates = ring.candidates(start + index, start / active.len() + index / active.len());
        candidates.extend(others.iter().cycle().skip((start + index) % others.len().max(1)).take(others.len()));
        let mut chosen = Vec::with_capacity(factor);
        while chosen.len() < factor {
            let in_rack = |id: i32| chosen.iter().filter(|other| image.rack(**other) == image.rack(id)).count();
            let best = (0..candidates.len()).min_by_key(|at| in_rack(candidates[*at]));
            chosen.push(candidates.remove(best.unwrap_or(0)));
        }
        chosen
    };
    Ok(partitions.map(replicas).collect())
}

/// The active brokers in a circle that alternates between racks: `a1 b1 c1 a2 b2 c2`.
///
/// With racks of equal size the circle looks the same from every leader, so a round, in which each broker leads once, gives every
/// broker the same number of replicas.
struct Ring {
    /// The brokers of each rack.
    racks: Vec<Vec<i32>>,
    /// Each position as an index within a rack, and that rack.
    slots: Vec<(usize, usize)>,
}

impl Ring {
    fn new(image: &MetadataImage, brokers: &[i32]) -> Ring {
        assert!(!brokers.is_empty(), "a partition needs a leader");
        let mut racks: Vec<Vec<i32>> = Vec::new();
        for &id in brokers {
            match racks.iter_mut().find(|rack| image.rack(rack[0]) == image.rack(id)) {
                Some(rack) => rack.push(id),
                None => racks.push(vec![id]),
            }
        }

        let slots = racks.iter().enumerate().flat_map(|(rack, ids)| (0..ids.len()).map(move |index| (index, rack)));
        let mut slots: Vec<_> = slots.collect();
        slots.sort_unstable();
        Ring { racks, slots }
    }

    /// All brokers in order of preference, beginning with the leader at `position`.
    fn candidates(&self, position: usize, round: usize) -> Vec<i32> {
        let mut slots = self.slots.clone();
        slots.rotate_left(position % self.slots.len());
        let (_, leader_rack) = slots[0];

        // Each round has other second replicas, so that a failed leader's partitions spread over all brokers.
        let followers = (slots.len() - 1).max(1);
        let shift = round % followers;
        slots[1..].rotate_left(shift);

        // With racks of unequal size some slots are chosen more often, so a rack's brokers take turns in its slots. Every shift meets
        // every rotation.
        let are_equal = self.racks.iter().all(|rack| rack.len() == self.racks[0].len());
        let rotation = if are_equal { 0 } else { shift + round / followers };
        let broker = |(index, rack): (usize, usize)| {
            let ids = &self.racks[rack];
            if rack == leader_rack { ids[index] } else { ids[(index + rotation) % ids.len()] }
        };
        slots.into_iter().map(broker).collect()
    }
}

/// The directory that a new replica on this broker is written down with; `None` where replicas have none.
pub(super) fn first_directory(image: &MetadataImage, id: i32) -> Option<Uuid> {
    let only = image.broker(id).map(|broker| &broker.log_dirs).filter(|all| all.len() == 1);
    (!image.is_alone() && image.metadata_version() >= DIRECTORIES_SINCE)
        .then(|| only.map_or(UNASSIGNED_DIRECTORY, |all| all[0]))
}
