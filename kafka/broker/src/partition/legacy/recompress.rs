//! Batches that Kafka's consumers cannot read: lz4 whose blocks refer to each other, or in several frames. The first release took
//! them from producers and consumers never got past them. They are refused now; those that are stored are compressed anew each
//! time they are fetched, within the budget for [conversions](crate::partition::legacy::convert). What this process appended is not looked at.

use crate::limits::RESTORED_BYTES_MAX;
use crate::partition::legacy::convert::room;
use crate::partition::request::FetchResult;
use crate::settings::BrokerSettings;
use crate::store::{Chunk, Storage};
use protocol::batch::{BatchView, Limits, for_consumers};

/// Restores what is to be told of each partition. Where that would take too long or too much memory the records end there, and
/// the client asks for the rest.
pub(crate) fn recompress_for_consumers<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    fetched: &[&FetchResult<S::Chunk>],
    records: &mut [Vec<S::Chunk>],
) {
    let mut left = RESTORED_BYTES_MAX;
    for (_, pieces) in fetched.iter().zip(records).filter(|(fetched, _)| fetched.may_need_recompression) {
        *pieces = restore_all(store, settings, std::mem::take(pieces), &mut left);
    }
}

fn restore_all<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    pieces: Vec<S::Chunk>,
    left: &mut usize,
) -> Vec<S::Chunk> {
    let mut told = Vec::with_capacity(pieces.len());
    for piece in pieces {
        let mut begin = 0;
        let mut at = 0;
        while let Ok((batch, rest)) = BatchView::parse(&piece[at..]) {
            let end = piece.len() - rest.len();
            // What cannot be read at all goes out as it is: the client then says what is wrong, and where.
            if let Ok(Some(restored)) = for_consumers(&batch, &Limits::default()) {
                if begin < at {
                    told.push(piece.slice(begin..at));
                }
                let has_room = store.converted_bytes() == 0 || room(store, settings) >= restored.len();
                if *left == 0 || !has_room {
                    return told;
                }
                *left = left.saturating_sub(restored.len());
                told.push(store.track_converted(restored));
                begin = end;
            }
            at = end;
        }
        if begin == 0 {
            told.push(piece);
        } else if begin < piece.len() {
            told.push(piece.slice(begin..piece.len()));
        }
    }
    told
}
