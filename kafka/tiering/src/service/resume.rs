//! The points at which a leader continues its uploads, and at which a follower begins its log.

use super::Inner;
use super::calls::ATTEMPTS;
use super::load::ReadError;
use super::queue::QueueTicket;
use crate::manifest::{Extent, Kept, Manifest, divergence};
use crate::request::{Failure, RemotePartition, Resumed};
use crate::summary::EpochStart;
use records::batch::{NO_TIMESTAMP, iter_batches};
use std::ops::Range;
use std::rc::Rc;

impl Inner {
    pub(super) async fn resume(
        self: &Rc<Self>,
        ticket: &QueueTicket,
        log: Range<i64>,
        epochs: &[EpochStart],
    ) -> Result<Resumed, Failure> {
        ticket.wait_for_turn().await;
        let partition = ticket.partition();
        let align = async |manifest: &mut Manifest| {
            if let Some(offset) = divergence(&manifest.offsets, &manifest.epochs, manifest.leader_epoch, &log, epochs) {
                marks::reached!("tiering: a manifest diverged from its leader's log");
                self.set_aside(partition, manifest, offset).await?;
            }
            Ok(())
        };
        let stored = self.update(ticket, None, align).await?;
        let manifest = &stored.manifest;

        // A leader whose log starts above the tiered end cannot continue that producer state.
        if manifest.entries.is_empty() || log.start > manifest.offsets.end {
            return Ok(without_producers(manifest));
        }
        let last = self.extent_from(manifest, manifest.offsets.end - 1).await?;

        // Uploads must not stop for good at a damaged extent. Without its producer state, a follower that starts at a
        // later extent may accept one duplicate per producer, so damage on the way is ruled out first.
        let mut attempt = 1;
        loop {
            match self.state_after(partition, manifest, &last).await.map_err(Failure::from) {
                Err(Failure::Corrupt(_)) if attempt < ATTEMPTS => self.calls.back_off(attempt).await,
                Err(Failure::Corrupt(cause)) => {
                    tracing::error!("Uploads continue without the producer state of their last extent: {cause}");
                    return Ok(without_producers(manifest));
                }
                result => return result,
            }
            attempt += 1;
        }
    }

    pub(super) async fn find_follower_start(
        self: &Rc<Self>,
        partition: &RemotePartition,
        at_least: Option<i64>,
    ) -> Result<Resumed, Failure> {
        let find = async |manifest: &Manifest| {
            if manifest.entries.is_empty() {
                return Ok(without_producers(manifest));
            }
            let mut extent =
                self.extent_from(manifest, at_least.unwrap_or(manifest.offsets.end).saturating_sub(1)).await?;

            // A cut has no producer state, so the end of a later extent is the better start.
            while extent.is_cut && extent.offsets.end < manifest.offsets.end {
                extent = self.extent_from(manifest, extent.offsets.end).await?;
            }
            self.state_after(partition, manifest, &extent).await
        };

        let sequence = self.fetch_manifest(partition).await?.manifest.sequence;
        self.with_manifest(partition, sequence, find).await
    }

    async fn state_after(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        extent: &Extent,
    ) -> Result<Resumed, ReadError> {
        let producers = if extent.is_cut {
            Vec::new()
        } else {
            let section = self.section(partition, extent).await?;
            self.get_span(&extent.key, section.producers).await?
        };
        Ok(Resumed { summary: manifest.summary(), offset: extent.offsets.end, producers })
    }

    pub(super) async fn set_aside(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &mut Manifest,
        offset: i64,
    ) -> Result<(), ReadError> {
        if offset <= manifest.offsets.start {
            manifest.set_all_aside();
            return Ok(());
        }

        let extents = self.extents_around(manifest, offset).await?;
        let kept = match extents.iter().find(|extent| extent.offsets.start < offset && offset < extent.offsets.end) {
            Some(extent) => self.measure_below(partition, extent, offset).await?,
            None => Kept::default(),
        };
        manifest.set_aside_from(offset, &extents, kept);
        Ok(())
    }

    /// The totals of an extent's batches below `offset`. Only the block at the cut is downloaded.
    async fn measure_below(
        self: &Rc<Self>,
        partition: &RemotePartition,
        extent: &Extent,
        offset: i64,
    ) -> Result<Kept, ReadError> {
        let section = self.section(partition, extent).await?;
        let blocks = section.blocks_in(extent.offsets.start..offset);
        let mut kept = Kept { size_bytes: 0, block_count: blocks.len() as u32, max_timestamp: NO_TIMESTAMP };
        let mut add = |size_bytes, max_timestamp: i64| {
            kept.size_bytes = kept.size_bytes.saturating_add(size_bytes);
            kept.max_timestamp = max_timestamp.max(kept.max_timestamp);
        };

        for block in blocks {
            if block.offsets.end <= offset {
                add(block.span.size_bytes, block.max_timestamp);
                continue;
            }
            let batches = self.batches(extent, block).await?;
            for batch in iter_batches(&batches).flatten().take_while(|batch| batch.base_offset() < offset) {
                add(batch.size_bytes() as u64, batch.largest_timestamp());
            }
        }
        Ok(kept)
    }
}

fn without_producers(manifest: &Manifest) -> Resumed {
    Resumed { summary: manifest.summary(), offset: manifest.offsets.end, producers: Vec::new() }
}
