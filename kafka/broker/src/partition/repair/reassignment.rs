//! Verifies a replica before a reassignment deletes the others, which may hold the only good copy of a record.
//!
//! The controller completes the reassignment once a replica that stays [reports](crate::replication::report::Kind::Intact) its log
//! intact. A replica that was just copied has checked every batch on arrival. Any other reads its log first, because damage can lie
//! undiscovered for days. What that finds is [repaired](crate::partition::repair) from the replicas that are about to go.

use crate::metadata::PartitionImage;
use crate::partition::replica::{Health, Partition};
use crate::store::Storage;

/// Whether a reassignment waits for the replica on broker `me`, and can rely on it. Starts the verification if it is needed.
pub(in crate::partition) fn vouches<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    state: &PartitionImage,
    me: i32,
) -> bool {
    // Where replicas are added, the others are spared the reading.
    let is_added = state.adding_replicas.contains(&me);
    let is_awaited = !state.removing_replicas.is_empty()
        && !state.removing_replicas.contains(&me)
        && state.isr.contains(&me)
        && (is_added || state.adding_replicas.is_empty());
    let was_awaited = std::mem::replace(&mut partition.is_awaited, is_awaited);
    if !is_awaited {
        return false;
    }

    let is_new_copy = is_added && partition.inherited_end == 0;
    if !is_new_copy && (!was_awaited || store.is_verification_done(partition.log).is_none()) {
        store.start_verification(partition.log);
    }
    (is_new_copy || store.is_verification_done(partition.log) == Some(true))
        && partition.health == Health::Good
        && partition.missing_start.is_none()
        && !store.needs_repair(partition.log)
}
