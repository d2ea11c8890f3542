//! The error codes that report to the peer why a channel or connection was closed.

use quinn_proto::VarInt;
use transport::CloseReason;

/// Application error codes on streams and connections, as WIRE.md lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum CloseCode {
    /// A clean close.
    NoError = 0,
    /// A frame length below 1 or above the limit.
    FrameLength = 1,
    /// The stream ended inside a frame.
    FrameCut = 2,
    /// An error for which a Kafka broker would close a TCP connection.
    RequestRefused = 3,
    /// Too many streams: a connection limit, such as `max.connections`, counts each stream as one connection.
    TooManyWires = 4,
    /// The server is shutting down.
    GoingAway = 5,
}

impl CloseCode {
    /// The peer has opened more streams than the connection limits allow.
    pub const TOO_MANY_STREAMS: CloseCode = CloseCode::TooManyWires;

    /// The code that the peer gets for `reason`.
    pub fn of(reason: &CloseReason) -> CloseCode {
        match reason {
            CloseReason::PeerClosed | CloseReason::Idle { .. } => CloseCode::NoError,
            CloseReason::FrameLength { .. } => CloseCode::FrameLength,
            CloseReason::PeerClosedInFrame { .. } => CloseCode::FrameCut,
            CloseReason::Slow { .. } | CloseReason::Requested(_) | CloseReason::Tls(_) | CloseReason::Io(_) => {
                CloseCode::RequestRefused
            }
            CloseReason::TooMany { .. } | CloseReason::TooManyFromIp { .. } => CloseCode::TOO_MANY_STREAMS,
            CloseReason::Stopping => CloseCode::GoingAway,
        }
    }
}

impl From<CloseCode> for VarInt {
    fn from(code: CloseCode) -> VarInt {
        VarInt::from_u32(code as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use transport::inbound::Inbound;

    #[test]
    fn framing_errors_map_to_close_codes() {
        let failed = Inbound::new(100).push(&101i32.to_be_bytes(), &mut Vec::new()).expect_err("it is too long");
        assert_eq!(CloseCode::of(&failed), CloseCode::FrameLength);
        let mut cut = Inbound::new(100);
        cut.push(&[0, 0, 0, 5, 1], &mut Vec::new()).expect("its length is allowed");
        assert_eq!(CloseCode::of(&cut.eof_reason()), CloseCode::FrameCut);
    }
}
