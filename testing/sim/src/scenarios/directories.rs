//! The operator's [mistakes](crate::faults::mistakes), one at a time and without other faults.

use super::steps::{create, run};
use crate::checks::Checked;
use crate::faults::mistakes::{Mistake, make};

pub(crate) fn wrong_directory_does_not_lead() -> Checked {
    check(Mistake::UnmountedVolume).and_then(|()| check(Mistake::OldBackup))
}

pub(crate) fn restored_snapshot_does_not_lead_alone() -> Checked {
    check(Mistake::RestoredSnapshot)
}

pub(crate) fn duplicate_does_not_take_over() -> Checked {
    check(Mistake::DuplicateId).and_then(|()| check(Mistake::ClonedDisk))
}

fn check(mistake: Mistake) -> Checked {
    run(&[], async move |mut me| {
        create(&mut me, &[1, 2, 3], &[]).await?;
        make(&mut me, mistake).await
    })
}
