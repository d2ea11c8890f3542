//! Writes the retained records in bounded chunks, and recompresses them if the batch was compressed.

use super::super::BatchView;
use super::super::varint::{put_varint, put_varlong, varlong_len};
use super::PIECE_BYTES;
use super::walk::RecordSpan;
use crate::compress::{Codec, Codecs, Encoder};

/// The most that a record grows when its timestamp delta is rewritten, counting the varints of the delta and the
/// length.
const MOVED_BYTES_MAX: usize = 12;

/// The progress of writing one batch.
#[derive(Default)]
pub(super) struct Writing {
    /// The delete horizon, which replaces the base timestamp.
    horizon_ms: Option<i64>,
    /// The index of the next retained record to write.
    next: usize,
    /// The chunk to compress next.
    piece: Vec<u8>,
    /// The streaming encoder, used when there is more than one chunk.
    encoder: Option<Encoder>,
}

impl Writing {
    pub(super) fn begin(&mut self, batch: &BatchView<'_>, kept: &[RecordSpan], horizon_ms: Option<i64>) {
        (self.horizon_ms, self.next) = (horizon_ms, 0);
        self.piece.clear();
        // A timestamp delta from a different base may need a longer varint.
        let longer = if horizon_ms.is_some() { MOVED_BYTES_MAX } else { 0 };
        let bytes: usize = kept.iter().map(|span| span.end - span.start + longer).sum();
        let in_pieces = batch.codec() != Codec::None && bytes > PIECE_BYTES / 2;
        self.encoder = in_pieces.then(|| Encoder::new(batch.codec(), None));
    }

    pub(super) fn horizon_ms(&self) -> Option<i64> {
        self.horizon_ms
    }

    /// Appends one chunk to `out`. Returns true if it was the last.
    pub(super) fn piece(
        &mut self,
        batch: &BatchView<'_>,
        body: &[u8],
        kept: &[RecordSpan],
        codecs: &mut Codecs,
        out: &mut Vec<u8>,
    ) -> bool {
        if batch.codec() == Codec::None {
            self.next = put_records(out, batch, body, kept, self.next, self.horizon_ms);
            return self.next == kept.len();
        }
        self.piece.clear();
        self.next = put_records(&mut self.piece, batch, body, kept, self.next, self.horizon_ms);
        let is_last = self.next == kept.len();
        match &mut self.encoder {
            None => codecs.pack(batch.codec(), &self.piece, out),
            Some(encoder) => encoder.write(&self.piece),
        }
        if let Some(encoder) = self.encoder.take_if(|_| is_last) {
            out.extend_from_slice(&encoder.finish());
        }
        is_last
    }
}

/// Appends about half of [`PIECE_BYTES`] of records, starting at `next`. Returns the index of the first unwritten one.
fn put_records(
    out: &mut Vec<u8>,
    batch: &BatchView<'_>,
    body: &[u8],
    kept: &[RecordSpan],
    mut next: usize,
    horizon_ms: Option<i64>,
) -> usize {
    let upto = out.len() + PIECE_BYTES / 2;
    while let Some(span) = kept.get(next).filter(|_| out.len() <= upto) {
        match horizon_ms {
            None => out.extend_from_slice(&body[span.start..span.end]),
            Some(horizon) => put_moved(out, body, span, batch.base_timestamp(), horizon),
        }
        next += 1;
    }
    next
}

/// Writes a record with its timestamp delta relative to `horizon` instead of `base`.
fn put_moved(out: &mut Vec<u8>, body: &[u8], span: &RecordSpan, base: i64, horizon: i64) {
    let delta = base.wrapping_add(span.timestamp_delta).wrapping_sub(horizon);
    let rest = &body[span.rest..span.end];
    put_varint(out, (1 + varlong_len(delta) + rest.len()) as i32);
    // Record attributes are unused.
    out.push(0);
    put_varlong(out, delta);
    out.extend_from_slice(rest);
}
