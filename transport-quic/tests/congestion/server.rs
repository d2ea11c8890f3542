//! The real transport with its default limits. A request's first four bytes give the size of its response.

use crate::net::{CLIENT, FRAME_BYTES_MAX, SERVER};
use bytes::BytesMut;
use engine::io::{Datagrams, Ecn, Op, OpCompletion, Token, UdpId};
use engine::mem::Slice;
use engine::time::Mono;
use std::sync::Arc;
use transport::server::ServerTransport;
use transport::{Admission, Event, Limits};
use transport_quic::QuicTransport;
use transport_quic::congestion::Congestion;
use transport_quic::tls::{self, ClientAuth, Identity};

/// The most datagrams in one receive.
const BATCH: usize = 40;

pub(crate) struct Server {
    pub(crate) transport: QuicTransport,
    /// Datagrams for the next turn.
    pub(crate) arrived: Vec<BytesMut>,
    receives: Vec<(Token, Op)>,
    zeros: Slice,
}

impl Server {
    pub(crate) fn new(identity: Identity, congestion: Congestion, seed: u8) -> Server {
        let tls = tls::server_config(identity, ClientAuth::None).unwrap();
        let server = transport_quic::Server::new(&[tls], 1, congestion, b"secret");
        let admission = Arc::new(Admission::unlimited());
        let mut transport = QuicTransport::new(Limits::default(), admission, &server, 0, Some([seed; 32]));
        transport.listen(UdpId(0), SERVER.into());
        Server { transport, arrived: Vec::new(), receives: Vec::new(), zeros: vec![0; FRAME_BYTES_MAX].into() }
    }

    pub(crate) fn turn(&mut self, now: Mono, send: &mut impl FnMut(&[u8])) {
        let arrived = std::mem::take(&mut self.arrived);
        for batch in arrived.chunk_by(|a, b| a.len() == b.len()).flat_map(|run| run.chunks(BATCH)) {
            if self.receives.is_empty() {
                self.serve(now, send);
            }
            let Some((token, Op::UdpRecv { socket, mut buf, .. })) = self.receives.pop() else { panic!("none waits") };
            batch.iter().for_each(|datagram| buf.extend_from_slice(datagram));
            let each = batch[0].len();
            let datagrams = Datagrams { peer: CLIENT.into(), local: None, ecn: Ecn::NotCapable, each };
            let op = Op::UdpRecv { socket, buf, datagrams: Some(Box::new(datagrams)) };
            self.transport.handle(OpCompletion { token, result: Ok((each * batch.len()) as u32), op }, now);
        }
        while self.transport.next_deadline().is_some_and(|at| at <= now) {
            self.transport.tick(now);
            self.serve(now, send);
        }
    }

    fn serve(&mut self, now: Mono, send: &mut impl FnMut(&[u8])) {
        while let Some(event) = self.transport.poll_event() {
            if let Event::Frame { conn, seq, frame } = event {
                let bytes = u32::from_be_bytes(frame[..4].try_into().unwrap());
                self.transport.reply(conn, seq, vec![self.zeros.slice(0..bytes as usize)]);
            }
        }
        while let Some((token, op)) = self.transport.poll_op() {
            if let Op::UdpSend { datagrams, bufs, .. } = &op {
                bufs.iter().flat_map(|buf| buf.chunks(datagrams.each)).for_each(&mut *send);
                self.transport.handle(OpCompletion { token, result: Ok(0), op }, now);
            } else {
                self.receives.push((token, op));
            }
        }
    }
}
