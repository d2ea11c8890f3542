//! Lists and deletes the [stray directories](protocol::strays) of a broker.

pub use protocol::strays::{Cause, Stray, StrayReason};

use super::private_call::call_broker;
use crate::{Client, Error};
use protocol::internal::calls::PrivateCall;
use protocol::internal::calls::strays::Request;
use std::time::Duration;

/// A broker's stray directories, ordered by path. Fails with `UnsupportedVersion` for Kafka, and for Ringlog before
/// 0.4.
pub fn list(client: &mut Client, broker: i32, timeout: Duration) -> Result<Vec<Stray>, Error> {
    let lines = call_broker(client, broker, PrivateCall::Strays, Request::List.encode(), timeout)?;
    let mut strays = Vec::from_iter(lines.iter().filter_map(|line| Stray::decode(line)));
    strays.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(strays)
}

/// Deletes one of them.
pub fn delete(client: &mut Client, broker: i32, stray: &Stray) -> Result<(), Error> {
    let timeout = client.settings().request_timeout;
    call_broker(client, broker, PrivateCall::Strays, Request::Delete(&stray.path).encode(), timeout).map(drop)
}
