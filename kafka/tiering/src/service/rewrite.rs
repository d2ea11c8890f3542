//! Rewrites: the upload of a compacted extent, and the replacement of older ones with it.

use super::Inner;
use super::queue::QueueTicket;
use crate::format::extent::{self, Encoded};
use crate::keys;
use crate::manifest::Manifest;
use crate::request::{Failure, NewExtent};
use crate::summary::Summary;
use std::cell::RefCell;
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
        let key = keys::extent(partition, extent.offsets.start, ticket.leader_epoch(), self.calls.random());
        let Encoded { object, extent, .. } = extent::encode(partition, key.clone(), extent, now_ms)
            .map_err(|error| Failure::Corrupt(format!("extent {key} was not uploaded: {error}")))?;

        let dropped_pages = RefCell::new(Vec::new());
        let replace = async |manifest: &mut Manifest| {
            let extents = self.extents_around(manifest, extent.offsets.end).await?;
            dropped_pages.borrow_mut().extend(manifest.unpage(extent.offsets.end, extents));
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
}
