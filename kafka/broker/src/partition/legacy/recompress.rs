//! Recompresses the stored lz4 batches that Kafka's consumers cannot read: those with dependent blocks, or with several frames.
//!
//! Release 0.1 accepted such batches from producers, and consumers then got stuck at them. Produce rejects them now, so only records
//! from before this process started are checked. They are recompressed for each fetch, within the budget for
//! [conversions](super::convert).

use crate::limits::RECOMPRESSED_BYTES_MAX;
use crate::partition::legacy::convert::conversion_budget;
use crate::partition::request::FetchResult;
use crate::settings::BrokerSettings;
use crate::store::{Chunk, Storage};
use protocol::batch::{BatchView, Limits, for_consumers};

/// Recompresses each partition's `records` where necessary. If that would take too long or too much memory, the records
/// are cut off at that batch, and the client fetches the rest later.
pub(crate) fn recompress_for_consumers<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    results: &[&FetchResult<S::Chunk>],
    records: &mut [Vec<S::Chunk>],
) {
    let mut bytes_left = RECOMPRESSED_BYTES_MAX;
    for (_, chunks) in results.iter().zip(records).filter(|(result, _)| result.may_need_recompression) {
        *chunks = recompress_chunks(store, settings, std::mem::take(chunks), &mut bytes_left);
    }
}

fn recompress_chunks<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    chunks: Vec<S::Chunk>,
    bytes_left: &mut usize,
) -> Vec<S::Chunk> {
    let mut output = Vec::with_capacity(chunks.len());
    for chunk in chunks {
        // The bytes from `begin` to `at` need no change, and have not been added to the output yet.
        let (mut begin, mut at) = (0, 0);
        while let Ok((batch, rest)) = BatchView::parse(&chunk[at..]) {
            let end = chunk.len() - rest.len();
            // A batch that cannot be decompressed at all is sent unchanged, so that the client reports the error and its offset.
            if let Ok(Some(recompressed)) = for_consumers(&batch, &Limits::default()) {
                if begin < at {
                    output.push(chunk.slice(begin..at));
                }
                let has_room = store.converted_bytes() == 0 || conversion_budget(store, settings) >= recompressed.len();
                if *bytes_left == 0 || !has_room {
                    return output;
                }
                *bytes_left = bytes_left.saturating_sub(recompressed.len());
                output.push(store.track_converted(recompressed));
                begin = end;
            }
            at = end;
        }
        if begin == 0 {
            output.push(chunk);
        } else if begin < chunk.len() {
            output.push(chunk.slice(begin..chunk.len()));
        }
    }
    output
}
