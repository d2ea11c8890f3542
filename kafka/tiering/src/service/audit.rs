//! Carries out [audits](crate::audit). Only that of the journal lists the bucket, since a listing costs as much as a write.

use super::journal::Loaded;
use super::load::{ReadError, corrupt};
use super::restore_point::WRONG_PASSWORD;
use super::{Inner, Service};
use crate::audit::{Audit, Audited, Damage, DamageKind, EXTENTS_PER_STEP, PointState};
use crate::backup::Cipher;
use crate::format::{self, extent::Section};
use crate::journal::{Progress, Writer};
use crate::keys;
use crate::manifest::{Entry, Extent};
use crate::request::{Failure, RemotePartition};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The offsets of each writer's runs for which no section has been found yet.
type Unseen = BTreeMap<(RemotePartition, Writer), Vec<Range<i64>>>;

impl Service {
    /// Damage is a result. It fails only if the bucket does.
    pub(crate) async fn audit(&self, audit: Audit) -> Result<Audited, Failure> {
        match audit {
            Audit::Extents { partition, from, min_sequence, round, suspects } => {
                self.0.audit_extents(&partition, from, min_sequence, round, &suspects).await
            }
            Audit::Journal { directory, progress } => self.0.audit_journal(&directory, progress).await,
            Audit::RestorePoint { directory, ciphers } => {
                self.audit_point(&directory, &ciphers).await.map(Audited::RestorePoint)
            }
        }
    }

    async fn audit_point(&self, cluster_id: &str, ciphers: &[Arc<dyn Cipher>]) -> Result<PointState, Failure> {
        // If the head can be read, a refusal concerns one object, such as an archived one.
        self.read_backup_head(cluster_id).await?;
        for cipher in ciphers {
            match self.read_backup(cluster_id, &**cipher).await {
                Ok(_) => return Ok(PointState::Intact),
                Err(Failure::Refused(cause)) if cause == WRONG_PASSWORD => {}
                Err(Failure::Corrupt(cause) | Failure::Refused(cause)) => return Ok(PointState::Damaged(cause)),
                Err(failure) => return Err(failure),
            }
        }
        Ok(PointState::WrongPassword)
    }
}

impl Inner {
    async fn audit_extents(
        self: &Rc<Self>,
        partition: &RemotePartition,
        from: i64,
        min_sequence: u64,
        round: u64,
        suspects: &[i64],
    ) -> Result<Audited, Failure> {
        let of_manifest = |kind, cause| {
            let damage = vec![Damage { kind, offsets: 0..i64::MAX, offset: 0, cause }];
            Ok(Audited::Extents { end: i64::MAX, damage })
        };
        let stored = match self.fetch_manifest(partition).await {
            Err(Failure::Corrupt(cause)) => return of_manifest(DamageKind::CorruptManifest, cause),
            result => result?,
        };
        let manifest = &stored.manifest;
        if manifest.sequence < min_sequence {
            let cause = format!("object {} is missing from the bucket, or outdated", keys::manifest(partition));
            return of_manifest(DamageKind::MissingManifest, cause);
        }

        // Each finding has the key of the entry that led to it.
        let (mut found, mut end) = (Vec::new(), from);
        let mut page: Vec<Extent> = Vec::new();
        for _ in 0..EXTENTS_PER_STEP {
            let Some(entry) = manifest.entries_from(end).first() else { break };
            if page.last().is_none_or(|last| last.offsets.end <= end) {
                match self.read_entry(entry).await {
                    Ok(extents) => page = extents,
                    Err(error) => {
                        end = entry.offsets().end;
                        found.push((
                            entry.key(),
                            damage(DamageKind::Page, entry.key(), entry.offsets(), end - 1, error)?,
                        ));
                        continue;
                    }
                }
            }

            let Some(extent) = page.iter().find(|extent| extent.offsets.end > end) else { break };
            end = extent.offsets.end;
            let offsets = extent.offsets.start.max(manifest.offsets.start)..end;
            let suspect = suspects.iter().copied().find(|offset| offsets.contains(offset));
            if let Err((offset, error)) = self.sample_extent(partition, extent, &offsets, round, suspect).await {
                found.push((entry.key(), damage(DamageKind::Extent, &extent.key, &offsets, offset, error)?));
            }
        }

        // The leader may have removed an entry meanwhile, and deleted its objects.
        if !found.is_empty() {
            let current = self.fetch_manifest(partition).await?;
            found.retain(|(key, damage)| {
                let entry = current.manifest.entries_from(damage.offsets.end - 1).first();
                entry.is_some_and(|entry| entry.key() == *key && entry.offsets().start < damage.offsets.end)
            });
        }
        let end = if manifest.entries_from(end).is_empty() { i64::MAX } else { end };
        Ok(Audited::Extents { end, damage: found.into_iter().map(|(_, damage)| damage).collect() })
    }

    /// A page is read even if it is cached.
    async fn read_entry(self: &Rc<Self>, entry: &Entry) -> Result<Vec<Extent>, ReadError> {
        if let Entry::Page(page) = entry {
            self.get_span(&page.key, page.span).await?;
        }
        self.extents(entry).await
    }

    /// Reads the footer and one block in `offsets`. The producer state goes with the first block. An error has the offset
    /// with which it can be reproduced.
    async fn sample_extent(
        &self,
        partition: &RemotePartition,
        extent: &Extent,
        offsets: &Range<i64>,
        round: u64,
        suspect: Option<i64>,
    ) -> Result<(), (i64, ReadError)> {
        // This release cannot judge these.
        if extent.format_version != format::VERSION || !extent.store.is_empty() {
            return Ok(());
        }
        let at_start = |error: ReadError| (offsets.start, error);
        let footer = self.get_span(&extent.key, extent.footer).await.map_err(at_start)?;
        let section = Section::decode(&footer, partition, extent);
        let section = section.map_err(|error| at_start(corrupt(&extent.key, error).into()))?;

        let blocks = section.blocks_in(offsets.clone());
        let suspect = suspect.and_then(|offset| blocks.iter().position(|block| block.offsets.contains(&offset)));
        let index = suspect.unwrap_or((round % blocks.len().max(1) as u64) as usize);
        if index == 0 {
            self.get_span(&extent.key, section.producers).await.map_err(at_start)?;
        }
        let Some(block) = blocks.get(index) else { return Ok(()) };
        self.get_span(&extent.key, block.span).await.map(drop).map_err(|error| (block.offsets.end - 1, error))
    }

    async fn audit_journal(&self, cluster_id: &str, progress: Vec<Progress>) -> Result<Audited, Failure> {
        let mut unseen = Unseen::new();
        for Progress { partition, runs, .. } in progress {
            for run in runs {
                unseen.entry((partition.clone(), run.writer)).or_default().push(run.offsets);
            }
        }

        // The runs are in the newest objects of their streams.
        for (stream, objects) in self.list_journal(cluster_id).await? {
            for object in objects.iter().rev() {
                if unseen.keys().all(|(_, writer)| writer.stream != stream) {
                    break;
                }
                let footer = match self.load_footer(object).await {
                    Ok(Loaded::Footer(footer)) => footer,
                    // The listing has succeeded, so a refusal concerns this object.
                    Ok(_) | Err(Failure::Refused(_)) => continue,
                    Err(failure) => return Err(failure),
                };
                let sampled = self.calls.random() % footer.sections.len().max(1) as u64;
                for (index, section) in (0..).zip(footer.sections) {
                    let id = (section.partition, Writer { leader_epoch: section.leader_epoch, stream });
                    if unseen.contains_key(&id)
                        && (index != sampled || self.is_intact(&object.key, section.span).await?)
                    {
                        mark_seen(&mut unseen, &id, &section.offsets);
                    }
                }
            }
        }

        // A collection may have deleted what an extent has got meanwhile.
        let mut lacking = Vec::new();
        for ((partition, _), ranges) in unseen {
            let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else { continue };
            let tiered_end = match self.fetch_manifest(&partition).await {
                Ok(stored) if stored.manifest.is_deleted => i64::MAX,
                Ok(stored) => stored.manifest.offsets.end,
                Err(Failure::Corrupt(_)) => 0,
                Err(failure) => return Err(failure),
            };
            lacking.extend((tiered_end < last.end).then(|| (partition, first.start.max(tiered_end)..last.end)));
        }
        Ok(Audited::Journal(lacking))
    }

    async fn is_intact(&self, key: &str, span: format::Span) -> Result<bool, Failure> {
        match self.get_span(key, span).await.map_err(Failure::from) {
            Err(Failure::Corrupt(_) | Failure::Refused(_)) => Ok(false),
            result => result.map(|_| true),
        }
    }
}

/// Fails if the error is the bucket's, not the object's. The manifest was just read, so a refusal is the object's.
fn damage(kind: DamageKind, key: &str, offsets: &Range<i64>, offset: i64, error: ReadError) -> Result<Damage, Failure> {
    let (kind, cause) = match error {
        ReadError::Missing(key) => (kind, format!("object {key} is missing from the bucket")),
        ReadError::Failed(Failure::Corrupt(cause)) => (kind, cause),
        ReadError::Failed(Failure::Refused(cause)) => {
            (DamageKind::Refused, format!("object {key} cannot be read: {cause}"))
        }
        ReadError::Failed(failure) => return Err(failure),
    };
    Ok(Damage { kind, offsets: offsets.clone(), offset: offset.min(offsets.end - 1), cause })
}

fn mark_seen(unseen: &mut Unseen, id: &(RemotePartition, Writer), seen: &Range<i64>) {
    let Some(ranges) = unseen.get_mut(id) else { return };
    let parts = ranges.iter().flat_map(|it| [it.start..it.end.min(seen.start), it.start.max(seen.end)..it.end]);
    *ranges = parts.filter(|part| !part.is_empty()).collect();
    if ranges.is_empty() {
        unseen.remove(id);
    }
}
