//! A reused buffer for small responses, such as those to Produce. They are encoded back to back, and handed to the
//! event loop in runs of consecutive responses to one connection. Responses that own their memory are in `respond`.

use super::host::Effect;
use crate::io::{ConnId, Origin, ReplyPart};
use crate::limits::SPARE_RESPONSE_BYTES_MAX;
use crate::{Broker, Chunk, Storage};
use protocol::Writer;
use protocol::writer::FRAME_LENGTH_BYTES;
use std::collections::VecDeque;
use std::ops::Range;

/// The responses to consecutive requests of one connection.
#[derive(Debug)]
pub struct Responses<'a> {
    /// The connection.
    pub conn: ConnId,
    /// The sequence numbers of the requests, as in [`Input::Frame`](crate::internal::Input::Frame).
    pub seqs: Range<u64>,
    /// One length-prefixed frame for each request.
    pub frames: &'a [u8],
}

#[derive(Debug, Default)]
pub(super) struct ResponseBuffer {
    writer: Writer,
    runs: VecDeque<Run>,
    /// How many effects have left the broker's effect queue.
    effects_polled: u64,
}

/// Consecutive responses to one connection, with no other effect between them.
#[derive(Debug)]
struct Run {
    conn: ConnId,
    seqs: Range<u64>,
    bytes: Range<usize>,
    /// The run is next when `effects_polled` reaches this. It must not be reordered with an effect that closes its
    /// connection.
    effects_before: u64,
}

impl ResponseBuffer {
    /// The next effect in order, from the effect queue or from the buffer. A buffered response is copied into its own
    /// effect.
    pub(super) fn pop<C: Chunk>(&mut self, effects: &mut VecDeque<Effect<C>>) -> Option<Effect<C>> {
        let Some(run) = self.runs.front_mut().filter(|run| run.effects_before == self.effects_polled) else {
            self.effects_polled += u64::from(!effects.is_empty());
            return effects.pop_front();
        };

        let frames = &self.writer.as_bytes()[run.bytes.clone()];
        let (Some(seq), Some(length)) = (run.seqs.next(), frames.first_chunk()) else {
            unreachable!("a run has at least one frame")
        };
        let frame = frames[..FRAME_LENGTH_BYTES + u32::from_be_bytes(*length) as usize].to_vec();
        run.bytes.start += frame.len();
        assert_eq!(run.seqs.is_empty(), run.bytes.is_empty(), "one frame per request");

        let conn = run.conn;
        self.runs.pop_front_if(|run| run.seqs.is_empty());
        Some(Effect::Reply { conn, seq, parts: vec![ReplyPart::Bytes(frame)] })
    }
}

impl<S: Storage> Broker<S> {
    /// The next effects, if they are small responses, without allocating. Optional: [`Broker::poll_shard_effect`]
    /// returns the same responses one by one. Call this until it returns `None` before each call of that method.
    #[inline]
    pub fn poll_responses(&mut self) -> Option<Responses<'_>> {
        let buffer = &mut self.responses;
        let Run { conn, seqs, bytes, .. } =
            buffer.runs.pop_front_if(|run| run.effects_before == buffer.effects_polled)?;
        self.record_latencies(conn, seqs.clone());
        Some(Responses { conn, seqs, frames: &self.responses.writer.as_bytes()[bytes] })
    }

    /// Responds with the one frame that `encode` appends. Not for heartbeats or requests that the controller serves,
    /// whose responses [`Broker::deliver_response`] has to see.
    #[inline]
    pub(crate) fn respond_buffered(&mut self, origin: Origin, encode: impl FnOnce(&mut Writer)) {
        assert!(origin.shard == self.shard, "the buffer is for this shard's connections");
        let (Origin { conn, seq, .. }, buffer) = (origin, &mut self.responses);
        if buffer.runs.is_empty() {
            buffer.writer.clear(SPARE_RESPONSE_BYTES_MAX);
        }

        // Extend the last run if this response directly follows it. The response to a closed connection is dropped.
        let effects_before = buffer.effects_polled + self.effects.len() as u64;
        let run = match buffer.runs.back_mut() {
            Some(run) if (run.conn, run.seqs.end, run.effects_before) == (conn, seq, effects_before) => run,
            _ if !self.connections.by_id.contains_key(&conn) => return,
            _ => {
                let start = buffer.writer.len();
                let last = buffer.runs.len();
                buffer.runs.push_back(Run { conn, seqs: seq..seq, bytes: start..start, effects_before });
                &mut buffer.runs[last]
            }
        };
        encode(&mut buffer.writer);
        (run.seqs.end, run.bytes.end) = (seq + 1, buffer.writer.len());
    }
}
