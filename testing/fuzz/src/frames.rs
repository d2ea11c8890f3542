//! Compares the transport's framing of a byte stream with a simple reference implementation.

use engine::io::{ConnId, ListenerId, Op, OpCompletion, RecvInto};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use std::net::SocketAddr;
use std::sync::Arc;
use transport::inbound::{Inbound, ReceivedFrame};
use transport::server::ServerTransport;
use transport::{Admission, CloseReason, Event, Limits};
use transport_tcp::TcpTransport;

/// Largest frame that is allowed here.
const FRAME_BYTES_MAX: usize = 32 * 1024;

/// The memory limit of one connection: the receive buffer and a partial frame, which exists twice while it is moved.
pub const MEMORY_BYTES_MAX: usize = 1 << 20;

/// The first byte selects the chunk size in which the remaining bytes arrive.
pub fn stream(data: &[u8]) {
    let Some((&pieces, stream)) = data.split_first() else { return };
    let (frames, reason) = through_transport(stream, 1 << (pieces % 16));
    let (expect, bad_len) = split_frames(stream);
    assert_eq!(
        frames.iter().map(|frame| &frame[..]).collect::<Vec<_>>(),
        expect,
        "frames in pieces of 2^{}",
        pieces % 16
    );
    match (reason, bad_len) {
        (CloseReason::FrameLength { len, .. }, Some(expect)) => assert_eq!(len, expect),
        (CloseReason::PeerClosed | CloseReason::PeerClosedInFrame { .. }, None) => {}
        (reason, bad_len) => panic!("closed with {reason:?}, a bad length: {bad_len:?}"),
    }
}

/// The same over a QUIC stream, whose chunks are received by another layer.
pub fn quic(data: &[u8]) {
    let Some((&pieces, stream)) = data.split_first() else { return };
    let mut inbound = Inbound::new(FRAME_BYTES_MAX);
    let (mut frames, mut failed, mut given) = (Vec::new(), None, 0);
    for piece in stream.chunks(1 << (pieces % 16)) {
        given += piece.len();
        failed = inbound.push(piece, &mut frames).err();
        assert!(inbound.held_bytes() <= 4 * given + 8192, "{} bytes held of {given}", inbound.held_bytes());
        if failed.is_some() {
            break;
        }
    }
    let (expect, bad_len) = split_frames(stream);
    let frames = frames.iter().map(|frame| match frame {
        ReceivedFrame::Frame(frame) => &frame[..],
        ReceivedFrame::Placed { .. } => panic!("nothing was placed"),
    });
    assert_eq!(frames.collect::<Vec<_>>(), expect);
    match (failed, bad_len) {
        (Some(CloseReason::FrameLength { len, .. }), Some(expect)) => assert_eq!(len, expect),
        (None, None) => {
            let whole: usize = expect.iter().map(|frame| 4 + frame.len()).sum();
            assert_eq!(matches!(inbound.eof_reason(), CloseReason::PeerClosed), whole == stream.len());
        }
        (failed, bad_len) => panic!("ended with {failed:?}, a bad length: {bad_len:?}"),
    }
}

/// The complete frames of a stream, and the invalid length that ends it, if any.
fn split_frames(mut stream: &[u8]) -> (Vec<&[u8]>, Option<i32>) {
    let mut frames = Vec::new();
    while let Some((prefix, rest)) = stream.split_first_chunk() {
        let len = i32::from_be_bytes(*prefix);
        if !(1..=FRAME_BYTES_MAX as i32).contains(&len) {
            return (frames, Some(len));
        }
        let Some((frame, rest)) = rest.split_at_checked(len as usize) else { break };
        frames.push(frame);
        stream = rest;
    }
    (frames, None)
}

/// Frames that the transport reports when `stream` arrives in pieces of at most `piece` bytes, and why it closed.
fn through_transport(mut stream: &[u8], piece: usize) -> (Vec<Slice>, CloseReason) {
    let limits = Limits { frame_bytes_max: FRAME_BYTES_MAX, ..Limits::default() };
    let mut transport = TcpTransport::new(limits, Arc::new(Admission::unlimited()));
    transport.listen(ListenerId(0));
    let (mut frames, mut accepted) = (Vec::new(), false);
    loop {
        let Some((token, op)) = transport.poll_op() else { panic!("an open connection neither reads nor closes") };
        let (result, op) = match op {
            Op::Accept { .. } if std::mem::replace(&mut accepted, true) => continue,
            Op::Accept { listener, .. } => {
                let address = Some(SocketAddr::from(([127, 0, 0, 1], 9092)));
                (0, Op::Accept { listener, peer: address, local: address })
            }
            Op::Recv { conn: ConnId(conn), into } => {
                let (taken, into) = receive(&mut stream, into, piece);
                (taken, Op::Recv { conn: ConnId(conn), into })
            }
            other => panic!("{other:?} before the connection ended"),
        };
        transport.handle(OpCompletion { token, result: Ok(result), op }, Mono(0));
        while let Some(event) = transport.poll_event() {
            match event {
                Event::Opened { .. } => {}
                Event::Frame { conn, seq, frame } => {
                    frames.push(frame);
                    transport.no_reply(conn, seq);
                }
                Event::Closed { reason, .. } => return (frames, reason),
                other => panic!("{other:?}"),
            }
        }
    }
}

/// Simulates a receive: returns at most `piece` bytes, unless the whole buffer must be filled.
fn receive(stream: &mut &[u8], into: RecvInto, piece: usize) -> (u32, RecvInto) {
    let (mut buf, fills) = match into {
        RecvInto::Any => (Buf::with_capacity(piece.min(16 * 1024)), false),
        RecvInto::Buf(buf) => (buf, false),
        RecvInto::Fill(buf) => (buf, true),
    };
    let most = if fills { buf.spare_len() } else { buf.spare_len().min(piece) };
    let (taken, rest) = stream.split_at(most.min(stream.len()));
    buf.extend_from_slice(taken);
    *stream = rest;
    (taken.len() as u32, if fills { RecvInto::Fill(buf) } else { RecvInto::Buf(buf) })
}
