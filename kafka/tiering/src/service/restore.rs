//! How a restore takes over the records of a backup: it inherits extents, and reads the journal.

use super::Service;
use crate::journal::Piece;
use crate::keys;
use crate::manifest::Manifest;
use crate::request::{Failure, RemotePartition};
use futures_util::future::try_join_all;

impl Service {
    /// Copies a partition's manifest into the directory of the cluster `heir_id`, where no leader may have written one yet.
    ///
    /// The entries keep their keys. The heir reads those objects but never deletes them, because they are outside its
    /// directory. So the old backup stays whole, and can be restored again.
    pub async fn inherit_manifest(&self, partition: &RemotePartition, heir_id: &str) -> Result<(), Failure> {
        let stored = self.0.fetch_manifest(partition).await?;
        let old = stored.live()?;
        if old.entries.is_empty() {
            return Ok(());
        }

        let mut heir = partition.clone();
        heir.topic.cluster_id = heir_id.into();
        let manifest = Manifest { garbage: Vec::new(), set_aside: Vec::new(), ..old.clone() };
        Ok(self.0.calls.put(&keys::manifest(&heir), manifest.encode().into()).await?)
    }

    /// Like [`Service::read_journal_piece`], for consecutive pieces at once.
    pub async fn read_journal_pieces(&self, pieces: &[Piece]) -> Result<Option<Vec<u8>>, Failure> {
        let all = try_join_all(pieces.iter().map(|piece| self.read_journal_piece(piece))).await?;
        Ok(all.into_iter().collect::<Option<Vec<_>>>().map(|all| all.concat()))
    }
}
