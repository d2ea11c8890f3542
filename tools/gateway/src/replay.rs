//! Runs recorded bytes through the gateway's parsers without sockets, for the fuzzer.

use crate::requests::Requests;
use crate::responses::Responses;
use crate::rewrite::LocalAddress;
use bytes::Bytes;
use std::collections::VecDeque;

/// What the broker and the client receive if both streams arrive in chunks of `piece_bytes`. `None` if the gateway
/// disconnects.
pub fn replay(from_client: &[u8], from_broker: &[u8], piece_bytes: usize) -> Option<(Vec<u8>, Vec<u8>)> {
    let (mut requests, mut pending) = (Requests::default(), VecDeque::new());
    let (mut to_broker, mut passed) = (Vec::new(), 0);
    for chunk in from_client.chunks(piece_bytes) {
        to_broker.extend_from_slice(chunk);
        passed += requests.pass(&mut to_broker[passed..], &mut pending).ok()?;
    }
    to_broker.truncate(passed);

    let (mut responses, mut chunks, mut to_client) = (Responses::default(), Vec::new(), Vec::new());
    let mut to_local = |_, _: &str, _| Ok(LocalAddress { host: "localhost".to_owned(), port: 9092 });
    for chunk in from_broker.chunks(piece_bytes) {
        responses.push(Bytes::copy_from_slice(chunk), &mut pending, &mut to_local, &mut chunks).ok()?;
        chunks.drain(..).for_each(|chunk| to_client.extend_from_slice(&chunk));
    }
    Some((to_broker, to_client))
}
