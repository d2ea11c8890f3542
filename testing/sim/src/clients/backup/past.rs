//! The invariants of a point-in-time restore within the window. It has the topics of that time, and every record that
//! was committed and not yet deleted then, whatever has been deleted since.

use super::{Restore, RestoredLog, complete, partitions_of, service_of};
use crate::checks::{Checked, ensure, key_of};
use crate::plan::Feature;
use crate::scene::Scene;
use broker::PartitionKey;
use broker::internal::History;
use engine::io::sim::Rng;
use std::collections::BTreeMap;
use std::ops::Range;

/// A restore point is listed within this time of its taking, unless the controller's clock was wrong.
const LISTING_MS_MAX: i64 = 60_000;

/// What the logs and the backup have been. Times are those of node 1.
#[derive(Default)]
pub(super) struct Timeline {
    /// The highest log start offset and the committed offset of each partition.
    logs: BTreeMap<i64, BTreeMap<PartitionKey, Range<i64>>>,
    /// When each restore point was taken, by its sequence. `None` if that time is wrong.
    points: BTreeMap<u64, Option<i64>>,
}

impl Timeline {
    /// Call it often, and before each [`Timeline::restore_any`].
    pub(super) fn record(&mut self, scene: &Scene) -> Checked {
        let (now_ms, image) = (scene.world.wall_ms(), scene.image());
        let mut logs = BTreeMap::new();
        for key in image.partitions().map(key_of) {
            scene.inspect(key)?;
            let log = scene.log(key);
            logs.insert(key, log.highest_start()..log.committed);
        }
        self.logs.insert(now_ms, logs);

        let directory = History::of(&image).directory;
        for point in complete(service_of(scene).list_points(&directory))? {
            let is_plausible = (0..LISTING_MS_MAX).contains(&(now_ms - point.taken_ms));
            self.points.entry(point.sequence).or_insert(is_plausible.then_some(point.taken_ms));
        }
        Ok(())
    }

    /// Computes and checks a restore at a random time in the window. `None` if that has no restore point.
    pub(super) fn restore_any(&self, scene: &Scene, rng: &mut Rng) -> Checked<Option<Restore>> {
        // If all clocks may jump, a timestamp does not identify one state of the cluster.
        if [Feature::Clocks, Feature::ClockJumps, Feature::ClockDrift].iter().any(|it| scene.plan.has(*it)) {
            return Ok(None);
        }
        let now_ms = scene.world.wall_ms();
        let window = now_ms - scene.plan.backup_window_ms() as i64 + 1..now_ms;
        let points = Vec::from_iter(self.points.values().flatten().filter(|taken_ms| window.contains(taken_ms)));
        if points.is_empty() {
            return Ok(None);
        }

        let taken_ms = *crate::plan::pick(rng, &points);
        let at_ms = (now_ms - 1).min(taken_ms + (rng.below(2) * rng.below(1_000)) as i64);
        let restore = Restore::at(scene, at_ms)?.filter(|restore| restore.backup.taken_ms >= taken_ms);
        let restore =
            restore.ok_or_else(|| format!("past lost: at {now_ms}, the restore point of {taken_ms} is gone"))?;
        let checked = restore.check(scene).and_then(|()| self.check(scene, &restore, at_ms));
        checked.map_err(|error| {
            format!("{error}, in a restore at {at_ms} from the point of {}", restore.backup.taken_ms)
        })?;
        Ok(Some(restore))
    }

    fn check(&self, scene: &Scene, restore: &Restore, at_ms: i64) -> Checked {
        // The restore point was sampled between these two moments.
        let before = self.logs.range(..restore.backup.taken_ms).next_back();
        let after = self.logs.range(restore.backup.head.writer.now_ms.max(at_ms) + 1..).next();
        let Some(((_, before), (_, after))) = before.zip(after) else { return Ok(()) };

        for (key, earlier) in before {
            let Some(wanted) = after.get(key).map(|later| later.start..earlier.end) else { continue };
            // A deletion takes effect at some time between its request and its commit.
            let deletion_ms = scene.oracle.borrow().catalog.deletions_ms.get(&key.topic).copied();
            if deletion_ms.is_some_and(|ms| ms <= at_ms) && !restore.logs.contains_key(key) {
                continue;
            }
            let model = scene.log(*key);
            let log = restore.logs.get(key).ok_or_else(|| format!("past lost: it lacks {}", model.name))?;
            let mut checkpoint = restore.backup.checkpoint.partitions.iter();
            let is_waived = checkpoint.any(|it| (it.topic_id, it.index) == (key.topic.0, key.index) && it.is_waived);
            if is_waived || model.may_have_lost_records() || wanted.is_empty() {
                continue;
            }

            let offsets = &log.offsets;
            ensure!(
                offsets.start <= wanted.start
                    && wanted.end <= offsets.end
                    && log.gaps().iter().all(|gap| gap.end <= wanted.start || wanted.end <= gap.start),
                "past lost: {} had the offsets {wanted:?}, and gets {offsets:?} without {:?}",
                model.name,
                log.gaps()
            );
            if log.is_plain() {
                model.check_restored(offsets, log.gaps(), &log.batches)?;
                model.check_restored_values(&wanted, &log.batches)?;
            }
        }
        Ok(())
    }
}

impl Restore {
    /// As `ringlog restore --at`; `None` if no restore point is that old.
    pub(crate) fn at(scene: &Scene, at_ms: i64) -> Checked<Option<Restore>> {
        let (service, directory) = (service_of(scene), History::of(&scene.image()).directory);
        let past = complete(service.read_backup_at(&directory, at_ms, &scene.cipher))?;
        let Some(past) = past else { return Ok(None) };
        let index = complete(service.read_past_journal(&directory, &past, &past.backup.snapshot.topics))?;

        let mut logs = BTreeMap::new();
        for (key, partition) in partitions_of(&past.backup, &directory) {
            let found = complete(service.find_past_log(&index, partition.clone()));
            let log = found.map_err(|failure| format!("past lost: {partition:?} at {at_ms}: {failure}"))?;
            logs.insert(key, RestoredLog::read(scene, key, &service, log.log.clone(), Some(log))?);
        }
        Restore::cut(directory, past.backup, logs).map(Some)
    }
}
