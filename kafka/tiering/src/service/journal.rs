//! Writes, reads and deletes the objects of the backup journal.

use super::load::{ReadError, corrupt};
use super::{Inner, Service};
use crate::format::journal::{self, TRAILER_BYTES};
use crate::journal::{Footer, Index, JournalRequest, NewObject, Newest, Piece, StreamId, Survey, Writer};
use crate::keys;
use crate::request::{Failure, RemotePartition, Response};
use futures_util::future::try_join_all;
use records::batch::iter_batches;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// How many footers are read at once.
const CONCURRENT_FOOTERS: usize = 32;

/// The same for garbage collection, which wastes the reads beyond the first object that is needed.
const CONCURRENT_CANDIDATES: usize = 8;

/// A journal object in a listing.
pub(super) struct ListedObject {
    pub(super) key: String,
    pub(super) name: (StreamId, u64),
    pub(super) size_bytes: u64,
    /// Since when only earlier restore points have needed it.
    pub(super) retired_ms: Option<i64>,
}

/// The objects of each stream, in order.
pub(super) type Streams = BTreeMap<StreamId, Vec<ListedObject>>;

pub(super) enum Loaded {
    Footer(Footer),
    /// The object was deleted after the listing.
    Gone,
    Damaged(String),
}

/// What one garbage collection knows.
struct Evidence {
    newest: Newest,
    /// From manifests; `i64::MAX` for a purged topic.
    tiered_ends: BTreeMap<RemotePartition, i64>,
}

impl Service {
    /// Reads all footers of a cluster's journal. Read the manifests afterwards, for [`Index::plan`].
    pub async fn read_journal_index(&self, cluster_id: &str) -> Result<Index, Failure> {
        Ok(self.read_journal(cluster_id, 0).await?.0)
    }

    /// The sequence of the newest object in each stream of a cluster's journal. It rises while a broker writes.
    pub async fn read_journal_ends(&self, cluster_id: &str) -> Result<Vec<(StreamId, u64)>, Failure> {
        let streams = self.0.list_journal(cluster_id).await?;
        Ok(streams.values().filter_map(|objects| Some(objects.last()?.name)).collect())
    }

    /// The verified batches of a piece. `None` if a running cluster has deleted its object; a plan with a newer index and
    /// manifest then has the records elsewhere.
    pub async fn read_journal_piece(&self, piece: &Piece) -> Result<Option<Vec<u8>>, Failure> {
        match self.0.get_span(&piece.key, piece.span).await {
            Ok(section) => batches_of(piece, &section).map(Some),
            Err(ReadError::Missing(_)) => Ok(None),
            Err(ReadError::Failed(failure)) => Err(failure),
        }
    }
}

/// The batches of a piece, from its verified section.
pub(super) fn batches_of(piece: &Piece, section: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut batches = Vec::with_capacity(section.len());
    for batch in iter_batches(section) {
        let batch = batch.map_err(|error| Failure::Corrupt(format!("object {} is invalid: {error}", piece.key)))?;
        if batch.next_offset() > piece.offsets.start && batch.base_offset() < piece.offsets.end {
            batches.extend_from_slice(batch.bytes());
        }
    }
    Ok(batches)
}

impl Inner {
    pub(super) async fn handle_journal(self: &Rc<Self>, request: JournalRequest) -> Result<Response, Failure> {
        match request {
            JournalRequest::Survey(cluster_id) => self.survey_journal(&cluster_id).await.map(Response::Survey),
            JournalRequest::Write(cluster_id, object) => {
                self.write_journal(&cluster_id, object).await.map(|()| Response::Done)
            }
            JournalRequest::Collect { cluster_id, overdue_before_ms } => {
                let stream_count = self.collect_journal(&cluster_id, overdue_before_ms).await?;
                Ok(Response::Collected { stream_count })
            }
        }
    }

    async fn survey_journal(&self, cluster_id: &str) -> Result<Survey, Failure> {
        let journal = self.list_whole_journal(cluster_id).await?;
        let number = journal.streams.keys().next_back().map_or(0, |last| last.number.saturating_add(1));
        let progress = self.newest_progress(&journal.into_live()).await?.into_vec();
        Ok(Survey { new_stream: StreamId { number, random: self.calls.random() }, progress })
    }

    async fn write_journal(self: &Rc<Self>, cluster_id: &Arc<str>, object: NewObject) -> Result<(), Failure> {
        self.require_probe(cluster_id).await?;
        let key = keys::journal_object(cluster_id, object.stream, object.sequence);
        let bytes = journal::encode(object)
            .map_err(|error| Failure::Corrupt(format!("journal object {key} was not uploaded: {error}")))?;
        Ok(self.calls.put(&key, bytes.into()).await?)
    }

    /// Returns the number of streams. What it deletes stays unneeded for good, so any number of shards may do this at once.
    async fn collect_journal(&self, cluster_id: &str, overdue_before_ms: i64) -> Result<usize, Failure> {
        let streams = self.list_journal(cluster_id).await?;
        for (_, unneeded) in self.find_unneeded(&streams, overdue_before_ms).await? {
            self.calls.delete(&Vec::from_iter(unneeded.iter().map(|object| object.key.clone()))).await?;
        }
        Ok(streams.len())
    }

    /// The objects of each stream that the latest state does not need, in order.
    pub(super) async fn find_unneeded<'a>(
        &self,
        streams: &'a Streams,
        overdue_before_ms: i64,
    ) -> Result<Vec<(StreamId, Vec<&'a ListedObject>)>, Failure> {
        let mut evidence = Evidence { newest: self.newest_progress(streams).await?, tiered_ends: BTreeMap::new() };
        let mut unneeded = Vec::new();
        for (stream, objects) in streams {
            unneeded.push((*stream, self.search_stream(objects, &mut evidence, overdue_before_ms).await?));
        }
        Ok(unneeded)
    }

    /// Objects become unneeded roughly in order. One that is overdue, as for a deleted topic, must not keep the later ones.
    async fn search_stream<'a>(
        &self,
        objects: &'a [ListedObject],
        evidence: &mut Evidence,
        overdue_before_ms: i64,
    ) -> Result<Vec<&'a ListedObject>, Failure> {
        let (newest_name, mut unneeded) = (objects.last().map(|object| object.name), Vec::new());
        for candidates in objects.chunks(CONCURRENT_CANDIDATES) {
            let footers = try_join_all(candidates.iter().map(|object| self.load_footer(object))).await?;
            let mut is_done = false;
            for (object, loaded) in candidates.iter().zip(footers) {
                // Nothing shows what a damaged object holds, so it is left to the operator.
                let Loaded::Footer(footer) = loaded else { continue };
                let is_needed = self.has_needed_sections(&footer, evidence).await?
                    || (Some(object.name) == newest_name && self.has_needed_progress(&footer, evidence).await?);
                if is_needed {
                    is_done |= footer.written_ms >= overdue_before_ms;
                } else {
                    unneeded.push(object);
                }
            }
            if is_done {
                break;
            }
        }
        Ok(unneeded)
    }

    async fn has_needed_sections(&self, footer: &Footer, evidence: &mut Evidence) -> Result<bool, Failure> {
        for section in &footer.sections {
            let writer = Writer { leader_epoch: section.leader_epoch, stream: footer.stream };
            // A partition without a leader has no current footer, and neither has a deleted topic.
            if !evidence.newest.covers(&section.partition, writer, section.offsets.end)
                && self.tiered_end(&section.partition, evidence).await? < section.offsets.end
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_needed_progress(&self, footer: &Footer, evidence: &mut Evidence) -> Result<bool, Failure> {
        for progress in &footer.progress {
            if !evidence.newest.supersedes(progress) && self.tiered_end(&progress.partition, evidence).await? < i64::MAX
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn tiered_end(&self, partition: &RemotePartition, evidence: &mut Evidence) -> Result<i64, Failure> {
        if let Some(end) = evidence.tiered_ends.get(partition) {
            return Ok(*end);
        }
        let end = match self.fetch_manifest(partition).await {
            Ok(stored) if stored.manifest.is_deleted => i64::MAX,
            Ok(stored) => stored.manifest.offsets.end,
            Err(Failure::Corrupt(_)) => 0,
            Err(failure) => return Err(failure),
        };
        evidence.tiered_ends.insert(partition.clone(), end);
        Ok(end)
    }

    /// The objects that are not retired.
    pub(super) async fn list_journal(&self, cluster_id: &str) -> Result<Streams, Failure> {
        Ok(self.list_whole_journal(cluster_id).await?.into_live())
    }

    /// Without a stream's footer, its partitions are journaled again and its objects stay longer. Neither loses records.
    async fn newest_progress(&self, streams: &Streams) -> Result<Newest, Failure> {
        let objects = Vec::from_iter(streams.values().filter_map(|objects| objects.last()));
        let mut newest = Newest::default();
        for objects in objects.chunks(CONCURRENT_FOOTERS) {
            for loaded in try_join_all(objects.iter().map(|object| self.load_footer(object))).await? {
                match loaded {
                    Loaded::Footer(footer) => newest.add(footer.progress),
                    Loaded::Gone => {}
                    Loaded::Damaged(problem) => tracing::warn!("Ignoring a part of the backup journal: {problem}"),
                }
            }
        }
        Ok(newest)
    }

    pub(super) async fn load_footer(&self, object: &ListedObject) -> Result<Loaded, Failure> {
        match self.read_footer(object).await {
            Ok(footer) => Ok(Loaded::Footer(footer)),
            Err(ReadError::Missing(_)) => Ok(Loaded::Gone),
            Err(ReadError::Failed(Failure::Corrupt(problem))) => Ok(Loaded::Damaged(problem)),
            Err(ReadError::Failed(failure)) => Err(failure),
        }
    }

    async fn read_footer(&self, object: &ListedObject) -> Result<Footer, ReadError> {
        let ListedObject { key, name, size_bytes, .. } = object;
        let trailer = size_bytes.saturating_sub(TRAILER_BYTES)..(*size_bytes).max(1);
        let read = async || -> Result<Footer, ReadError> {
            let decode = |bytes: Vec<u8>| journal::decode_trailer(&bytes, *size_bytes);
            let (span, _) = self.get_checked(key, Some(trailer.clone()), decode).await?;
            let bytes = self.get_span(key, span).await?;
            Ok(Footer::decode(&bytes, span.position, *name).map_err(|error| corrupt(key, error))?)
        };

        // The trailer has no checksum of its own, so damage on its way may show only in the footer.
        match read().await {
            Err(ReadError::Failed(Failure::Corrupt(_))) => read().await,
            result => result,
        }
    }
}
