//! The bucket as a transport between nodes: bytes go in, and their [`Location`] comes out. Nothing here knows of
//! partitions, and an object is never the only copy of what it holds.
//!
//! ```text
//!  <cluster id>/relay/<time>-<node>-<random>
//!  | piece | piece | piece | piece | piece |      no header or index: a location says everything
//!  |<----- section ------->|<-- section -->|      the pieces with the same readers, which one GET returns
//! ```

use bytes::{Buf, BufMut, Bytes};
use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// An object is closed early once it has this size. It is also the limit for one [`RelayTask::Upload`], unless that has
/// a single piece.
pub const OBJECT_BYTES: usize = 8 << 20;

/// No larger piece may be uploaded.
pub const PIECE_BYTES_MAX: usize = 32 << 20;

/// A peer's location with a larger section is malformed.
const SECTION_BYTES_MAX: usize = OBJECT_BYTES + PIECE_BYTES_MAX;

/// A node deletes its objects at this age.
pub const LIFETIME_MS: u64 = 20_000;

/// A sweep deletes the objects whose names are further than this from its own time. A wrong clock can only cause direct
/// transfers.
pub const SWEEP_AGE_MS: u64 = 45_000;

const _: () = assert!(OBJECT_BYTES <= PIECE_BYTES_MAX, "a task adds at most the larger of the two to an open object");
const _: () = assert!(LIFETIME_MS < SWEEP_AGE_MS, "a sweep finds only what its node has not deleted");

/// Downloaded and verified bytes.
pub type Body = Bytes;

/// Names an object. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId {
    /// When its node began it, in milliseconds since the Unix epoch.
    pub created_ms: i64,
    /// That node.
    pub node_id: i32,
    /// Distinguishes the objects of clones, and those of a clock that was set back.
    pub random: u64,
}

/// The unit of downloads and checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Section {
    /// Its object.
    pub object: ObjectId,
    /// Its first byte there.
    pub position: u32,
    /// Its size.
    pub size_bytes: u32,
    /// The CRC-32C of its bytes.
    pub checksum: u32,
}

/// Where a piece is. Invariant: it lies within its section, and is not empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    section: Section,
    position: u32,
    size_bytes: u32,
}

/// Bytes to upload.
#[derive(Clone)]
pub struct Piece {
    /// Equal for the pieces that the same nodes will download.
    pub readers: u64,
    /// Not empty.
    pub bytes: Bytes,
}

/// A node's settings, as its shard knows them when it sends a task.
#[derive(Clone, Debug)]
pub struct Terms {
    /// The cluster's id.
    pub cluster_id: Arc<str>,
    /// This node.
    pub node_id: i32,
    /// The time, in milliseconds since the Unix epoch.
    pub wall_ms: i64,
    /// The least time between two objects that are not full.
    pub window_ms: u64,
    /// The time that a PUT or GET may take. Neither is retried.
    pub timeout_ms: u64,
    /// While less is offered, nothing is uploaded: the requests would cost what they save.
    pub bytes_per_s_min: u64,
    /// The memory for sections that were uploaded or downloaded.
    pub cache_bytes: usize,
}

/// A request of a shard.
#[derive(Debug)]
pub enum RelayTask {
    /// Adds pieces to the node's next object. Returns [`RelayReply::Uploaded`] or [`RelayReply::TooLittle`].
    Upload(Vec<Piece>),
    /// Returns [`RelayReply::Downloaded`].
    Download(Vec<Location>),
    /// Deletes this process's expired objects, and frees its cache. Returns [`RelayReply::Collected`].
    Collect,
    /// Deletes the old objects of all nodes, which crashes and late PUTs leave. Returns [`RelayReply::Collected`].
    Sweep,
}

/// The result of a successful [`RelayTask`].
#[derive(Debug)]
pub enum RelayReply {
    /// The object is in the bucket.
    Uploaded {
        /// One for each piece.
        locations: Vec<Location>,
        /// The size of the whole object.
        object_bytes: u64,
    },
    /// See [`Terms::bytes_per_s_min`].
    TooLittle,
    /// One for each location.
    Downloaded(Vec<Body>),
    /// What was due is deleted, or left to a sweep.
    Collected {
        /// Whether a later [`RelayTask::Collect`] will have work.
        has_more: bool,
    },
}

/// `<cluster id>/relay/`
pub fn directory(cluster_id: &str) -> String {
    format!("{cluster_id}/relay/")
}

/// Whether `key` is that of a relay object, or of their directory.
pub fn is_relay(key: &str) -> bool {
    key.rsplit_once('/').is_some_and(|(directory, _)| directory.ends_with("/relay"))
}

impl ObjectId {
    /// Its key.
    pub fn key(&self, cluster_id: &str) -> String {
        format!("{}{}-{}-{:016x}", directory(cluster_id), self.created_ms, self.node_id, self.random)
    }

    /// The inverse of [`ObjectId::key`]; `None` for any other key.
    pub fn parse(cluster_id: &str, key: &str) -> Option<ObjectId> {
        let mut fields = key.rsplit('/').next()?.rsplitn(3, '-');
        let random = u64::from_str_radix(fields.next()?, 16).ok()?;
        let object =
            ObjectId { random, node_id: fields.next()?.parse().ok()?, created_ms: fields.next()?.parse().ok()? };
        (object.key(cluster_id) == key).then_some(object)
    }
}

impl Section {
    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.size_bytes)
    }
}

impl Location {
    /// The size of its encoding.
    pub const BYTES: usize = 40;

    /// The piece at `position` within `section`, if that is possible.
    pub fn new(section: Section, position: u32, size_bytes: u32) -> Option<Location> {
        let is_inside = position.checked_add(size_bytes)? <= section.size_bytes;
        (is_inside && size_bytes > 0 && section.size_bytes as usize <= SECTION_BYTES_MAX).then_some(Location {
            section,
            position,
            size_bytes,
        })
    }

    /// Its section.
    pub fn section(&self) -> Section {
        self.section
    }

    /// Its bytes within the section.
    pub fn range(&self) -> Range<usize> {
        self.position as usize..(self.position + self.size_bytes) as usize
    }

    /// Appends its fields, big-endian.
    pub fn encode(&self, to: &mut Vec<u8>) {
        let Section { object, position, size_bytes, checksum } = self.section;
        to.put_i64(object.created_ms);
        to.put_i32(object.node_id);
        to.put_u64(object.random);
        [position, size_bytes, checksum, self.position, self.size_bytes].into_iter().for_each(|it| to.put_u32(it));
    }

    /// The inverse of [`Location::encode`].
    pub fn decode(mut bytes: &[u8]) -> Option<Location> {
        if bytes.len() != Location::BYTES {
            return None;
        }
        let object = ObjectId { created_ms: bytes.get_i64(), node_id: bytes.get_i32(), random: bytes.get_u64() };
        let section =
            Section { object, position: bytes.get_u32(), size_bytes: bytes.get_u32(), checksum: bytes.get_u32() };
        Location::new(section, bytes.get_u32(), bytes.get_u32())
    }
}

impl Piece {
    /// Shares the memory of `buffer`.
    pub fn new(readers: u64, buffer: impl Deref<Target = [u8]> + Send + 'static) -> Piece {
        struct Owner<B>(B);
        impl<B: Deref<Target = [u8]>> AsRef<[u8]> for Owner<B> {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        assert!((1..=PIECE_BYTES_MAX).contains(&buffer.len()), "a piece has {} bytes", buffer.len());
        Piece { readers, bytes: Bytes::from_owner(Owner(buffer)) }
    }
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}
