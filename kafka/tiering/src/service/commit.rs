//! Replaces a manifest with a conditional write, and finds out what became of a write whose outcome is unknown.

use super::Inner;
use super::calls::ATTEMPTS;
use super::load::{Stored, corrupt};
use super::queue::QueueTicket;
use crate::bucket::{BucketError, Condition};
use crate::format::Span;
use crate::keys;
use crate::manifest::{Manifest, PageEntry};
use crate::request::{Failure, RemotePartition};
use bytes::Bytes;
use std::rc::Rc;

/// How often a change is planned again because another writer came first. Only one leader writes for long.
const ROUNDS_MAX: u32 = 4;

enum Outcome {
    Written(Rc<Stored>),
    /// The bucket has this manifest instead of the one that the write was based on.
    Overtaken(Rc<Stored>),
}

impl Inner {
    /// Applies `change` to the current manifest, and writes the result if it differs. The caller is first in the queue.
    ///
    /// `cached` saves a read if it is current, which the write's condition verifies.
    pub(super) async fn update(
        self: &Rc<Self>,
        ticket: &QueueTicket,
        cached: Option<Rc<Stored>>,
        change: impl AsyncFn(&mut Manifest) -> Result<(), Failure>,
    ) -> Result<Rc<Stored>, Failure> {
        let (partition, leader_epoch) = (ticket.partition(), ticket.leader_epoch());
        let (mut base, mut may_be_stale) = match cached {
            Some(cached) => (cached, true),
            None => (self.fetch_manifest(partition).await?, false),
        };

        for _ in 0..ROUNDS_MAX {
            if base.manifest.fences(leader_epoch) {
                marks::reached!("tiering: a writer was fenced");
                return Err(Failure::Fenced);
            }

            // Without a write, nothing would verify a cached manifest.
            let mut next = base.manifest.clone();
            let changed = change(&mut next).await;
            if changed.is_err() || next == base.manifest {
                if !may_be_stale {
                    return changed.map(|()| base);
                }
                (base, may_be_stale) = (self.fetch_manifest(partition).await?, false);
                continue;
            }

            if base.manifest.sequence == 0 {
                self.adopt_extents(ticket, &mut next).await?;
            }

            // After a leader's first write, no earlier leader can commit anything. Epoch 0 has no predecessor.
            if base.manifest.leader_epoch < leader_epoch && leader_epoch > 0 {
                self.schedule_sweep(partition, []);
            }
            if !ticket.has_only_appends_so_far() {
                self.give_up_spares(partition, |_| true);
            }
            match self.write(ticket, &base, next).await? {
                Outcome::Written(stored) => {
                    self.give_up_passed_spares(partition, &stored.manifest);
                    self.sweep_if_due(partition, &stored.manifest).await;
                    return Ok(stored);
                }
                Outcome::Overtaken(current) => (base, may_be_stale) = (current, false),
            }
        }
        Err(Failure::Conflict)
    }

    /// Writes `next` as the successor of `base`, after the pages that it needs.
    async fn write(
        self: &Rc<Self>,
        ticket: &QueueTicket,
        base: &Stored,
        mut next: Manifest,
    ) -> Result<Outcome, Failure> {
        let partition = ticket.partition();
        self.require_probe(&partition.topic.cluster_id).await?;
        next.sequence = base.manifest.sequence.saturating_add(1);
        next.leader_epoch = ticket.leader_epoch();
        next.write_id = self.calls.random();

        let mut page_keys = Vec::new();
        let outcome = match self.spill(partition, &mut next, &mut page_keys).await {
            Ok(()) => self.replace(partition, base, next).await,
            Err(failure) => Err(failure),
        };
        if !page_keys.is_empty() && !matches!(outcome, Ok(Outcome::Written(_))) {
            self.schedule_sweep(partition, page_keys);
        }
        outcome
    }

    /// Moves old entries and garbage to pages, and adds the key of each attempted page to `page_keys`.
    pub(super) async fn spill(
        &self,
        partition: &RemotePartition,
        manifest: &mut Manifest,
        page_keys: &mut Vec<String>,
    ) -> Result<(), Failure> {
        loop {
            let of_garbage = || manifest.next_garbage_page().map(|(position, page)| (Some(position), page));
            let Some((garbage_position, page)) = manifest.next_page().map(|page| (None, page)).or_else(of_garbage)
            else {
                break;
            };
            let base_offset = page.extents.first().map_or(0, |extent| extent.offsets.start);
            let key = keys::page(partition, base_offset, manifest.leader_epoch, self.calls.random());
            let bytes = page.encode();
            let Some(entry) = PageEntry::new(key, Span::of(&bytes, 0), 0, &page.extents) else { break };

            page_keys.push(entry.key.clone());
            self.calls.put(&entry.key, bytes.into()).await?;
            match garbage_position {
                Some(position) => manifest.spill_garbage(position, entry),
                None => manifest.spill(entry),
            }
        }
        Ok(())
    }

    /// Every attempt has the same bytes and replaces the same manifest, so at most one of them takes effect.
    async fn replace(&self, partition: &RemotePartition, base: &Stored, next: Manifest) -> Result<Outcome, Failure> {
        let key = keys::manifest(partition);
        next.check().map_err(|error| corrupt(&key, error))?;
        let body = Bytes::from(next.encode());
        let identity = |manifest: &Manifest| (manifest.sequence, manifest.leader_epoch, manifest.write_id);

        let (mut version, mut attempt) = (base.version.clone(), 1);
        loop {
            let condition = version.map_or(Condition::Absent, Condition::Unchanged);
            let error = match self.calls.put_once(&key, body.clone(), condition).await {
                Ok(version) => {
                    let stored = Rc::new(Stored { manifest: next, version: Some(version) });
                    self.cache_manifest(partition, &stored);
                    return Ok(Outcome::Written(stored));
                }
                Err(BucketError::Refused(cause)) => return Err(Failure::Refused(cause)),
                Err(error) => error,
            };

            let current = self.fetch_manifest(partition).await?;
            if identity(&current.manifest) == identity(&next) {
                marks::reached!("tiering: a writer found its own write");
                return Ok(Outcome::Written(current));
            }
            if identity(&current.manifest) != identity(&base.manifest) {
                return Ok(Outcome::Overtaken(current));
            }
            if attempt == ATTEMPTS {
                return Err(error.into());
            }

            self.calls.back_off(attempt).await;
            (version, attempt) = (current.version.clone(), attempt + 1);
        }
    }
}
