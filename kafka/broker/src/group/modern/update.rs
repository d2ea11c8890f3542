//! The context of one update of a modern group, and the two conditions for a new target assignment: changed topics and
//! an elapsed interval.

use crate::group::effects::GroupContext;
use crate::group::ids::GroupId;
use crate::group::records::GroupRecord;
use crate::group::timers::Timer;
use crate::metadata::{MetadataImage, TopicImage};

/// The metadata hash of a group that subscribes to no topic: FNV's offset basis.
pub(crate) const NO_TOPICS_HASH: i64 = 0xcbf2_9ce4_8422_2325_u64.cast_signed();

/// One update of a group, by a heartbeat or a timer: its context, and the records that it produces. They are appended
/// together, like those of Kafka's `CoordinatorResult`.
#[derive(Debug)]
pub(crate) struct GroupUpdate<'a> {
    /// The timers, settings, topics and current time.
    pub(crate) cx: &'a mut GroupContext,
    /// The group id.
    pub(crate) group: &'a GroupId,
    /// The records to append when the update ends.
    pub(crate) records: Vec<GroupRecord>,
}

impl<'a> GroupUpdate<'a> {
    /// Starts an update without records.
    pub(crate) fn new(cx: &'a mut GroupContext, group: &'a GroupId) -> Self {
        GroupUpdate { cx, group, records: Vec::new() }
    }

    /// Whether `interval_ms` have passed since the last target assignment (KIP-1263). If not, sets `Timer::Assign` for
    /// the rest.
    pub(crate) fn is_assignment_due(&mut self, assigned_wall_ms: i64, interval_ms: u64) -> bool {
        // If the wall clock was set back to before the last assignment, the interval counts as elapsed.
        let since_ms = u64::try_from(self.cx.now.wall_ms.saturating_sub(assigned_wall_ms)).unwrap_or(u64::MAX);
        let timer = Timer::Assign(self.group.clone());
        match interval_ms.saturating_sub(since_ms) {
            0 => self.cx.timers.cancel(timer),
            wait_ms => self.cx.set_timer(timer, wait_ms),
        }
        since_ms >= interval_ms
    }
}

/// An FNV hash of the ids and partition counts of those topics that exist. `names` must be sorted. Kafka uses another
/// hash, so a group that was migrated from Kafka gets one extra bump of its group epoch.
pub(crate) fn hash_topics(image: &MetadataImage, names: impl IntoIterator<Item = impl AsRef<str>>) -> i64 {
    let topics = names.into_iter().filter_map(|name| image.topic(name.as_ref()));
    let bytes = topics.flat_map(|topic| topic.id.0.into_iter().chain(partition_count(topic).to_be_bytes()));
    bytes.fold(NO_TOPICS_HASH, |hash, byte| (hash ^ i64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
}

/// The partition count of a topic.
pub(crate) fn partition_count(topic: &TopicImage) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}
