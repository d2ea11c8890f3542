//! Keeps the journal objects that only earlier restore points need, until the window has passed.
//!
//! An object cannot be moved without a copy. So a marker's name says which objects of a stream are *retired*, and since
//! when. A reader of the latest state finds the markers in the same listing, and skips those objects.

use super::Inner;
use super::journal::{ListedObject, Streams};
use crate::journal::StreamId;
use crate::keys::{self, Retirement};
use crate::request::Failure;
use crate::task::Reply;
use bytes::Bytes;

/// A listing of the journal.
pub(super) struct WholeJournal {
    pub(super) streams: Streams,
    markers: Vec<Retirement>,
}

impl WholeJournal {
    /// The streams with objects that are not retired, and only those objects.
    pub(super) fn into_live(mut self) -> Streams {
        self.streams.values_mut().for_each(|objects| objects.retain(|object| object.retired_ms.is_none()));
        self.streams.retain(|_, objects| !objects.is_empty());
        self.streams
    }
}

impl Inner {
    pub(super) async fn list_whole_journal(&self, directory: &str) -> Result<WholeJournal, Failure> {
        let (mut streams, mut markers) = (Streams::new(), Vec::new());
        for listed in self.calls.list(&keys::journal_directory(directory)).await? {
            if let Some(name) = keys::journal_name(directory, &listed.key) {
                let object = ListedObject { key: listed.key, name, size_bytes: listed.size_bytes, retired_ms: None };
                streams.entry(name.0).or_default().push(object);
            } else {
                markers.extend(Retirement::parse(directory, &listed.key));
            }
        }
        streams.values_mut().for_each(|objects| objects.sort_unstable_by_key(|object| object.name));

        // Of two markers for one object the later counts, so that one which lands late changes nothing.
        for marker in &markers {
            let Some(objects) = streams.get_mut(&marker.stream) else { continue };
            let first = objects.partition_point(|object| object.name.1 < *marker.sequences.start());
            for object in objects[first..].iter_mut().take_while(|object| marker.sequences.contains(&object.name.1)) {
                object.retired_ms = object.retired_ms.max(Some(marker.retired_ms));
            }
        }
        Ok(WholeJournal { streams, markers })
    }

    /// Deletes the retired objects that the window has passed. Returns those that are not retired, and whether others remain.
    pub(super) async fn expire_journal(
        &self,
        directory: &str,
        window_start_ms: i64,
    ) -> Result<(Streams, bool), Failure> {
        let journal = self.list_whole_journal(directory).await?;
        let is_expired = |retired_ms: i64| retired_ms <= window_start_ms;
        let objects = journal.streams.values().flatten().filter(|object| object.retired_ms.is_some_and(is_expired));
        self.calls.delete(&Vec::from_iter(objects.map(|object| object.key.clone()))).await?;
        let (expired, kept): (Vec<_>, Vec<_>) = journal.markers.iter().partition(|it| is_expired(it.retired_ms));
        self.calls.delete(&Vec::from_iter(expired.iter().map(|marker| marker.key(directory)))).await?;

        let has_retired = !kept.is_empty();
        Ok((journal.into_live(), has_retired))
    }

    /// Any number of shards may do this at once.
    pub(super) async fn retire_journal(
        &self,
        directory: &str,
        overdue_before_ms: i64,
        now_ms: i64,
        window_start_ms: i64,
    ) -> Result<Reply, Failure> {
        let (streams, mut has_retired) = self.expire_journal(directory, window_start_ms).await?;
        for (stream, unneeded) in self.find_unneeded(&streams, overdue_before_ms).await? {
            for marker in markers_for(stream, &unneeded, now_ms) {
                self.calls.put(&marker.key(directory), Bytes::from_static(b"retired")).await?;
                has_retired = true;
            }
        }
        Ok(Reply::Retired { stream_count: streams.len(), has_retired })
    }
}

/// One for each run of consecutive sequences. A gap may be an object that is needed, or a write that has yet to land.
fn markers_for(stream: StreamId, objects: &[&ListedObject], retired_ms: i64) -> Vec<Retirement> {
    let runs = objects.chunk_by(|object, next| object.name.1 + 1 == next.name.1);
    runs.map(|run| Retirement { stream, sequences: run[0].name.1..=run[run.len() - 1].name.1, retired_ms }).collect()
}
