//! Keeps the ids of a shard's transports apart, so that a response or a completion finds its transport without a
//! search.

use crate::event::ConnId;
use engine::io::{Owner, Token};

const BITS: u32 = 3;
const CONN_SHIFT: u32 = u64::BITS - BITS;
const TOKEN_SHIFT: u32 = Token::PAYLOAD_BITS - BITS;

/// The top bits of a transport's channel ids and op tokens. TCP has 0, QUIC 4 and the dialer 6; the others are free.
///
/// ```text
///  channel id:  namespace (3) | the node's (1) | the transport's (60)
///  token:    owner (8)     | namespace (3)  | the transport's (53)
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Namespace(u8);

impl Namespace {
    pub(crate) const COUNT: usize = 1 << BITS;
    /// For the ops of a shard's one [`Dialer`](crate::Dialer).
    pub const DIALER: Namespace = Namespace::new(6);
    /// Clear in every id from [`Namespace::conn_id`]. The node marks the controller's channels with it.
    pub const NODE_BIT: u64 = 1 << (CONN_SHIFT - 1);

    /// Panics unless `number` is below 8.
    pub const fn new(number: u8) -> Namespace {
        assert!((number as usize) < Self::COUNT, "a namespace has three bits");
        Namespace(number)
    }

    /// A channel id from the low 60 bits of `number`, so that a counter in its high bits wraps.
    #[inline]
    pub fn conn_id(self, number: u64) -> ConnId {
        ConnId(u64::from(self.0) << CONN_SHIFT | number & (Self::NODE_BIT - 1))
    }

    /// An op token. Panics if `payload` is wider than 53 bits.
    #[inline]
    pub fn token(self, payload: u64) -> Token {
        assert!(payload >> TOKEN_SHIFT == 0, "the payload overlaps the namespace");
        Token::new(Owner::Net, u64::from(self.0) << TOKEN_SHIFT | payload)
    }

    /// The payload that [`Namespace::token`] was given.
    #[inline]
    pub fn payload(token: Token) -> u64 {
        token.payload() & ((1 << TOKEN_SHIFT) - 1)
    }

    /// The namespace of a channel.
    #[inline]
    pub fn of_channel(conn: ConnId) -> Namespace {
        Namespace((conn.0 >> CONN_SHIFT) as u8)
    }

    /// The namespace of an op.
    #[inline]
    pub fn of_op(token: Token) -> Namespace {
        Namespace((token.payload() >> TOKEN_SHIFT) as u8)
    }

    #[inline]
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_ids_stay_in_their_namespace() {
        for namespace in (0..8).map(Namespace::new) {
            let conn = namespace.conn_id(u64::MAX);
            assert_eq!((Namespace::of_channel(conn), conn.0 & Namespace::NODE_BIT), (namespace, 0));
            assert_eq!(Namespace::of_op(namespace.token((1 << 53) - 1)), namespace);
        }
    }
}
