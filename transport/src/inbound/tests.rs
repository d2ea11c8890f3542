//! Decoding at every chunk size, zero-copy receives, and the memory that a partial frame may hold.

use super::*;
use crate::limits::{GROWTH_FACTOR, LARGE_BUFFER_BYTES, LARGE_FRAME_BYTES_MIN, STAGED_BYTES_MAX};
use engine::io::RecvInto;

const MAX: usize = 100 << 20;

fn frame(len: usize) -> Vec<u8> {
    let body = (0..len).map(|i| (i % 251) as u8);
    (len as i32).to_be_bytes().into_iter().chain(body).collect()
}

/// Feeds `bytes` in chunks of at most `chunk_bytes` bytes. Returns the frames and the peak memory held.
fn feed(bytes: &[u8], chunk_bytes: usize) -> (Vec<Slice>, usize) {
    let (completed, held) = feed_zero_copy(bytes, chunk_bytes, |_| None);
    let frame = |complete| match complete {
        ReceivedFrame::Frame(frame) => frame,
        ReceivedFrame::Placed { .. } => panic!("unexpected zero-copy frame"),
    };
    (completed.into_iter().map(frame).collect(), held)
}

/// As `feed`, and receives each large frame in place from the position that `at` returns for its length.
fn feed_zero_copy(
    bytes: &[u8],
    chunk_bytes: usize,
    at: impl Fn(usize) -> Option<usize>,
) -> (Vec<ReceivedFrame>, usize) {
    feed_with(bytes, chunk_bytes, false, at)
}

fn feed_with(
    bytes: &[u8],
    chunk_bytes: usize,
    is_budget_exhausted: bool,
    at: impl Fn(usize) -> Option<usize>,
) -> (Vec<ReceivedFrame>, usize) {
    let (mut inbound, mut frames, mut held) = (Inbound::new(MAX), Vec::new(), 0);
    let mut rest = bytes;
    while !rest.is_empty() {
        let mut buf = match inbound.receive_buffer(is_budget_exhausted) {
            RecvInto::Any => Buf::with_capacity(chunk_bytes),
            RecvInto::Fill(buf) | RecvInto::Buf(buf) => buf,
        };
        held = held.max(inbound.held_bytes());
        let take = rest.len().min(buf.spare_len()).min(chunk_bytes);
        buf.extend_from_slice(&rest[..take]);
        rest = &rest[take..];
        inbound.received(buf, &mut frames).expect("lengths are good");
        if inbound.poll_large_frame() {
            let (front, len) = inbound.peek_large_frame().expect("it was just offered");
            assert!(front.len() >= LARGE_FRAME_BYTES_MIN && front.len() < len, "the front is what arrived");
            if let Some(at) = at(len) {
                inbound.receive_into(at, Buf::with_capacity(len - at));
            }
        }
    }
    assert!(!inbound.is_in_body(), "all frames are whole");
    (frames, held)
}

#[test]
fn frames_are_decoded_at_any_chunk_size() {
    let lens = [1, 3, 100, 5000, 70_000, 2, 300_000];
    let bytes: Vec<u8> = lens.iter().flat_map(|len| frame(*len)).collect();
    for chunk_bytes in [1, 3, 4, 7, 1000, 16 << 10, 100_000, bytes.len()] {
        let (frames, _) = feed(&bytes, chunk_bytes);
        assert_eq!(frames.iter().map(|frame| frame.len()).collect::<Vec<_>>(), lens, "pieces of {chunk_bytes}");
        assert!(frames.iter().zip(lens).all(|(got, len)| **got == frame(len)[4..]), "pieces of {chunk_bytes}");
        let (frames_when_short, _) = feed_with(&bytes, chunk_bytes, true, |_| None);
        assert_eq!(
            frames_when_short.iter().map(ReceivedFrame::len).collect::<Vec<_>>(),
            lens,
            "pieces of {chunk_bytes} while memory is short"
        );
    }
}

#[test]
fn pushed_bytes_decode_like_received_ones() {
    let lens = [1, 3, 5000, 70_000, 2];
    let bytes: Vec<u8> = lens.iter().flat_map(|len| frame(*len)).collect();
    for chunk_bytes in [1, 3, 4, 1200, 16 << 10, bytes.len()] {
        let (mut inbound, mut frames) = (Inbound::new(MAX), Vec::new());
        bytes.chunks(chunk_bytes).for_each(|bytes| inbound.push(bytes, &mut frames).expect("lengths are good"));
        assert_eq!(frames.iter().map(ReceivedFrame::len).collect::<Vec<_>>(), lens, "pieces of {chunk_bytes}");
        assert!(matches!(inbound.eof_reason(), CloseReason::PeerClosed));
    }
}

#[test]
fn zero_copy_frames_are_intact_at_any_chunk_size() {
    let lens = [7, 40_000, 100_000, 3, 300_000, LARGE_BUFFER_BYTES, LARGE_BUFFER_BYTES + 1, 5];
    let bytes: Vec<u8> = lens.iter().flat_map(|len| frame(*len)).collect();
    for chunk_bytes in [4093, LARGE_FRAME_BYTES_MIN + PREFIX_BYTES + 11, 64 << 10, bytes.len()] {
        for at in [0, 57, LARGE_FRAME_BYTES_MIN] {
            let (completed, _) = feed_zero_copy(&bytes, chunk_bytes, |_| Some(at));
            let mut got = Vec::new();
            for (complete, len) in completed.iter().zip(lens) {
                got.extend((len as i32).to_be_bytes());
                match complete {
                    ReceivedFrame::Frame(frame) => got.extend_from_slice(frame),
                    ReceivedFrame::Placed { head, rest } => {
                        assert_eq!(head.len(), at);
                        got.extend_from_slice(head);
                        got.extend_from_slice(rest.as_slice());
                    }
                }
            }
            assert!(got == bytes, "in pieces of {chunk_bytes}, placed from {at} on");
            assert_eq!(completed.len(), lens.len());
            let zero_copy_count =
                completed.iter().filter(|complete| matches!(complete, ReceivedFrame::Placed { .. })).count();
            assert!(
                chunk_bytes == bytes.len() || zero_copy_count >= 3,
                "{zero_copy_count} placed in pieces of {chunk_bytes}"
            );
        }
    }
}

#[test]
fn small_frames_share_the_received_buffer() {
    let bytes: Vec<u8> = [10, 20].iter().flat_map(|len| frame(*len)).collect();
    let (frames, held) = feed(&bytes, bytes.len());
    let gap = frames[1].as_ptr().addr() - frames[0].as_ptr().addr();
    assert_eq!((gap, held), (14, 0));
}

/// Feeds, byte by byte, the first `arrived` bytes of a frame with the maximum length. Returns the memory held.
fn held_after_trickle(arrived: usize) -> usize {
    let (mut inbound, mut frames) = (Inbound::new(MAX), Vec::new());
    for byte in [&(MAX as i32).to_be_bytes()[..], &vec![7; arrived]].concat() {
        let mut buf = match inbound.receive_buffer(false) {
            RecvInto::Any => Buf::with_capacity(1),
            RecvInto::Fill(buf) | RecvInto::Buf(buf) => buf,
        };
        buf.extend_from_slice(&[byte]);
        inbound.received(buf, &mut frames).expect("the length is allowed");
    }
    assert_eq!(inbound.progress(), (arrived, MAX));
    inbound.held_bytes()
}

#[test]
fn memory_follows_received_bytes_not_the_declared_length() {
    for arrived in [0, 1, 2, 50, 1000, STAGED_BYTES_MAX - 1] {
        assert!(held_after_trickle(arrived) <= 2 * arrived, "{arrived} bytes hold {}", held_after_trickle(arrived));
    }
    for arrived in [STAGED_BYTES_MAX, STAGED_BYTES_MAX + 1, 10_000, LARGE_FRAME_BYTES_MIN - 1] {
        assert!(
            held_after_trickle(arrived) <= GROWTH_FACTOR * arrived,
            "{arrived} bytes hold {}",
            held_after_trickle(arrived)
        );
    }
}

#[test]
fn a_receive_on_an_exhausted_budget_ends_with_the_frame() {
    let (mut inbound, mut frames) = (Inbound::new(MAX), Vec::new());
    let mut buf = Buf::with_capacity(100);
    buf.extend_from_slice(&frame(300)[..50]);
    inbound.received(buf, &mut frames).expect("the length is allowed");
    assert_eq!((inbound.growth_bytes(false), inbound.growth_bytes(true)), (0, 300 - inbound.held_bytes()));
    assert!(matches!(inbound.receive_buffer(false), RecvInto::Any));
    assert!(matches!(inbound.receive_buffer(true), RecvInto::Buf(buf) if buf.capacity() == 300 && buf.len() == 46));
}

#[test]
fn a_large_frame_is_received_directly_into_its_buffer() {
    let (mut inbound, mut frames) = (Inbound::new(MAX), Vec::new());
    let mut buf = Buf::with_capacity(LARGE_FRAME_BYTES_MIN + PREFIX_BYTES);
    buf.extend_from_slice(&frame(1 << 20)[..LARGE_FRAME_BYTES_MIN + PREFIX_BYTES]);
    inbound.received(buf, &mut frames).expect("the length is allowed");
    let RecvInto::Fill(buf) = inbound.receive_buffer(false) else {
        panic!("a large frame is received straight into its memory")
    };
    assert_eq!((buf.capacity(), buf.len()), (1 << 20, LARGE_FRAME_BYTES_MIN));
}

#[test]
fn an_invalid_length_reports_the_sniffed_protocol() {
    for (prefix, len, guess) in [
        ([0, 0, 0, 0], 0, Sniffed::Unknown),
        ([0xFF, 0xFF, 0xFF, 0xFE], -2, Sniffed::Unknown),
        ([0x7F, 0xFF, 0xFF, 0xFF], i32::MAX, Sniffed::Unknown),
        ([0x16, 0x03, 0x01, 0x02], 0x1603_0102, Sniffed::Tls),
        (*b"GET ", 0x4745_5420, Sniffed::Http),
    ] {
        let mut buf = Buf::with_capacity(4);
        buf.extend_from_slice(&prefix);
        let got = Inbound::new(MAX).received(buf, &mut Vec::new());
        let Err(CloseReason::FrameLength { len: got_len, max: MAX, guess: got_guess }) = got else {
            panic!("{prefix:?} gave {got:?}")
        };
        assert_eq!((got_len, got_guess), (len, guess));
    }
}
