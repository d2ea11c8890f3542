//! Verified and cached reads of manifests, pages, footers and blocks.

use super::Inner;
use crate::bucket::{BucketError, Version};
use crate::format::extent::Section;
use crate::format::{self, FormatError, Span};
use crate::keys;
use crate::manifest::{Entry, Extent, Manifest, Page, PageEntry};
use crate::request::{Failure, RemotePartition};
use std::ops::Range;
use std::rc::Rc;

/// A manifest as the bucket had it.
pub(super) struct Stored {
    pub(super) manifest: Manifest,
    /// `None` if the bucket had none.
    pub(super) version: Option<Version>,
}

impl Stored {
    /// The manifest, unless the topic is deleted.
    pub(super) fn live(&self) -> Result<&Manifest, Failure> {
        if self.manifest.is_deleted { Err(Failure::Fenced) } else { Ok(&self.manifest) }
    }
}

/// Identifies a cached page, or a cached section of a footer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ObjectId {
    key: String,
    checksum: u32,
    position: u64,
}

/// Why an object that a manifest lists could not be read.
#[derive(Clone, Debug)]
pub(super) enum ReadError {
    /// This key does not exist. A newer manifest may no longer list it.
    Missing(String),
    Failed(Failure),
}

impl ReadError {
    pub(super) fn of_get(key: &str, error: BucketError) -> ReadError {
        match error {
            BucketError::Missing => ReadError::Missing(key.to_owned()),
            error => ReadError::Failed(error.into()),
        }
    }
}

impl From<Failure> for ReadError {
    fn from(failure: Failure) -> ReadError {
        ReadError::Failed(failure)
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        match error {
            ReadError::Missing(key) => Failure::Corrupt(format!(
                "object {key} is missing from the bucket, although its partition's manifest lists it; \
                 restore it, and check that no lifecycle rule deletes objects"
            )),
            ReadError::Failed(failure) => failure,
        }
    }
}

pub(super) fn corrupt(key: &str, error: FormatError) -> Failure {
    Failure::Corrupt(format!("object {key} in the bucket cannot be used: {error}"))
}

impl Inner {
    /// Reads the manifest from the bucket. It joins no earlier load, which could return an older one.
    pub(super) async fn fetch_manifest(&self, partition: &RemotePartition) -> Result<Rc<Stored>, Failure> {
        let cached_sequence = || self.manifests.get(partition).map(|stored| stored.manifest.sequence);
        let sequence_before = cached_sequence();

        let decode = |bytes: Vec<u8>| Manifest::decode(&bytes, partition);
        let stored = Rc::new(match self.get_checked(&keys::manifest(partition), None, decode).await {
            Ok((manifest, version)) => Stored { manifest, version: Some(version) },
            Err(ReadError::Missing(_)) => Stored { manifest: Manifest::absent(partition), version: None },
            Err(ReadError::Failed(failure)) => return Err(failure),
        });

        // A slow response must not replace a manifest that was written or read in the meantime.
        let sequence_now = cached_sequence();
        if sequence_now == sequence_before || sequence_now <= Some(stored.manifest.sequence) {
            self.cache_manifest(partition, &stored);
        }
        Ok(stored)
    }

    pub(super) fn cache_manifest(&self, partition: &RemotePartition, stored: &Rc<Stored>) {
        self.manifests.insert(partition.clone(), Rc::clone(stored), stored.manifest.memory_bytes());
    }

    /// Runs `read` with a recent manifest, and again with the current one if the first turns out to be stale.
    pub(super) async fn with_manifest<T>(
        self: &Rc<Self>,
        partition: &RemotePartition,
        min_sequence: u64,
        read: impl AsyncFn(&Manifest) -> Result<T, ReadError>,
    ) -> Result<T, Failure> {
        let recent = match self.manifests.get(partition) {
            Some(cached) if cached.manifest.sequence >= min_sequence => cached,
            _ => {
                let (inner, owned) = (Rc::clone(self), partition.clone());
                self.manifest_loads
                    .share(partition, Box::pin(async move { inner.fetch_manifest(&owned).await }))
                    .await?
            }
        };
        if recent.manifest.sequence >= min_sequence {
            match read(recent.live()?).await {
                Err(ReadError::Missing(_) | ReadError::Failed(Failure::NotCovered(_))) => {
                    marks::reached!("tiering: a read had a stale manifest");
                }
                result => return Ok(result?),
            }
        }

        let current = self.fetch_manifest(partition).await?;
        if current.manifest.sequence < min_sequence {
            let key = keys::manifest(partition);
            return Err(Failure::Corrupt(format!(
                "object {key} is missing from the bucket, or older than a version that this broker has seen; \
                 check remote.log.storage.url, or restore the object"
            )));
        }
        Ok(read(current.live()?).await?)
    }

    /// The extents of an entry, in order. There is at least one.
    pub(super) async fn extents(self: &Rc<Self>, entry: &Entry) -> Result<Vec<Extent>, ReadError> {
        let entry = match entry {
            Entry::Extent(extent) => return Ok(vec![extent.clone()]),
            Entry::Page(entry) => entry,
        };

        let page = self.page(entry).await?;
        let extents = page.extents.get(entry.skipped_count as usize..).unwrap_or_default();
        if PageEntry::new(entry.key.clone(), entry.span, entry.skipped_count, extents).as_ref() != Some(entry) {
            return Err(corrupt(&entry.key, FormatError::Invalid("it does not match the manifest")).into());
        }
        Ok(extents.to_vec())
    }

    /// The extents of the first entry that ends above `offset`, if there is one.
    pub(super) async fn extents_around(
        self: &Rc<Self>,
        manifest: &Manifest,
        offset: i64,
    ) -> Result<Vec<Extent>, ReadError> {
        match manifest.entries_from(offset).first() {
            Some(entry) => self.extents(entry).await,
            None => Ok(Vec::new()),
        }
    }

    /// The first extent that ends above `offset`.
    pub(super) async fn extent_from(self: &Rc<Self>, manifest: &Manifest, offset: i64) -> Result<Extent, ReadError> {
        let extent =
            self.extents_around(manifest, offset).await?.into_iter().find(|extent| extent.offsets.end > offset);
        extent.ok_or_else(|| Failure::NotCovered(manifest.offsets.clone()).into())
    }

    async fn page(self: &Rc<Self>, entry: &PageEntry) -> Result<Rc<Page>, ReadError> {
        let id = ObjectId { key: entry.key.clone(), checksum: entry.span.checksum, position: 0 };
        if let Some(page) = self.pages.get(&id) {
            return Ok(page);
        }

        let (inner, owned, span) = (Rc::clone(self), id.clone(), entry.span);
        let load = async move {
            let bytes = inner.get_span(&owned.key, span).await?;
            let page = Rc::new(Page::decode(&bytes).map_err(|error| corrupt(&owned.key, error))?);
            inner.pages.insert(owned, Rc::clone(&page), bytes.len() + size_of_val(&*page.extents));
            Ok(page)
        };
        self.page_loads.share(&id, Box::pin(load)).await
    }

    /// The extent's section of its object's footer.
    pub(super) async fn section(
        self: &Rc<Self>,
        partition: &RemotePartition,
        extent: &Extent,
    ) -> Result<Rc<Section>, ReadError> {
        if extent.format_version != format::VERSION {
            return Err(corrupt(&extent.key, FormatError::Version(extent.format_version)).into());
        }
        if !extent.store.is_empty() {
            return Err(corrupt(&extent.key, FormatError::Invalid("it is in a store that is not configured")).into());
        }
        let id = ObjectId { key: extent.key.clone(), checksum: extent.footer.checksum, position: extent.bytes.start };
        if let Some(section) = self.sections.get(&id) {
            return Ok(section);
        }

        let (inner, owned, partition, extent) = (Rc::clone(self), id.clone(), partition.clone(), extent.clone());
        let load = async move {
            let footer = inner.get_span(&extent.key, extent.footer).await?;
            let section = Section::decode(&footer, &partition, &extent).map_err(|error| corrupt(&extent.key, error))?;
            let section = Rc::new(section);
            inner.sections.insert(owned, Rc::clone(&section), section.memory_bytes());
            Ok(section)
        };
        self.section_loads.share(&id, Box::pin(load)).await
    }

    /// Reads and verifies a part of an object.
    pub(super) async fn get_span(&self, key: &str, span: Span) -> Result<Vec<u8>, ReadError> {
        if span.range().is_empty() {
            return Ok(Vec::new());
        }
        let verify = |bytes: Vec<u8>| span.verify(&bytes).map(|()| bytes);
        Ok(self.get_checked(key, Some(span.range()), verify).await?.0)
    }

    /// Bytes that fail `check` are fetched once more, because they may have been damaged on the way.
    pub(super) async fn get_checked<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        check: impl Fn(Vec<u8>) -> Result<T, FormatError>,
    ) -> Result<(T, Version), ReadError> {
        let get = async || match self.calls.get(key, range.clone()).await {
            Ok(object) => Ok(check(object.bytes).map(|value| (value, object.version))),
            Err(error) => Err(ReadError::of_get(key, error)),
        };
        if let Ok(checked) = get().await? {
            return Ok(checked);
        }

        marks::reached!("tiering: a corrupt read was repeated");
        get().await?.map_err(|error| corrupt(key, error).into())
    }
}
