//! The operator's [mistakes](crate::faults::mistakes), one at a time and without other faults.

use super::steps::{create, run, run_on};
use crate::checks::Checked;
use crate::faults::mistakes::{Mistake, make};
use crate::plan::Feature;

pub(crate) fn wrong_directory_does_not_lead() -> Checked {
    check(Mistake::UnmountedVolume).and_then(|()| check(Mistake::OldBackup))
}

pub(crate) fn restored_snapshot_does_not_lead_alone() -> Checked {
    check(Mistake::RestoredSnapshot)
}

pub(crate) fn duplicate_does_not_take_over() -> Checked {
    [Mistake::DuplicateId, Mistake::ClonedDisk, Mistake::ClonedVoter].into_iter().try_for_each(check)
}

pub(crate) fn old_copy_of_one_disk_does_not_lead() -> Checked {
    run(&[Feature::LogDirMoves], async |mut me| {
        create(&mut me, &[1, 2, 3], &[]).await?;
        make(&mut me, Mistake::OldDisk).await
    })
}

pub(crate) fn restored_voter_elects_no_stale_controller() -> Checked {
    run_on(5, async |mut me| make(&mut me, Mistake::RestoredVoter).await)
}

fn check(mistake: Mistake) -> Checked {
    run(&[], async move |mut me| {
        create(&mut me, &[1, 2, 3], &[]).await?;
        make(&mut me, mistake).await
    })
}
