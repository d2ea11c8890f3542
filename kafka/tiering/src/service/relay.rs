//! Carries out a node's [relay tasks](crate::relay). All shards add to one object, and share each download, so the
//! number of requests depends on neither shards nor partitions.

use super::Inner;
use super::cache::Loads;
use crate::bucket::BucketError;
use crate::relay::{
    self, LIFETIME_MS, Location, OBJECT_BYTES, ObjectId, Piece, RelayReply, RelayTask, SWEEP_AGE_MS, Section, Terms,
};
use crate::request::Failure;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, LocalBoxFuture, WeakShared, abortable, try_join_all};
use records::crc::crc32c;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// How long a section stays in the cache. Its readers come within one round of replication.
const CACHE_MS: u64 = 3_000;

/// After a pause, an object collects pieces for this part of a window. Producers that waited for the last one come together.
const LINGER_DIVISOR: u64 = 5;

/// The location of each piece of an object, and its size.
type Uploaded = Result<Rc<(Vec<Location>, u64)>, Failure>;

pub(super) struct Relay {
    offered: Cell<Meter>,
    open: RefCell<Option<OpenObject>>,
    /// The earliest time at which the next object may be closed before it is full.
    next_close_ms: Cell<u64>,
    /// The keys of this process's objects with the times of their deletion, in order. A failed PUT may have left one too.
    to_delete: RefCell<VecDeque<(u64, String)>>,
    cache: RefCell<SectionCache>,
    loads: Loads<Section, Result<Bytes, Failure>>,
}

/// The object that collects pieces.
struct OpenObject {
    pieces: Rc<RefCell<Vec<Piece>>>,
    size_bytes: usize,
    /// Ends its window early.
    close: AbortHandle,
    /// The tasks that wait for it drive its upload.
    uploaded: WeakShared<LocalBoxFuture<'static, Uploaded>>,
}

/// The bytes that were offered in the current and the previous second.
#[derive(Clone, Copy, Default)]
struct Meter {
    second: u64,
    current_bytes: u64,
    previous_bytes: u64,
}

#[derive(Default)]
struct SectionCache {
    by_section: BTreeMap<Section, Bytes>,
    /// With the time of their insertion, oldest first.
    order: VecDeque<(u64, Section)>,
    size_bytes: usize,
}

impl Relay {
    pub(super) fn new() -> Relay {
        let (offered, open, next_close_ms, to_delete, cache) = Default::default();
        Relay { offered, open, next_close_ms, to_delete, cache, loads: Loads::new() }
    }
}

impl Inner {
    pub(super) async fn relay(self: Rc<Self>, terms: Terms, task: RelayTask) -> Result<RelayReply, Failure> {
        match task {
            RelayTask::Upload(pieces) => self.upload_pieces(terms, pieces).await,
            RelayTask::Download(locations) => self.download_pieces(&terms, &locations).await,
            RelayTask::Collect => self.collect_objects().await,
            RelayTask::Sweep => self.sweep_objects(&terms).await,
        }
    }

    async fn upload_pieces(self: Rc<Self>, terms: Terms, pieces: Vec<Piece>) -> Result<RelayReply, Failure> {
        let (count, size_bytes) = (pieces.len(), pieces.iter().map(|piece| piece.bytes.len()).sum::<usize>());
        assert!(count == 1 || size_bytes <= OBJECT_BYTES, "{count} pieces of {size_bytes} bytes");
        let offered = self.relay.offered.get().add(size_bytes as u64, self.calls.now_ms());
        self.relay.offered.set(offered);
        if offered.current_bytes.max(offered.previous_bytes) < terms.bytes_per_s_min {
            return Ok(RelayReply::TooLittle);
        }

        let open = self.relay.open.take().and_then(|open| Some((open.uploaded.upgrade()?, open)));
        let (uploaded, mut open) = open.unwrap_or_else(|| {
            let close_ms = self.relay.next_close_ms.get().max(self.calls.now_ms() + terms.window_ms / LINGER_DIVISOR);
            self.relay.next_close_ms.set(close_ms + terms.window_ms);
            let (window, close) = abortable(self.calls.sleep(close_ms - self.calls.now_ms()));
            let (inner, pieces) = (Rc::clone(&self), Rc::<RefCell<Vec<Piece>>>::default());
            let own = Rc::clone(&pieces);
            let upload = async move {
                _ = window.await;
                inner.relay.open.borrow_mut().take_if(|open| Rc::ptr_eq(&open.pieces, &own));
                inner.upload_object(&terms, own.take()).await
            };
            let upload = upload.boxed_local().shared();
            let Some(uploaded) = upload.downgrade() else { unreachable!("it has not been polled") };
            (upload, OpenObject { pieces, size_bytes: 0, close, uploaded })
        });

        let first = open.pieces.borrow().len();
        open.pieces.borrow_mut().extend(pieces);
        open.size_bytes += size_bytes;
        if open.size_bytes < OBJECT_BYTES {
            self.relay.open.replace(Some(open));
        } else {
            open.close.abort();
        }

        let (locations, object_bytes) = &*uploaded.await?;
        Ok(RelayReply::Uploaded { locations: locations[first..first + count].to_vec(), object_bytes: *object_bytes })
    }

    async fn upload_object(&self, terms: &Terms, pieces: Vec<Piece>) -> Uploaded {
        // The next window counts from now, also if this object was full early.
        self.relay.next_close_ms.set(self.calls.now_ms() + terms.window_ms);
        let object = ObjectId { created_ms: terms.wall_ms, node_id: terms.node_id, random: self.calls.random() };
        let (bytes, locations) = assemble(object, pieces);

        let key = object.key(&terms.cluster_id);
        self.relay.to_delete.borrow_mut().push_back((self.calls.now_ms() + LIFETIME_MS, key.clone()));
        self.calls.put_within(&key, bytes.clone(), terms.timeout_ms).await?;

        // This node is usually a replica of what it forwards.
        let mut cache = self.relay.cache.borrow_mut();
        for section in locations.iter().map(Location::section) {
            let range = section.range();
            let bytes = bytes.slice(range.start as usize..range.end as usize);
            cache.insert(section, bytes, self.calls.now_ms(), terms.cache_bytes);
        }
        Ok(Rc::new((locations, bytes.len() as u64)))
    }

    async fn download_pieces(self: Rc<Self>, terms: &Terms, locations: &[Location]) -> Result<RelayReply, Failure> {
        let mut sections = Vec::from_iter(locations.iter().map(Location::section));
        sections.sort_unstable();
        sections.dedup();

        let loads = sections.iter().map(async |section| {
            let cached = self.relay.cache.borrow().by_section.get(section).cloned();
            let bytes = match cached {
                Some(bytes) => bytes,
                None => {
                    let load = Rc::clone(&self).download_section(terms.clone(), *section);
                    self.relay.loads.share(section, load.boxed_local()).await?
                }
            };
            Ok::<_, Failure>((*section, bytes))
        });
        let loaded = BTreeMap::from_iter(try_join_all(loads).await?);
        Ok(RelayReply::Downloaded(locations.iter().map(|it| loaded[&it.section()].slice(it.range())).collect()))
    }

    async fn download_section(self: Rc<Self>, terms: Terms, section: Section) -> Result<Bytes, Failure> {
        let key = section.object.key(&terms.cluster_id);
        let bytes = match self.calls.get_within(&key, section.range(), terms.timeout_ms).await {
            Ok(object) => Bytes::from(object.bytes),
            Err(BucketError::Missing) => {
                let writer = section.object.node_id;
                return Err(Failure::Corrupt(format!(
                    "{key} is missing: check that this broker and broker {writer} have the same bucket"
                )));
            }
            Err(error) => return Err(error.into()),
        };

        let is_intact = crc32c(&bytes) == section.checksum || marks::injected_bug!("relay: skip the checksum");
        if bytes.len() != section.size_bytes as usize || !is_intact {
            marks::reached!("relay: a download was corrupt");
            return Err(Failure::Corrupt(format!("{key} fails its checksum")));
        }
        self.relay.cache.borrow_mut().insert(section, bytes.clone(), self.calls.now_ms(), terms.cache_bytes);
        Ok(bytes)
    }

    async fn collect_objects(&self) -> Result<RelayReply, Failure> {
        let now_ms = self.calls.now_ms();
        self.relay.cache.borrow_mut().evict(now_ms, usize::MAX);
        let next_due = || self.relay.to_delete.borrow_mut().pop_front_if(|(due_ms, _)| *due_ms <= now_ms);
        let due = Vec::from_iter(std::iter::from_fn(next_due).map(|(_, key)| key));

        // What cannot be deleted now is left to the sweep.
        _ = self.calls.delete(&due).await;
        let has_more = !self.relay.to_delete.borrow().is_empty() || !self.relay.cache.borrow().order.is_empty();
        Ok(RelayReply::Collected { has_more })
    }

    async fn sweep_objects(&self, terms: &Terms) -> Result<RelayReply, Failure> {
        let listed = self.calls.list(&relay::directory(&terms.cluster_id)).await?;
        let is_old = |key: &String| {
            ObjectId::parse(&terms.cluster_id, key)
                .is_some_and(|it| it.created_ms.abs_diff(terms.wall_ms) > SWEEP_AGE_MS)
        };
        let old = Vec::from_iter(listed.into_iter().map(|it| it.key).filter(is_old));
        if !old.is_empty() {
            marks::reached!("relay: a sweep found old objects");
        }
        self.calls.delete(&old).await?;
        Ok(RelayReply::Collected { has_more: false })
    }
}

/// Lays the pieces out by their readers. The locations are in the order of `pieces`.
fn assemble(object: ObjectId, pieces: Vec<Piece>) -> (Bytes, Vec<Location>) {
    let mut bytes = Vec::with_capacity(pieces.iter().map(|piece| piece.bytes.len()).sum());
    let mut locations = vec![None; pieces.len()];
    let mut pieces = Vec::from_iter(pieces.into_iter().enumerate());
    pieces.sort_by_key(|(_, piece)| piece.readers);

    for members in pieces.chunk_by(|(_, one), (_, other)| one.readers == other.readers) {
        let start = bytes.len();
        members.iter().for_each(|(_, piece)| bytes.extend_from_slice(&piece.bytes));
        let (size_bytes, checksum) = ((bytes.len() - start) as u32, crc32c(&bytes[start..]));
        let section = Section { object, position: start as u32, size_bytes, checksum };

        let mut position = 0;
        for (index, piece) in members {
            locations[*index] = Location::new(section, position, piece.bytes.len() as u32);
            position += piece.bytes.len() as u32;
        }
    }
    let Some(locations) = locations.into_iter().collect() else { unreachable!("the sizes of pieces are bounded") };
    (bytes.into(), locations)
}

impl Meter {
    fn add(self, bytes: u64, now_ms: u64) -> Meter {
        let second = now_ms / 1000;
        match second - self.second {
            0 => Meter { current_bytes: self.current_bytes + bytes, ..self },
            1 => Meter { second, current_bytes: bytes, previous_bytes: self.current_bytes },
            _ => Meter { second, current_bytes: bytes, previous_bytes: 0 },
        }
    }
}

impl SectionCache {
    fn insert(&mut self, section: Section, bytes: Bytes, now_ms: u64, bytes_max: usize) {
        if !self.by_section.contains_key(&section) {
            self.evict(now_ms, bytes_max.saturating_sub(bytes.len()));
            self.size_bytes += bytes.len();
            self.order.push_back((now_ms, section));
            self.by_section.insert(section, bytes);
        }
    }

    fn evict(&mut self, now_ms: u64, bytes_max: usize) {
        while let Some((_, section)) =
            self.order.pop_front_if(|(at_ms, _)| self.size_bytes > bytes_max || *at_ms + CACHE_MS <= now_ms)
        {
            self.size_bytes -= self.by_section.remove(&section).map_or(0, |bytes| bytes.len());
        }
    }
}
