//! A replacement for TLS that encrypts nothing and draws no random numbers. Its handshake has the same flights as the
//! real one, and carries only the transport parameters. Each message has a two-byte length prefix.
//!
//! ```text
//!              client            server
//!  Initial     parameters  ─►
//!                          ◄─    (empty)
//!  Handshake               ◄─    parameters
//!              (empty)     ─►
//! ```
//! A packet's tag detects truncation and corruption, and has the lengths needed to split a datagram from its end:
//! ```text
//!  header | payload | header's length (2) | payload's length (2) | packet number (8) | checksum (4)
//! ```

use bytes::BytesMut;
use protocol::crc::crc32c;
use quinn_proto::crypto::{
    self, CryptoError, ExportKeyingMaterialError, HeaderKey, KeyPair, Keys, PacketKey, UnsupportedVersion,
};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectError, ConnectionId, Side, TransportError, TransportErrorCode};
use std::any::Any;
use std::sync::Arc;

/// As in TLS, so that packets have their real sizes.
const TAG_BYTES: usize = 16;

/// The number of messages that each side sends in a handshake.
const MESSAGES: usize = 2;

/// The crypto configuration of either side. It also serves as every key.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

/// One packet of a datagram, to be changed and sealed again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    number: u64,
    /// The header, up to and including the packet number.
    pub header: Vec<u8>,
    /// Its frames.
    pub payload: Vec<u8>,
}

impl Packet {
    /// Splits a datagram into its packets; `None` if the lengths in its tags do not fit.
    pub fn all_of(mut datagram: &[u8]) -> Option<Vec<Packet>> {
        let mut packets = Vec::new();
        while !datagram.is_empty() {
            let (rest, tag) = datagram.split_last_chunk::<TAG_BYTES>()?;
            let tag = u128::from_be_bytes(*tag);
            let (rest, payload) = rest.split_at(rest.len().checked_sub(usize::from((tag >> 96) as u16))?);
            let (rest, header) = rest.split_at(rest.len().checked_sub((tag >> 112) as usize)?);
            packets
                .insert(0, Packet { number: (tag >> 32) as u64, header: header.to_vec(), payload: payload.to_vec() });
            datagram = rest;
        }
        Some(packets)
    }

    /// Encodes the packet with a valid tag.
    pub fn sealed(&self) -> Vec<u8> {
        [&self.header[..], &self.payload, &tag(self.number, &self.header, &self.payload)].concat()
    }
}

fn tag(number: u64, header: &[u8], payload: &[u8]) -> [u8; TAG_BYTES] {
    let lengths = (header.len() as u128) << 112 | (payload.len() as u128) << 96;
    let checksum = crc32c(header).rotate_left(16) ^ crc32c(payload);
    (lengths | u128::from(number) << 32 | u128::from(checksum)).to_be_bytes()
}

fn keys() -> Keys {
    Keys {
        header: KeyPair { local: Box::new(Plain), remote: Box::new(Plain) },
        packet: KeyPair { local: Box::new(Plain), remote: Box::new(Plain) },
    }
}

impl PacketKey for Plain {
    fn encrypt(&self, number: u64, packet: &mut [u8], header_len: usize) {
        let (front, room) = packet.split_at_mut(packet.len() - TAG_BYTES);
        room.copy_from_slice(&tag(number, &front[..header_len], &front[header_len..]));
    }

    fn decrypt(&self, number: u64, header: &[u8], payload: &mut BytesMut) -> Result<(), CryptoError> {
        let len = payload.len().checked_sub(TAG_BYTES).ok_or(CryptoError)?;
        if payload[len..] != tag(number, header, &payload[..len]) {
            return Err(CryptoError);
        }
        payload.truncate(len);
        Ok(())
    }

    fn tag_len(&self) -> usize {
        TAG_BYTES
    }

    fn confidentiality_limit(&self) -> u64 {
        u64::MAX
    }

    fn integrity_limit(&self) -> u64 {
        u64::MAX
    }
}

impl HeaderKey for Plain {
    fn decrypt(&self, _: usize, _: &mut [u8]) {}

    fn encrypt(&self, _: usize, _: &mut [u8]) {}

    fn sample_size(&self) -> usize {
        TAG_BYTES
    }
}

impl crypto::ServerConfig for Plain {
    fn initial_keys(&self, _: u32, _: &ConnectionId) -> Result<Keys, UnsupportedVersion> {
        Ok(keys())
    }

    fn retry_tag(&self, _: u32, first_id: &ConnectionId, packet: &[u8]) -> [u8; TAG_BYTES] {
        tag(0, first_id, packet)
    }

    fn start_session(self: Arc<Self>, _: u32, ours: &TransportParameters) -> Box<dyn crypto::Session> {
        Box::new(Session::new(Side::Server, ours))
    }
}

impl crypto::ClientConfig for Plain {
    fn start_session(
        self: Arc<Self>,
        _: u32,
        _: &str,
        ours: &TransportParameters,
    ) -> Result<Box<dyn crypto::Session>, ConnectError> {
        Ok(Box::new(Session::new(Side::Client, ours)))
    }
}

/// One side of a handshake.
struct Session {
    side: Side,
    ours: Vec<u8>,
    theirs: Option<TransportParameters>,
    /// The received part of the peer's next message.
    partial_message: Vec<u8>,
    /// The number of complete messages from the peer.
    received_count: usize,
    /// The number of our own steps. Each yields a message, keys, or both.
    steps: usize,
}

impl Session {
    fn new(side: Side, parameters: &TransportParameters) -> Session {
        let mut ours = Vec::new();
        parameters.write(&mut ours);
        Session { side, ours, theirs: None, partial_message: Vec::new(), received_count: 0, steps: 0 }
    }
}

impl crypto::Session for Session {
    fn read_handshake(&mut self, bytes: &[u8]) -> Result<bool, TransportError> {
        self.partial_message.extend_from_slice(bytes);
        while let Some((len, rest)) = self.partial_message.split_first_chunk()
            && let Some((mut message, rest)) = rest.split_at_checked(usize::from(u16::from_be_bytes(*len)))
        {
            match (self.side, self.steps, self.received_count) {
                (Side::Server, 0, 0) | (Side::Client, 2, 1) => {
                    self.theirs = Some(TransportParameters::read(self.side, &mut message)?);
                }
                (Side::Client, 1, 0) | (Side::Server, 2, 1) => {}
                _ => return Err(TransportErrorCode::PROTOCOL_VIOLATION.into()),
            }
            self.received_count += 1;
            self.partial_message = rest.to_vec();
        }
        Ok(false)
    }

    fn write_handshake(&mut self, out: &mut Vec<u8>) -> Option<Keys> {
        let (message, keys): (Option<&[u8]>, _) = match (self.side, self.steps, self.received_count) {
            (Side::Client, 0, 0) => (Some(&self.ours), None),
            (Side::Client, 1, 1) => (None, Some(keys())),
            (Side::Server, 0, 1) | (Side::Client, 2, 2) => (Some(&[]), Some(keys())),
            (Side::Server, 1, 1) => (Some(&self.ours), Some(keys())),
            _ => return None,
        };
        if let Some(message) = message {
            out.extend((message.len() as u16).to_be_bytes());
            out.extend(message);
        }
        self.steps += 1;
        keys
    }

    fn is_handshaking(&self) -> bool {
        self.received_count < MESSAGES
    }

    fn transport_parameters(&self) -> Result<Option<TransportParameters>, TransportError> {
        Ok(self.theirs)
    }

    fn initial_keys(&self, _: &ConnectionId, _: Side) -> Keys {
        keys()
    }

    fn next_1rtt_keys(&mut self) -> Option<KeyPair<Box<dyn PacketKey>>> {
        Some(keys().packet)
    }

    fn is_valid_retry(&self, first_id: &ConnectionId, header: &[u8], payload: &[u8]) -> bool {
        payload.split_last_chunk().is_some_and(|(token, got)| *got == tag(0, first_id, &[header, token].concat()))
    }

    fn handshake_data(&self) -> Option<Box<dyn Any>> {
        None
    }

    fn peer_identity(&self) -> Option<Box<dyn Any>> {
        None
    }

    fn early_crypto(&self) -> Option<(Box<dyn HeaderKey>, Box<dyn PacketKey>)> {
        None
    }

    fn early_data_accepted(&self) -> Option<bool> {
        Some(false)
    }

    fn export_keying_material(&self, _: &mut [u8], _: &[u8], _: &[u8]) -> Result<(), ExportKeyingMaterialError> {
        Err(ExportKeyingMaterialError)
    }
}
