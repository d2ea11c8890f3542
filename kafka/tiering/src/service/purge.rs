//! Finds the objects that a purge must erase, so that its command can wait until they are gone.

use super::Service;
use super::restore::unless_lost;
use crate::keys;
use crate::request::{Failure, RemotePartition};
use std::collections::BTreeSet;

/// Which extents of a partition its leader can replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replaceable {
    /// None, because the bucket has the only copy.
    Nothing,
    /// The one that begins below the log start offset.
    First,
    /// All, because compaction may have removed records from any.
    All,
}

/// The deleted records of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Purgeable {
    /// The extents that a purge erases.
    pub keys: BTreeSet<String>,
    /// The end of an extent that stays, although it begins with deleted records.
    pub kept_end: Option<i64>,
    /// Whether an unclean election has set extents aside. They stay too.
    pub has_set_aside: bool,
}

impl Service {
    /// The keys below `directory`.
    pub async fn list_keys(&self, directory: &str) -> Result<BTreeSet<String>, Failure> {
        let mut keys = BTreeSet::new();
        keys.extend(self.0.calls.list(directory).await?.into_iter().map(|object| object.key));
        Ok(keys)
    }

    /// The partition's own extents that have records which its log no longer has.
    pub async fn find_purgeable(
        &self,
        partition: &RemotePartition,
        log_start: i64,
        replaceable: Replaceable,
    ) -> Result<Purgeable, Failure> {
        let stored = self.0.fetch_manifest(partition).await?;
        let manifest = &stored.manifest;
        let mut found = Purgeable { has_set_aside: !manifest.set_aside.is_empty(), ..Purgeable::default() };
        for garbage in &manifest.garbage {
            let extents = unless_lost(self.0.extents(&garbage.entry).await)?.unwrap_or_default();
            found.keys.extend(extents.into_iter().filter(|extent| !extent.is_cut).map(|extent| extent.key));
        }

        let is_affected = |start: i64| replaceable == Replaceable::All || start < log_start;
        for entry in manifest.entries.iter().take_while(|entry| is_affected(entry.offsets().start)) {
            let extents = unless_lost(self.0.extents(entry).await)?.unwrap_or_default();
            for extent in extents.into_iter().filter(|extent| is_affected(extent.offsets.start) && !extent.is_cut) {
                if replaceable == Replaceable::Nothing && extent.offsets.end > log_start {
                    found.kept_end = Some(extent.offsets.end);
                } else {
                    found.keys.insert(extent.key);
                }
            }
        }

        let directory = keys::partition_directory(partition);
        found.keys.retain(|key| key.starts_with(&directory));
        Ok(found)
    }
}
