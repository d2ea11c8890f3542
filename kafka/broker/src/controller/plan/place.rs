//! Replica placement for new partitions: leaders go round-robin over the brokers, and followers are spread over the
//! racks.

use super::Rejection;
use crate::metadata::MetadataImage;
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::metadata::image::UNASSIGNED_DIRECTORY;
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::ops::Range;

/// Places the new partitions of one plan.
#[derive(Clone, Debug, Default)]
pub(super) struct Placer {
    /// Running brokers that are treated as if they were fenced.
    pub(super) unhealthy: Vec<i32>,
    /// Computed once, at the first placement, because one request may create thousands of topics.
    counts: Option<ReplicaCounts>,
}

#[derive(Clone, Debug, Default)]
struct ReplicaCounts {
    partition_count: usize,
    /// How many partitions each broker has without being their preferred leader.
    follower_counts: BTreeMap<i32, usize>,
}

impl ReplicaCounts {
    fn add(&mut self, replicas: &[i32]) {
        self.partition_count += 1;
        replicas.iter().skip(1).for_each(|id| *self.follower_counts.entry(*id).or_default() += 1);
    }
}

impl Placer {
    /// The replicas of each of `partitions`. A fenced or unhealthy broker never leads, and follows only if the
    /// replication factor or the spread over racks requires it. A cordoned or decommissioned broker is not used at all.
    pub(super) fn place(
        &mut self,
        image: &MetadataImage,
        factor: usize,
        partitions: Range<usize>,
    ) -> Result<Vec<Vec<i32>>, Rejection> {
        let (healthy, others) = self.brokers(image, factor)?;

        let counts = self.counts.get_or_insert_with(|| {
            let mut counts = ReplicaCounts::default();
            image.partitions().for_each(|partition| counts.add(&partition.replicas));
            counts
        });

        // Each topic continues where the last one ended, so that topics with few partitions are spread too.
        let ring = Ring::new(image, &healthy);
        let positions = counts.partition_count..counts.partition_count + partitions.len();
        let mut placed: BTreeMap<i32, usize> = BTreeMap::new();
        positions.clone().for_each(|position| *placed.entry(ring.leader(position)).or_default() += 1);

        let replicas = |position: usize| {
            let mut candidates = ring.followers(position);
            candidates.extend(others.iter().cycle().skip(position % others.len().max(1)).take(others.len()));
            let mut chosen = vec![ring.leader(position)];
            while chosen.len() < factor {
                let cost = |id: i32| {
                    let in_rack = chosen.iter().filter(|other| image.rack(**other) == image.rack(id)).count();
                    // If the ring's order does not balance the load by itself, the least loaded broker follows.
                    let load = (!ring.is_symmetric).then(|| (placed.get(&id), counts.follower_counts.get(&id)));
                    (in_rack, others.contains(&id), load)
                };
                let best = (0..candidates.len()).min_by_key(|index| cost(candidates[*index]));
                let id = candidates.remove(best.unwrap_or(0));
                *placed.entry(id).or_default() += 1;
                chosen.push(id);
            }
            counts.add(&chosen);
            chosen
        };
        Ok(positions.map(replicas).collect())
    }

    /// The brokers that may lead, and those that may only follow.
    fn brokers(&self, image: &MetadataImage, factor: usize) -> Result<(Vec<i32>, Vec<i32>), Rejection> {
        let leaving = image.leaving_brokers();
        let available: Vec<i32> =
            image.brokers().into_iter().filter(|id| !image.is_fully_cordoned(*id) && !leaving.contains(id)).collect();
        let active = available.iter().filter(|id| image.is_active(**id)).count();
        if active == 0 || available.len() < factor {
            let message = format!(
                "Unable to replicate the partition {factor} time(s): {} broker(s) have a log directory that is not cordoned, and \
                 {active} of them run.",
                available.len()
            );
            return Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message));
        }

        // If all brokers are unhealthy there is none to prefer, and internal topics must still be created.
        let is_healthy = |id: &i32| image.is_active(*id) && !self.unhealthy.contains(id);
        let has_healthy = available.iter().any(is_healthy);
        Ok(available.into_iter().partition(|id| if has_healthy { is_healthy(id) } else { image.is_active(*id) }))
    }
}

/// The active brokers in a circle that alternates between racks: `a1 b1 c1 a2 b2 c2`.
///
/// With racks of equal size the circle looks the same from every leader, so a round, in which each broker leads once, gives every
/// broker the same number of replicas.
struct Ring {
    brokers: Vec<i32>,
    /// All racks have the same size.
    is_symmetric: bool,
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

        let layer = |index: usize| racks.iter().filter_map(move |rack| rack.get(index).copied());
        Ring {
            brokers: (0..brokers.len()).flat_map(layer).collect(),
            is_symmetric: racks.iter().all(|rack| rack.len() == racks[0].len()),
        }
    }

    fn leader(&self, position: usize) -> i32 {
        self.brokers[position % self.brokers.len()]
    }

    /// All other brokers, in order of preference.
    fn followers(&self, position: usize) -> Vec<i32> {
        let count = self.brokers.len();
        let mut followers: Vec<i32> = (1..count).map(|step| self.leader(position + step)).collect();

        // Each round has other second replicas, so that a failed leader's partitions spread over all brokers.
        followers.rotate_left(position / count % (count - 1).max(1));
        followers
    }
}

/// The directory id to record for a new replica on this broker. `None` if the metadata version has no directory
/// assignments.
pub(super) fn first_directory(image: &MetadataImage, id: i32) -> Option<Uuid> {
    let only = image.broker(id).map(|broker| &broker.log_dirs).filter(|all| all.len() == 1);
    (image.metadata_version() >= DIRECTORIES_SINCE).then(|| only.map_or(UNASSIGNED_DIRECTORY, |all| all[0]))
}
