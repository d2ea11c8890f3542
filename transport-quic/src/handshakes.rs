//! Limits the concurrent handshakes of a shard. A handshake costs more than any request, and the source address of its
//! first datagram may be spoofed. Closed connections also count until their memory is freed.

use crate::limits::{HANDSHAKES_MAX, HANDSHAKES_PER_IP_MAX, RETRY_THRESHOLD, RETRY_THRESHOLD_PER_IP};
use std::collections::HashMap;
use std::net::IpAddr;

/// What to do with the first datagram of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeDecision {
    /// Begin the handshake.
    Accept,
    /// Send a Retry, which validates the address.
    Retry,
    /// Drop the datagram.
    Ignore,
}

/// The handshakes in progress on a shard.
#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    open: usize,
    by_ip: HashMap<IpAddr, usize>,
}

impl Handshakes {
    /// Decides how to handle a new connection from `ip`. `is_validated` is true if a Retry token has validated the
    /// address.
    pub(crate) fn decide(&self, ip: IpAddr, is_validated: bool) -> HandshakeDecision {
        let from_ip = self.by_ip.get(&ip.to_canonical()).copied().unwrap_or(0);
        if self.open >= HANDSHAKES_MAX || from_ip >= HANDSHAKES_PER_IP_MAX {
            HandshakeDecision::Ignore
        } else if !is_validated && (self.open >= RETRY_THRESHOLD || from_ip >= RETRY_THRESHOLD_PER_IP) {
            HandshakeDecision::Retry
        } else {
            HandshakeDecision::Accept
        }
    }

    pub(crate) fn begin(&mut self, ip: IpAddr) {
        self.open += 1;
        *self.by_ip.entry(ip.to_canonical()).or_default() += 1;
    }

    /// Records the end of a handshake from `ip`, successful or not.
    pub(crate) fn end(&mut self, ip: IpAddr) {
        self.open -= 1;
        let ip = ip.to_canonical();
        if let Some(from_ip) = self.by_ip.get_mut(&ip) {
            *from_ip -= 1;
            if *from_ip == 0 {
                self.by_ip.remove(&ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(number: usize) -> IpAddr {
        IpAddr::from((number as u32 + 1).to_be_bytes())
    }

    #[test]
    fn load_triggers_retries_and_then_drops() {
        let mut handshakes = Handshakes::default();
        let (one, other) = (ip(5000), ip(5001));
        let mut seen = Vec::new();
        for number in 0..=HANDSHAKES_MAX {
            let now = (handshakes.decide(other, false), handshakes.decide(other, true));
            if seen.last().is_none_or(|(_, last)| *last != now) {
                seen.push((number, now));
            }
            handshakes.begin(ip(number));
        }
        use HandshakeDecision::{Accept, Ignore, Retry};
        let expected = [(0, (Accept, Accept)), (RETRY_THRESHOLD, (Retry, Accept)), (HANDSHAKES_MAX, (Ignore, Ignore))];
        assert_eq!(seen, expected);
        (0..=HANDSHAKES_MAX).for_each(|number| handshakes.end(ip(number)));
        (0..RETRY_THRESHOLD_PER_IP).for_each(|_| handshakes.begin(one));
        assert_eq!([one, other].map(|ip| handshakes.decide(ip, false)), [Retry, Accept]);
        (RETRY_THRESHOLD_PER_IP..HANDSHAKES_PER_IP_MAX).for_each(|_| handshakes.begin(one));
        assert_eq!([one, other].map(|ip| handshakes.decide(ip, true)), [Ignore, Accept]);
        (0..HANDSHAKES_PER_IP_MAX).for_each(|_| handshakes.end(one));
        assert!(handshakes.by_ip.is_empty() && handshakes.open == 0);
    }
}
