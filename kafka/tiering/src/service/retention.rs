//! Total retention: finding the expired extents, and removing them from the manifest.

use super::Inner;
use super::load::ReadError;
use super::queue::QueueTicket;
use crate::manifest::{Garbage, Manifest};
use crate::request::{Failure, RemotePartition};
use crate::summary::{RetentionLimits, Summary};
use std::rc::Rc;

impl Inner {
    pub(super) async fn plan_retention(
        self: &Rc<Self>,
        partition: &RemotePartition,
        limits: RetentionLimits,
    ) -> Result<i64, Failure> {
        // A cached manifest could list extents that have been set aside since.
        let sequence = self.fetch_manifest(partition).await?.manifest.sequence;
        self.with_manifest(partition, sequence, async |manifest| self.retained_start(manifest, limits).await).await
    }

    pub(super) async fn trim(
        self: &Rc<Self>,
        ticket: &QueueTicket,
        log_start: Option<i64>,
        now_ms: i64,
        grace_ms: u64,
    ) -> Result<Summary, Failure> {
        ticket.wait_for_turn().await;
        let partition = ticket.partition();

        let trim = async |manifest: &mut Manifest| {
            if manifest.sequence == 0 {
                return Ok(());
            }
            // Even a trim that removes nothing fences the earlier leaders.
            manifest.leader_epoch = ticket.leader_epoch();

            // The bucket already lists these as garbage, and no manifest takes garbage back. They are deleted before
            // the write that forgets them, so that a crash leaks nothing.
            let due: Vec<Garbage> = manifest.garbage.extract_if(.., |garbage| garbage.is_due(now_ms)).collect();
            self.delete_garbage(partition, &due).await?;

            match log_start {
                Some(log_start) if log_start > manifest.offsets.start => {
                    let extents = self.extents_around(manifest, log_start).await?;
                    manifest.trim(log_start, &extents);
                }
                Some(_) => {}
                None => manifest.clear(),
            }
            if marks::injected_bug!("tiering: delete before the manifest write") {
                self.delete_garbage(partition, &manifest.garbage).await?;
            }
            for garbage in &mut manifest.garbage {
                garbage.due_ms.get_or_insert(now_ms.saturating_add_unsigned(grace_ms));
            }
            Ok(())
        };

        // No condition guards a deletion, and a restore may have claimed the manifest for the sake of its garbage.
        let deletes = |manifest: &Manifest| manifest.garbage.iter().any(|garbage| garbage.is_due(now_ms));
        let cached = self.manifests.get(partition).filter(|cached| !deletes(&cached.manifest));
        Ok(self.update(ticket, cached, trim).await?.manifest.summary())
    }

    async fn retained_start(self: &Rc<Self>, manifest: &Manifest, limits: RetentionLimits) -> Result<i64, ReadError> {
        // The leader has counted the batches above its tiered end as local ones.
        let mut remote_bytes = manifest.summary().size_bytes;
        for entry in manifest.entries_from(limits.tiered_end) {
            for extent in self.extents(entry).await?.iter().filter(|extent| extent.offsets.end > limits.tiered_end) {
                remote_bytes = remote_bytes.saturating_sub(extent.size_bytes);
            }
        }

        let expires = |oldest, remote_bytes| limits.expires(oldest, remote_bytes) && oldest.end <= limits.tiered_end;
        let mut log_start = manifest.offsets.start;
        for entry in &manifest.entries {
            if !expires(entry.oldest(), remote_bytes) {
                break;
            }
            for extent in self.extents(entry).await? {
                if !expires(extent.as_oldest(), remote_bytes) {
                    return Ok(log_start);
                }
                log_start = log_start.max(extent.offsets.end);
                remote_bytes = remote_bytes.saturating_sub(extent.size_bytes);
            }
        }
        Ok(log_start)
    }
}
