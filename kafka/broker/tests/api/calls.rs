//! Typed requests to a [`World`]. Responses are leaked, so that they can outlive the next request.
#![allow(clippy::unwrap_used, reason = "a missing or malformed response fails its test")]

use broker::ConnId;
use broker::testing::{Call, World, body_of};
use protocol::Reader;
use protocol::client::Api;

/// The request's frame without its length.
pub(crate) fn encoded<Q: Api>(version: i16, request: &Q) -> Vec<u8> {
    Call::new(Q::KEY, version).frame(|writer, version| request.encode(writer, version))
}

/// A broker with one shard, and two with three shards whose messages arrive in different orders.
pub(crate) fn worlds() -> impl Iterator<Item = World> {
    [(1, 1), (3, 2), (3, 3)].into_iter().map(|(shards, seed)| World::new(shards, seed))
}

pub(crate) trait Calls {
    /// Starts every shard and runs until all are idle.
    fn started(self) -> Self;

    /// Sends a request, runs, and decodes the response.
    fn call<Q: Api>(&mut self, conn: ConnId, version: i16, request: &Q) -> Q::Response<'static>;

    /// `None` while the request waits.
    fn response<Q: Api>(&self, conn: ConnId, version: i16, seq: u64) -> Option<Q::Response<'static>>;
}

impl Calls for World {
    fn started(mut self) -> World {
        self.brokers.iter_mut().for_each(|broker| broker.start(self.now));
        self.run();
        self
    }

    #[track_caller]
    fn call<Q: Api>(&mut self, conn: ConnId, version: i16, request: &Q) -> Q::Response<'static> {
        let seq = self.send(conn, encoded(version, request));
        self.run();
        self.response::<Q>(conn, version, seq).unwrap()
    }

    fn response<Q: Api>(&self, conn: ConnId, version: i16, seq: u64) -> Option<Q::Response<'static>> {
        let body = body_of(self.outcome(conn, seq)?, Q::KEY, version).to_vec().leak();
        Some(Q::decode_response(&mut Reader::new(body), version).unwrap())
    }
}
