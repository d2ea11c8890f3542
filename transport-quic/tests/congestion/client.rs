//! A client with the gateway's configuration. It keeps as many requests in flight as its [`Load`] specifies.

use crate::net::{CLIENT, Load, SERVER};
use crate::quic;
use bytes::Bytes;
use quinn_proto::{Dir, StreamId};
use std::sync::Arc;
use std::time::Instant;
use transport_quic::congestion::Congestion;
use transport_quic::{ALPN_CLIENT, tuning};

pub(crate) struct Client {
    pub(crate) load: Load,
    /// Response bytes read.
    pub(crate) read_bytes: u64,
    pub(crate) quic: quic::Client,
    request: Bytes,
    channels: Vec<Channel>,
}

struct Channel {
    id: StreamId,
    unsent: [Bytes; 1],
    awaited_bytes: usize,
}

impl Client {
    pub(crate) fn new(now: Instant, certificate: &str, congestion: Congestion, load: Load, seed: u8) -> Client {
        let mut config = quic::config(certificate, ALPN_CLIENT, None);
        config.transport_config(Arc::new(tuning::client_to(SERVER.0.into(), congestion)));
        let quic = quic::Client::new(config, CLIENT.into(), SERVER.into(), now, seed);
        let mut request = vec![0; load.request_bytes];
        request[..4].copy_from_slice(&(load.request_bytes as u32 - 4).to_be_bytes());
        request[4..8].copy_from_slice(&(load.response_bytes as u32).to_be_bytes());
        Client { load, read_bytes: 0, quic, request: request.into(), channels: Vec::new() }
    }

    pub(crate) fn turn(&mut self, now: Instant, send: &mut impl FnMut(&[u8])) {
        if self.quic.handle_events(now) {
            assert_eq!(self.quic.lost, None, "the connection is lost");
            if self.quic.is_connected && self.channels.is_empty() {
                self.open_channels();
            }
            self.read_and_send();
        }
        self.quic.transmit(now, send);
    }

    /// The idle streams have the lowest ids, because a stream's first byte opens all lower ones.
    fn open_channels(&mut self) {
        let ids = std::iter::from_fn(|| self.quic.connection.streams().open(Dir::Bi));
        let busy = ids.skip(self.load.idle_channels).take(self.load.channels);
        self.channels = busy.map(|id| Channel { id, unsent: [Bytes::new()], awaited_bytes: 0 }).collect();
    }

    pub(crate) fn read_and_send(&mut self) {
        for channel in &mut self.channels {
            let mut stream = self.quic.connection.recv_stream(channel.id);
            let mut chunks = stream.read(true).unwrap();
            while let Ok(Some(chunk)) = chunks.next(usize::MAX) {
                channel.awaited_bytes -= chunk.bytes.len();
                self.read_bytes += chunk.bytes.len() as u64;
            }
            drop(chunks);
            loop {
                if channel.unsent[0].is_empty() {
                    if channel.awaited_bytes.div_ceil(self.load.response_bytes) >= self.load.depth {
                        break;
                    }
                    channel.unsent = [self.request.clone()];
                    channel.awaited_bytes += self.load.response_bytes;
                }
                if self.quic.connection.send_stream(channel.id).write_chunks(&mut channel.unsent).is_err() {
                    break;
                }
            }
        }
    }
}
