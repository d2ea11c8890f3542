//! The last step of every request: framing the response, and delivering it to the shard that holds the connection. Also
//! forwards a request to another shard. Successful Produce responses take a shorter path, through `response_buffer`.

use super::cluster::IN_PROCESS_CONN;
use super::connections::connection_context;
use super::host::Effect;
use crate::Broker;
use crate::api::k58_envelope;
use crate::io::{Origin, ReplyPart, ShardId};
use crate::request::{Disconnect, Header, Request};
use crate::serve::shard_message::ShardMessage;
use crate::store::{Chunk, Storage};
use protocol::header::ResponseHeader;
use protocol::writer::FrameStart;
use protocol::{EncodeError, ErrorCode, Piece, Writer};

impl<S: Storage> Broker<S> {
    /// Responds to a request with the body that `encode` writes. `encode` is given the request's version.
    pub fn respond(
        &mut self,
        origin: Origin,
        header: &Header,
        encode: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>,
    ) {
        self.respond_with(origin, header, &[], |writer| encode(writer, header.version));
    }

    /// Like [`Broker::respond`], but sends records without copying them: `Records::External { tag, .. }` stands for
    /// `records[tag]`.
    pub fn respond_with(
        &mut self,
        origin: Origin,
        header: &Header,
        records: &[Vec<S::Chunk>],
        encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) {
        self.send_response(origin, header, records, frame(header, encode));
    }

    /// Not generic over the encoder, so that it is compiled once for all APIs.
    fn send_response(
        &mut self,
        origin: Origin,
        header: &Header,
        records: &[Vec<S::Chunk>],
        frame: Result<Writer, EncodeError>,
    ) {
        match frame {
            Ok(writer) => {
                let parts = into_parts(writer.finish(), records);
                self.deliver_response(origin, parts);
            }
            Err(error) => {
                tracing::error!(api = header.key.name(), version = header.version, %error, "cannot encode the response");
                self.close_connection(origin, &Disconnect::encoding_failed(error));
            }
        }
    }

    /// Sends a whole request to the shard that serves it.
    pub(super) fn forward(&mut self, to: ShardId, request: &Request<S::Chunk>) {
        let Request { origin, ref client, ref frame, .. } = *request;
        let msg = ShardMessage::ForwardedRequest { origin, client: client.clone(), frame: frame.clone() };
        self.effects.push_back(Effect::Send { to, msg });
    }

    /// Delivers a framed response to the request's origin: another shard, the Envelope that the request came in, this
    /// node's own link to its controller, or a connection of this shard.
    pub(crate) fn deliver_response(&mut self, origin: Origin, parts: Vec<ReplyPart<S::Chunk>>) {
        if !self.admit_response(origin, &parts) {
            let reason = "too many large responses at once for this core's share of responses.bytes.max";
            self.close_connection(origin, &Disconnect::cannot_respond(reason.to_owned()));
        } else if origin.shard != self.shard {
            self.effects
                .push_back(Effect::Send { to: origin.shard, msg: ShardMessage::ForwardedResponse { origin, parts } });
        } else if let Some(header) = self.controller_host.envelopes.remove(&origin) {
            k58_envelope::respond(self, origin, &header, Ok(&unframed(&parts)));
        } else if origin.conn == IN_PROCESS_CONN {
            self.cluster.local_response(origin.seq, &parts);
        } else if let Some(conn) = self.connections.by_id.get_mut(&origin.conn) {
            conn.pending_heartbeat.take_if(|pending_heartbeat| pending_heartbeat.seq == origin.seq);
            if conn.throttle.is_some() {
                self.connections.throttle_mutation(connection_context!(self), origin, &parts);
            }
            self.effects.push_back(Effect::Reply { conn: origin.conn, seq: origin.seq, parts });
        }
    }

    /// Closes a request's connection, after the responses to its earlier requests have been sent.
    pub(crate) fn close_connection(&mut self, origin: Origin, reason: &Disconnect) {
        if let Some(header) = self.controller_host.envelopes.remove(&origin) {
            // The connection belongs to a broker that forwarded the request for a client, so it stays open.
            return k58_envelope::respond(self, origin, &header, Err(ErrorCode::InvalidRequest));
        }
        if origin.conn == IN_PROCESS_CONN {
            // There is no connection to close. An empty response fails the call.
            return self.deliver_response(origin, Vec::new());
        }
        self.send(origin.shard, ShardMessage::CloseConnection { origin, reason: reason.to_string() });
    }
}

/// Encodes the length prefix, the response header and the body.
pub(super) fn frame(
    header: &Header,
    encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Writer, EncodeError> {
    let (mut writer, start) = begin_frame(header)?;
    encode(&mut writer)?;
    writer.end_frame(start)?;
    Ok(writer)
}

/// The part of [`frame`] that is the same for every API, and so is compiled once.
fn begin_frame(header: &Header) -> Result<(Writer, FrameStart), EncodeError> {
    // Most responses fit this capacity, which saves four reallocations.
    let mut writer = Writer::from_vec(Vec::with_capacity(96));
    writer.throttle(header.throttle_ms);
    let start = writer.begin_frame();
    ResponseHeader { correlation_id: header.correlation_id }.encode(&mut writer, header.key, header.version)?;
    Ok((writer, start))
}

/// Replaces each placeholder for records by their chunks.
fn into_parts<C: Chunk>(pieces: Vec<Piece>, records: &[Vec<C>]) -> Vec<ReplyPart<C>> {
    let mut parts = Vec::with_capacity(pieces.len());
    for piece in pieces {
        match piece {
            Piece::Bytes(bytes) => parts.push(ReplyPart::Bytes(bytes)),
            Piece::External { tag, .. } => parts.extend(records[tag as usize].iter().cloned().map(ReplyPart::Chunk)),
        }
    }
    parts
}

/// Copies a response into one buffer, without its length prefix.
pub(super) fn unframed<C: Chunk>(parts: &[ReplyPart<C>]) -> Vec<u8> {
    let pieces = parts.iter().map(|part| match part {
        ReplyPart::Bytes(bytes) => &bytes[..],
        ReplyPart::Chunk(chunk) => chunk,
    });
    pieces.collect::<Vec<_>>().concat().get(size_of::<u32>()..).unwrap_or_default().to_vec()
}
