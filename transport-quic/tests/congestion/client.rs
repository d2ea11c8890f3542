//! A client with the gateway's configuration and nothing in front of `poll_transmit`. It keeps requests under way as its [`Load`] says.

use crate::net::{Load, SERVER};
use bytes::{Bytes, BytesMut};
use quinn_proto::crypto::rustls::QuicClientConfig;
use quinn_proto::{ClientConfig, Connection, ConnectionHandle, DatagramEvent, Dir, Endpoint, Event, StreamId};
use rustls::pki_types::CertificateDer;
use rustls::{RootCertStore, crypto::aws_lc_rs};
use std::sync::Arc;
use std::time::Instant;
use transport_quic::congestion::Congestion;
use transport_quic::{ALPN_CLIENT, tuning};

/// Datagrams of one send, as under tokio.
const SEGMENTS: usize = 10;

pub(crate) struct Client {
    pub(crate) load: Load,
    /// Of answers, in order.
    pub(crate) read_bytes: u64,
    endpoint: Endpoint,
    handle: ConnectionHandle,
    connection: Connection,
    request: Bytes,
    wires: Vec<Wire>,
    packets: Vec<u8>,
}

struct Wire {
    id: StreamId,
    unsent: [Bytes; 1],
    awaited_bytes: usize,
}

impl Client {
    pub(crate) fn new(now: Instant, root: CertificateDer, congestion: Congestion, load: Load, seed: u8) -> Client {
        let mut roots = RootCertStore::empty();
        roots.add(root).unwrap();
        let tls = rustls::ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let mut tls =
            tls.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth();
        tls.alpn_protocols = vec![ALPN_CLIENT.to_vec()];
        let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
        config.transport_config(Arc::new(tuning::client_to(SERVER.0.into(), congestion)));
        let mut endpoint = Endpoint::new(Arc::default(), None, true, Some([seed; 32]));
        let (handle, connection) = endpoint.connect(now, config, SERVER.into(), "localhost").unwrap();
        let mut request = vec![0; load.request_bytes];
        request[..4].copy_from_slice(&(load.request_bytes as u32 - 4).to_be_bytes());
        request[4..8].copy_from_slice(&(load.answer_bytes as u32).to_be_bytes());
        let (request, wires, packets) = (request.into(), Vec::new(), Vec::new());
        Client { load, read_bytes: 0, endpoint, handle, connection, request, wires, packets }
    }

    pub(crate) fn receive(&mut self, now: Instant, datagram: BytesMut) {
        let event = self.endpoint.handle(now, SERVER.into(), None, None, datagram, &mut self.packets);
        if let Some(DatagramEvent::ConnectionEvent(_, event)) = event {
            self.connection.handle_event(event);
        }
    }

    pub(crate) fn turn(&mut self, now: Instant, send: &mut impl FnMut(&[u8])) {
        self.connection.handle_timeout(now);
        while let Some(event) = self.connection.poll_endpoint_events() {
            if let Some(event) = self.endpoint.handle_event(self.handle, event) {
                self.connection.handle_event(event);
            }
        }
        let mut has_news = false;
        while let Some(event) = self.connection.poll() {
            match event {
                Event::Connected => self.open_wires(),
                Event::ConnectionLost { reason } => panic!("the connection is lost: {reason}"),
                _ => {}
            }
            has_news = true;
        }
        if has_news {
            self.read_and_ask();
        }
        loop {
            self.packets.clear();
            let Some(transmit) = self.connection.poll_transmit(now, SEGMENTS, &mut self.packets) else { return };
            self.packets.chunks(transmit.segment_size.unwrap_or(transmit.size)).for_each(&mut *send);
        }
    }

    /// The idle ones come first: a stream's first byte opens all before it.
    fn open_wires(&mut self) {
        let ids = std::iter::from_fn(|| self.connection.streams().open(Dir::Bi));
        let busy = ids.skip(self.load.idle_wires).take(self.load.wires);
        self.wires = busy.map(|id| Wire { id, unsent: [Bytes::new()], awaited_bytes: 0 }).collect();
    }

    pub(crate) fn read_and_ask(&mut self) {
        for wire in &mut self.wires {
            let mut stream = self.connection.recv_stream(wire.id);
            let mut chunks = stream.read(true).unwrap();
            while let Ok(Some(chunk)) = chunks.next(usize::MAX) {
                wire.awaited_bytes -= chunk.bytes.len();
                self.read_bytes += chunk.bytes.len() as u64;
            }
            drop(chunks);
            loop {
                if wire.unsent[0].is_empty() {
                    if wire.awaited_bytes.div_ceil(self.load.answer_bytes) >= self.load.depth {
                        break;
                    }
                    wire.unsent = [self.request.clone()];
                    wire.awaited_bytes += self.load.answer_bytes;
                }
                if self.connection.send_stream(wire.id).write_chunks(&mut wire.unsent).is_err() {
                    break;
                }
            }
        }
    }
}
