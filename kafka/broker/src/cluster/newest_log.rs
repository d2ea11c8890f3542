//! The search for the newest metadata log, between `ringlog cluster recover` and the first election of the surviving
//! controller (the *survivor*).
//!
//! Every node that runs sends Fetch requests, which say where its log ends. Of two logs, the one with the greater end
//! contains every committed record of the other. Brokers cannot be fetched from, so the node with the newest log is
//! asked to send its metadata, as a snapshot.
//!
//! Each [`MetadataChunk`] of that snapshot is a [tagged field](protocol::internal::tags::METADATA_CHUNK) of a
//! FetchSnapshot request without topics:
//!
//! ```text
//! node id i32 | epoch i32 | end offset i64 | position i64 | size i64 | bytes        big-endian
//! ```

use crate::io::Timer;
use crate::metadata::recovery::Recovery;
use protocol::internal::tags;
use protocol::messages::FetchSnapshotRequest;
use protocol::{DecodeError, EncodeError, Reader, Writer};
use raft::OffsetAndEpoch;
use raft::limits::SNAPSHOT_BYTES_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// The minimum duration of the search in milliseconds, so that running nodes that the survivor does not know can
/// connect.
const SEARCH_MS_MIN: u64 = 3_000;
/// After this many milliseconds of silence, a node or its transfer counts as interrupted.
const SILENCE_MS: u64 = 5_000;
/// A node that has uploaded nothing this many milliseconds after it was first asked to is skipped: it runs Kafka or a
/// release before 0.4.
const UPLOAD_START_TIMEOUT_MS: u64 = 15_000;
/// The fields of a FetchSnapshot request without topics, before its count of tagged fields.
const FIXED_BYTES: usize = 9;

/// Calling order: [`Search::handle_fetch`] and [`Search::handle_chunk`] until [`Search::is_over`]. Each complete
/// snapshot is followed by [`Search::adopt`] or [`Search::skip_node`].
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) recovery: Recovery,
    awaited: BTreeSet<i32>,
    log_ends: BTreeMap<i32, NodeLogEnd>,
    /// The nodes whose metadata cannot be obtained.
    skipped_nodes: BTreeSet<i32>,
    incoming: Option<Incoming>,
    earliest_end_ms: u64,
}

#[derive(Debug)]
struct NodeLogEnd {
    end: OffsetAndEpoch,
    last_ms: u64,
    /// When the node was first asked for its metadata without uploading any since.
    asked_ms: u64,
}

#[derive(Debug)]
struct Incoming {
    node: i32,
    end: OffsetAndEpoch,
    bytes: Vec<u8>,
    last_ms: u64,
}

/// A part of the snapshot of a node whose log ends at `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MetadataChunk<'a> {
    pub(crate) node: i32,
    pub(crate) end: OffsetAndEpoch,
    pub(crate) position: u64,
    pub(crate) size_bytes: u64,
    pub(crate) bytes: &'a [u8],
}

/// The result of handling a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    Unwanted,
    Partial,
    Complete(Vec<u8>),
}

impl Search {
    pub(crate) fn new(recovery: Recovery, awaited: BTreeSet<i32>, now_ms: u64) -> Search {
        let (log_ends, skipped_nodes) = (BTreeMap::new(), BTreeSet::new());
        Search { recovery, awaited, log_ends, skipped_nodes, incoming: None, earliest_end_ms: now_ms + SEARCH_MS_MIN }
    }

    /// Returns whether the node is to send its metadata.
    pub(crate) fn handle_fetch(&mut self, node: i32, end: OffsetAndEpoch, now_ms: u64) -> bool {
        self.incoming.take_if(|it| now_ms > it.last_ms + SILENCE_MS);
        let asked_ms = self.log_ends.get(&node).filter(|it| now_ms <= it.last_ms + SILENCE_MS).map(|it| it.asked_ms);
        self.log_ends.insert(node, NodeLogEnd { end, last_ms: now_ms, asked_ms: now_ms });
        if self.incoming.is_some() || !self.is_wanted(node, end) {
            return false;
        }

        let asked_ms = asked_ms.unwrap_or(now_ms);
        if now_ms > asked_ms + UPLOAD_START_TIMEOUT_MS {
            tracing::warn!(
                "node {node} has newer metadata but does not upload it; uploading needs release 0.4 or later"
            );
            self.skip_node(node);
            return false;
        }
        self.log_ends.insert(node, NodeLogEnd { end, last_ms: now_ms, asked_ms });
        true
    }

    pub(crate) fn handle_chunk(&mut self, chunk: MetadataChunk<'_>, now_ms: u64) -> Received {
        let MetadataChunk { node, end, position, size_bytes, bytes } = chunk;
        if !self.is_wanted(node, end) || size_bytes > SNAPSHOT_BYTES_MAX {
            return Received::Unwanted;
        }
        if position == 0 && self.incoming.as_ref().is_none_or(|it| it.node == node || it.end < end) {
            self.incoming = Some(Incoming { node, end, bytes: Vec::new(), last_ms: now_ms });
        }
        let continues = |it: &mut Incoming| (it.node, it.end, it.bytes.len() as u64) == (node, end, position);
        let Some(mut incoming) = self.incoming.take_if(continues) else { return Received::Unwanted };

        incoming.bytes.extend(bytes);
        self.log_ends.values_mut().for_each(|it| it.asked_ms = now_ms);
        if incoming.bytes.len() as u64 >= size_bytes {
            return Received::Complete(incoming.bytes);
        }
        self.incoming = Some(Incoming { last_ms: now_ms, ..incoming });
        Received::Partial
    }

    /// The survivor's log has been replaced. Its new metadata may name more nodes.
    pub(crate) fn adopt(&mut self, recovery: Recovery, awaited: BTreeSet<i32>) {
        (self.recovery, self.awaited) = (recovery, awaited);
    }

    pub(crate) fn skip_node(&mut self, node: i32) {
        self.skipped_nodes.insert(node);
    }

    /// The nodes that have not sent a Fetch yet, or that have newer metadata and have yet to upload it.
    pub(crate) fn missing(&self) -> Vec<i32> {
        let not_reported = self.awaited.iter().filter(|id| !self.log_ends.contains_key(*id));
        not_reported.chain(self.newer().map(|(id, _)| id)).copied().collect()
    }

    pub(crate) fn is_over(&self, timer: &mut Timer) -> bool {
        timer.is_due(self.earliest_end_ms) && self.missing().is_empty()
    }

    fn newer(&self) -> impl Iterator<Item = (&i32, &NodeLogEnd)> {
        self.log_ends.iter().filter(|(id, it)| self.recovery.lacks(it.end) && !self.skipped_nodes.contains(*id))
    }

    fn is_wanted(&self, node: i32, end: OffsetAndEpoch) -> bool {
        self.newer().any(|(id, it)| (*id, it.end) == (node, end)) && self.newer().all(|(_, it)| it.end <= end)
    }
}

impl<'a> MetadataChunk<'a> {
    /// Writes the body of its request.
    pub(crate) fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let field: [&[u8]; 6] = [
            &self.node.to_be_bytes(),
            &self.end.epoch.to_be_bytes(),
            &self.end.offset.to_be_bytes(),
            &self.position.to_be_bytes(),
            &self.size_bytes.to_be_bytes(),
            self.bytes,
        ];
        let mut plain = Writer::new();
        FetchSnapshotRequest::default().encode(&mut plain, version)?;
        let mut body = plain.as_bytes().to_vec();
        tags::append(tags::METADATA_CHUNK, &mut body, FIXED_BYTES, &field.concat());
        writer.put_encoded(&body);
        Ok(())
    }

    /// Reads the body of a FetchSnapshot request without topics.
    pub(crate) fn decode(body: &mut Reader<'a>) -> Result<Option<MetadataChunk<'a>>, DecodeError> {
        let Some(mut field) = tags::find(tags::METADATA_CHUNK, body, FIXED_BYTES)? else { return Ok(None) };
        let (node, end) = (field.i32()?, OffsetAndEpoch { epoch: field.i32()?, offset: field.i64()? });
        let (position, size_bytes) = (field.i64()?.cast_unsigned(), field.i64()?.cast_unsigned());
        let rest = field.remaining();
        Ok(Some(MetadataChunk { node, end, position, size_bytes, bytes: field.take(rest)? }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(offset: i64) -> OffsetAndEpoch {
        OffsetAndEpoch { epoch: 1, offset }
    }

    fn recovery(offset: i64) -> Recovery {
        Recovery { included: end(offset), first_epoch: 1001, ..Recovery::default() }
    }

    fn chunk(node: i32, offset: i64, position: u64) -> MetadataChunk<'static> {
        MetadataChunk { node, end: end(offset), position, size_bytes: 4, bytes: b"ab" }
    }

    fn is_over(search: &Search, now_ms: u64) -> bool {
        search.is_over(&mut Timer { now_ms, wake_ms: u64::MAX })
    }

    #[test]
    fn the_newest_log_is_taken_from_one_node_at_a_time() {
        let mut search = Search::new(recovery(10), [4, 5, 6, 7].into(), 0);
        let asked =
            [(4, 10), (5, 30), (6, 20), (7, 30)].map(|(node, offset)| search.handle_fetch(node, end(offset), 0));
        assert_eq!(asked, [false, true, false, true]);

        assert_eq!(search.handle_chunk(chunk(6, 20, 0), 0), Received::Unwanted);
        assert_eq!(search.handle_chunk(chunk(5, 30, 0), 0), Received::Partial);
        assert_eq!(search.handle_chunk(chunk(7, 30, 0), 0), Received::Unwanted);
        assert_eq!(search.handle_chunk(chunk(5, 30, 2), 0), Received::Complete(b"abab".to_vec()));

        search.adopt(recovery(30), [4, 5, 8].into());
        assert_eq!(search.missing(), [8]);
        search.handle_fetch(8, end(0), 0);
        assert!(!is_over(&search, 0) && is_over(&search, SEARCH_MS_MIN));
    }

    #[test]
    fn the_search_waits_for_a_stopped_node_but_skips_one_that_never_uploads() {
        let mut search = Search::new(recovery(10), BTreeSet::new(), 0);
        assert!(search.handle_fetch(4, end(20), 0));
        assert!(search.handle_fetch(4, end(20), 60_000));
        assert!(!is_over(&search, 60_000));

        for now_ms in (61_000..80_000).step_by(1_000) {
            search.handle_fetch(4, end(20), now_ms);
        }
        assert!(is_over(&search, 80_000));
    }

    #[test]
    fn a_chunk_round_trips_in_a_valid_request() {
        let (chunk, mut writer) = (MetadataChunk { bytes: &[7; 300], ..chunk(5, 30, 2) }, Writer::new());
        chunk.encode(&mut writer, 1).unwrap();
        assert_eq!(MetadataChunk::decode(&mut Reader::new(writer.as_bytes())), Ok(Some(chunk)));
        assert!(FetchSnapshotRequest::decode(&mut Reader::new(writer.as_bytes()), 1).unwrap().topics.is_empty());
    }
}
