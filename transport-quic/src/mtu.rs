//! Datagram sizes, chosen so that a shrinking MTU does not stall a connection.
//!
//! quinn falls back to the minimum size only after four loss bursts that consist of large packets alone. Each takes a
//! probe timeout, and ACKs are lost with the data, so a busy WAN connection stalls for many seconds.

use crate::limits::{DATAGRAM_BYTES, DATAGRAM_BYTES_MIN, DATAGRAM_BYTES_REMOTE};
use quinn_proto::MtuDiscoveryConfig;
use std::net::IpAddr;
use std::ops::Range;

/// MTU discovery towards `peer`. Datagrams that leave the host fit the smallest supported MTU, so they never need the
/// fallback.
pub(crate) fn discovery(peer: IpAddr) -> MtuDiscoveryConfig {
    let mut config = MtuDiscoveryConfig::default();
    config.upper_bound(if peer.to_canonical().is_loopback() { DATAGRAM_BYTES } else { DATAGRAM_BYTES_REMOTE });
    config
}

/// The datagram to resend, once, after a send of `bytes` in segments of `segment_bytes` has failed.
///
/// The kernel fails an oversized send as a whole. If its small last datagram were lost too, quinn would never detect
/// the black hole and reduce the size. The datagram is resent after any error, because older kernels report EINVAL
/// instead of EMSGSIZE, and a queued ICMP error fails an unrelated send.
pub fn to_resend(bytes: usize, segment_bytes: usize) -> Option<Range<usize>> {
    let last = bytes.checked_sub(1)?.checked_div(segment_bytes)? * segment_bytes..bytes;
    (last.len() <= DATAGRAM_BYTES_MIN).then_some(last)
}
