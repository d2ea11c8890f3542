//! Rewrites: the upload of a compacted or lost extent, and the replacement of older ones with it.

use super::Inner;
use super::queue::QueueTicket;
use crate::format::extent::{self, Encoded};
use crate::keys;
use crate::manifest::Manifest;
use crate::request::{Failure, NewExtent, RemotePartition};
use crate::summary::Summary;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

impl Inner {
    pub(super) async fn rewrite(
        self: &Rc<Self>,
        ticket: &QueueTicket,
        extent: NewExtent,
        now_ms: i64,
    ) -> Result<Summary, Failure> {
        ticket.wait_for_turn().await;
        let partition = ticket.partition();
        let (epoch, now_ms) = self.succession(partition, &extent).await.unwrap_or((ticket.leader_epoch(), now_ms));
        let key = keys::extent(partition, extent.offsets.start, epoch, self.calls.random());
        let Encoded { object, extent, .. } = extent::encode(partition, key.clone(), extent, now_ms)
            .map_err(|error| Failure::Corrupt(format!("extent {key} was not uploaded: {error}")))?;

        let dropped_pages = RefCell::new(Vec::new());
        let replace = async |manifest: &mut Manifest| {
            // Only the replacement of a lost extent begins inside a page.
            let Range { start, end } = extent.offsets;
            let begins_inside = manifest.entries_from(start).first().is_some_and(|it| it.offsets().start < start);
            for offset in begins_inside.then_some(start).into_iter().chain([end]) {
                let extents = self.extents_around(manifest, offset).await?;
                dropped_pages.borrow_mut().extend(manifest.unpage(offset, extents));
            }
            manifest.rewrite(&extent)
        };
        let result = match self.calls.put(&key, object.into()).await {
            Ok(()) => self.update(ticket, self.manifests.get(partition), replace).await,
            Err(error) => Err(error.into()),
        };

        // The sweep spares whatever the manifest turns out to list.
        let mut unused = dropped_pages.into_inner();
        unused.extend(result.is_err().then_some(key));
        if !unused.is_empty() {
            self.schedule_sweep(partition, unused);
        }
        Ok(result?.manifest.summary())
    }

    /// The epoch and the upload time for an exact copy of a listed extent, which is probably lost. They follow its own directly,
    /// so that [earlier restore points](crate::past) use the copy too.
    async fn succession(self: &Rc<Self>, partition: &RemotePartition, new: &NewExtent) -> Option<(i32, i64)> {
        let stored = self.manifests.get(partition)?;
        let old = self.extent_from(&stored.manifest, new.offsets.start).await.ok()?;
        let is_copy = old.offsets == new.offsets && old.size_bytes == new.batches.len() as u64;
        Some((keys::writer_epoch(&old.key).filter(|_| is_copy)?, old.uploaded_ms.saturating_add(1)))
    }
}
