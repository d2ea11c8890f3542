//! References in the records of a Fetch response: a batch's header, and the location of the rest.
//!
//! ```text
//!  batch      | base offset | length | leader epoch | 2   | CRC ... record count | records       |
//!  reference  | base offset | 89     | leader epoch | 'R' | CRC ... record count | location (40) |
//! ```
//! They exist only on the wire. The follower restores each batch before its replica sees the response.

use crate::io::Offset;
use crate::partition::RelayedBatch;
use crate::store::Chunk;
use protocol::batch::layout::{BATCH_LENGTH, LENGTH_PREFIX_LEN, MAGIC};
use protocol::batch::{HEADER_LEN, iter_batches};
use protocol::internal::relay::REFERENCE_MAGIC;
use tiering::relay::{Body, Location};

/// The magic of every batch that is uploaded.
const BATCH_MAGIC: u8 = 2;

/// Replaces those batches of `chunks` that are among `relayed`.
pub(crate) fn substitute<C: Chunk>(chunks: &[C], relayed: &[RelayedBatch]) -> Vec<C> {
    let (mut sent, mut references) = (Vec::new(), Vec::new());
    let flush = |sent: &mut Vec<C>, references: &mut Vec<u8>| {
        sent.extend((!references.is_empty()).then(|| C::from_vec(std::mem::take(references))));
    };

    for chunk in chunks {
        // The bytes from `copied` to `position` are batches that go as they are.
        let (mut copied, mut position) = (0, 0);
        for batch in iter_batches(chunk).map_while(Result::ok) {
            let found = relayed.binary_search_by_key(&Offset(batch.base_offset()), |it| it.base_offset);
            if let Some(known) = found.ok().map(|index| &relayed[index]).filter(|known| known.is(&batch)) {
                if copied < position {
                    flush(&mut sent, &mut references);
                    sent.push(chunk.slice(copied..position));
                }
                push_header(&mut references, batch.bytes(), REFERENCE_MAGIC, Location::BYTES);
                known.location.encode(&mut references);
                copied = position + batch.size_bytes();
            }
            position += batch.size_bytes();
        }
        if copied < chunk.len() {
            flush(&mut sent, &mut references);
            sent.push(chunk.slice(copied..chunk.len()));
        }
    }
    flush(&mut sent, &mut references);
    sent
}

/// The locations of the references in `records`, in order.
pub(crate) fn locations(records: &[u8]) -> impl Iterator<Item = Location> {
    entries(records).filter_map(|(_, location)| location)
}

/// The inverse of [`substitute`]. It takes one of `bodies` for each of [`locations`].
pub(crate) fn restore<'a>(records: &[u8], bodies: &mut impl Iterator<Item = &'a Body>) -> Vec<u8> {
    let size =
        |(bytes, location): (&[u8], Option<Location>)| location.map_or(bytes.len(), |it| HEADER_LEN + it.range().len());
    let mut restored = Vec::with_capacity(entries(records).map(size).sum());
    for (bytes, location) in entries(records) {
        match location.and_then(|_| bodies.next()) {
            Some(body) => {
                push_header(&mut restored, bytes, BATCH_MAGIC, body.len());
                restored.extend_from_slice(body);
            }
            None => restored.extend_from_slice(bytes),
        }
    }
    restored
}

/// Each batch, with its location if it is a reference. Whatever is malformed stays as it is, and the replica rejects it.
fn entries(mut records: &[u8]) -> impl Iterator<Item = (&[u8], Option<Location>)> {
    std::iter::from_fn(move || {
        let length = records.get(BATCH_LENGTH..LENGTH_PREFIX_LEN).and_then(|bytes| bytes.try_into().ok());
        let size_bytes = length.map_or(usize::MAX, |bytes| LENGTH_PREFIX_LEN + u32::from_be_bytes(bytes) as usize);
        let entry = records.split_off(..size_bytes.min(records.len())).filter(|entry| !entry.is_empty())?;
        let location = entry.get(HEADER_LEN..).filter(|_| entry[MAGIC] == REFERENCE_MAGIC).and_then(Location::decode);
        Some((entry, location))
    })
}

fn push_header(to: &mut Vec<u8>, batch: &[u8], magic: u8, body_bytes: usize) {
    let start = to.len();
    to.extend_from_slice(&batch[..HEADER_LEN]);
    let length = (HEADER_LEN - LENGTH_PREFIX_LEN + body_bytes) as u32;
    to[start + BATCH_LENGTH..start + LENGTH_PREFIX_LEN].copy_from_slice(&length.to_be_bytes());
    to[start + MAGIC] = magic;
}
