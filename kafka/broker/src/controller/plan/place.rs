//! Where the replicas of new partitions go: leaders on all brokers in turn, followers in as many racks as there are.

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
    pub(super) sick: Vec<i32>,
    /// Taken at the first placement, since one request may create thousands of topics.
    census: Option<Census>,
}

#[derive(Clone, Debug, Default)]
struct Census {
    partition_count: usize,
    /// How many partitions each broker has without being their preferred leader.
    followed: BTreeMap<i32, usize>,
}

impl Census {
    fn add(&mut self, replicas: &[i32]) {
        self.partition_count += 1;
        replicas.iter().skip(1).for_each(|id| *self.followed.entry(*id).or_default() += 1);
    }
}

impl Placer {
    /// The brokers of each of `partitions`. A fenced or sick broker never leads, and follows only where the replication factor or the
    /// spread over racks needs it. A cordoned or decommissioned one is not used at all.
    pub(super) fn place(
        &mut self,
        image: &MetadataImage,
        factor: usize,
        partitions: Range<usize>,
    ) -> Result<Vec<Vec<i32>>, Rejection> {
        let (healthy, others) = self.brokers(image, factor)?;

        let census = self.census.get_or_insert_with(|| {
            let mut census = Census::default();
            image.partitions().for_each(|partition| census.add(&partition.replicas));
            census
        });

        // Each topic goes on where the last one ended, so that topics with few partitions spread too.
        let ring = Ring::new(image, &healthy);
        let positions = census.partition_count..census.partition_count + partitions.len();
        let mut placed: BTreeMap<i32, usize> = BTreeMap::new();
        positions.clone().for_each(|position| *placed.entry(ring.leader(position)).or_default() += 1);

        let replicas = |position: usize| {
            let mut candidates = ring.followers(position);
            candidates.extend(others.iter().cycle().skip(position % others.len().max(1)).take(others.len()));
            let mut chosen = vec![ring.leader(position)];
            while chosen.len() < factor {
                let cost = |id: i32| {
                    let in_rack = chosen.iter().filter(|other| image.rack(**other) == image.rack(id)).count();
                    // Where the ring's order is not even by itself, the least loaded broker follows.
                    let load = (!ring.is_symmetric).then(|| (placed.get(&id), census.followed.get(&id)));
                    (in_rack, others.contains(&id), load)
                };
                let best = (0..candidates.len()).min_by_key(|at| cost(candidates[*at]));
                let id = candidates.remove(best.unwrap_or(0));
                *placed.entry(id).or_default() += 1;
                chosen.push(id);
            }
            census.add(&chosen);
            chosen
        };
        Ok(positions.map(replicas).collect())
    }

    /// The brokers that may lead, and those that may only follow.
    fn brokers(&self, image: &MetadataImage, factor: usize) -> Result<(Vec<i32>, Vec<i32>), Rejection> {
        let leaving = image.leaving_brokers();
        let open: Vec<i32> =
            image.brokers().into_iter().filter(|id| !image.is_fully_cordoned(*id) && !leaving.contains(id)).collect();
        let active = open.iter().filter(|id| image.is_active(**id)).count();
        if active == 0 || open.len() < factor {
            let message = format!(
                "Unable to replicate the partition {factor} time(s): {} broker(s) have a log directory that is not cordoned, and \
                 {active} of them run.",
                open.len()
            );
            return Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message));
        }

        // If all are sick there is nothing to prefer, and internal topics must still be created.
        let is_healthy = |id: &i32| image.is_active(*id) && !self.sick.contains(id);
        let has_healthy = open.iter().any(is_healthy);
        Ok(open.into_iter().partition(|id| if has_healthy { is_healthy(id) } else { image.is_active(*id) }))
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

/// The directory that a new replica on this broker is written down with; `None` where replicas have none.
pub(super) fn first_directory(image: &MetadataImage, id: i32) -> Option<Uuid> {
    let only = image.broker(id).map(|broker| &broker.log_dirs).filter(|all| all.len() == 1);
    (image.metadata_version() >= DIRECTORIES_SINCE).then(|| only.map_or(UNASSIGNED_DIRECTORY, |all| all[0]))
}
