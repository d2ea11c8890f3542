//! Runs recorded bytes through the gateway's parsers without sockets, for the fuzzer.

use crate::answers::Answers;
use crate::requests::Requests;
use crate::rewrite::Local;
use bytes::Bytes;
use std::collections::VecDeque;

/// What the broker and the client receive if both streams arrive in pieces of `piece_bytes`. `None` if the gateway disconnects.
pub fn replay(from_client: &[u8], from_broker: &[u8], piece_bytes: usize) -> Option<(Vec<u8>, Vec<u8>)> {
    let (mut requests, mut asked) = (Requests::default(), VecDeque::new());
    let (mut to_broker, mut passed) = (Vec::new(), 0);
    for piece in from_client.chunks(piece_bytes) {
        to_broker.extend_from_slice(piece);
        passed += requests.pass(&mut to_broker[passed..], &mut asked).ok()?;
    }
    to_broker.truncate(passed);

    let (mut answers, mut pieces, mut to_client) = (Answers::default(), Vec::new(), Vec::new());
    let mut to_local = |_, _: &str, _| Ok(Local { host: "localhost".to_owned(), port: 9092 });
    for piece in from_broker.chunks(piece_bytes) {
        answers.push(Bytes::copy_from_slice(piece), &mut asked, &mut to_local, &mut pieces).ok()?;
        pieces.drain(..).for_each(|piece| to_client.extend_from_slice(&piece));
    }
    Some((to_broker, to_client))
}
