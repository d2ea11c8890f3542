//! Takes the extents of a lost manifest into the new one, as garbage. Earlier restore points then find them again, and they
//! are deleted after the backup's window, not by the next sweep.

use super::Inner;
use super::load::{ReadError, corrupt};
use super::queue::QueueTicket;
use super::restore_journal::CONCURRENT_GETS;
use crate::bucket::Listed;
use crate::format::extent::{self, TRAILER_BYTES};
use crate::keys;
use crate::manifest::{Entry, Extent, Garbage, Manifest};
use crate::request::{Failure, RemotePartition};
use futures_util::future::join_all;

impl Inner {
    /// Adds the extents that begin below its log to a partition's first manifest. The leader uploads the other offsets again,
    /// and some of those uploads may be in flight.
    pub(super) async fn adopt_extents(&self, ticket: &QueueTicket, first: &mut Manifest) -> Result<(), Failure> {
        let Some(start) = first.entries.first().map(|entry| entry.offsets().start).filter(|start| *start > 0) else {
            return Ok(());
        };
        let partition = ticket.partition();
        let mut objects = match self.calls.list(&keys::partition_directory(partition)).await.map_err(Failure::from) {
            // Uploads need no permission to list, and without it nothing is swept.
            Err(Failure::Refused(_)) => return Ok(()),
            result => result?,
        };

        // The upload of a later leader may be on its way into that leader's manifest.
        objects.retain(|Listed { key, .. }| {
            keys::is_extent(key)
                && keys::base_offset(key).is_some_and(|offset| offset < start)
                && keys::writer_epoch(key).is_some_and(|epoch| epoch <= ticket.leader_epoch())
                && first.garbage.iter().all(|garbage| garbage.entry.key() != key.as_str())
        });
        objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));

        for objects in objects.chunks(CONCURRENT_GETS) {
            for result in join_all(objects.iter().map(|object| self.describe_unlisted(partition, object))).await {
                match result.map_err(Failure::from) {
                    Ok(extent) => first.garbage.push(Garbage { due_ms: None, entry: Entry::Extent(extent) }),
                    Err(Failure::Corrupt(cause) | Failure::Refused(cause)) => {
                        tracing::warn!(
                            "An extent that no manifest lists is not kept for earlier restore points: {cause}"
                        );
                    }
                    Err(failure) => return Err(failure),
                }
            }
        }
        Ok(())
    }

    async fn describe_unlisted(&self, partition: &RemotePartition, object: &Listed) -> Result<Extent, ReadError> {
        let (key, size_bytes) = (&object.key, object.size_bytes);
        let trailer = (size_bytes > TRAILER_BYTES).then(|| size_bytes - TRAILER_BYTES..size_bytes);
        let (footer, _) = self.get_checked(key, trailer, |bytes| extent::decode_trailer(&bytes)).await?;
        let bytes = self.get_span(key, footer).await?;
        Ok(extent::describe(partition, key, footer, &bytes).map_err(|error| corrupt(key, error))?)
    }
}
