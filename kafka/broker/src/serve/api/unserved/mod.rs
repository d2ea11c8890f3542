//! APIs that are not advertised under the current configuration. A client that calls one anyway gets an error response instead of
//! losing its connection.
//!
//! Which keys those are is said in the [table](super::row).

use crate::request::{Disconnect, Request};
use crate::{Broker, Store};
use protocol::messages::keys::supported;
use protocol::{DecodeError, EncodeError, Reader, Writer};

/// An answer, ready to be written in the request's version.
pub(crate) type RefusalAnswer = Box<dyn FnOnce(&mut Writer, i16) -> Result<(), EncodeError>>;

/// Decodes a request, so that one which is no such request is found out, and makes the answer that says why it is refused.
pub(crate) type Refuse = fn(&mut Reader<'_>, i16) -> Result<RefusalAnswer, DecodeError>;

/// Refuses the whole request with UNSUPPORTED_VERSION.
macro_rules! whole {
    ($request:ident => $response:ident) => {
        |r, version| {
            $request::decode(r, version)?;
            let error_code = protocol::ErrorCode::UnsupportedVersion.code();
            let answer = $response { error_code, ..Default::default() };
            Ok(Box::new(move |w, version| answer.encode(w, version)))
        }
    };
}
pub(super) use whole;

/// Refuses a request.
pub(crate) fn handle<S: Store>(
    refuse: Refuse,
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
) -> Result<(), Disconnect> {
    let key = request.header.key;
    let version = request.header.version;
    if !supported(key).is_some_and(|range| range.contains(version)) {
        return Err(Disconnect::Version { key, version });
    }
    let answer = request.body(refuse)?;
    tracing::debug!(api = key.name(), version, peer = %request.client.peer, "not served; refused");
    broker.respond(request.origin, &request.header, answer);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Api, row};
    use crate::testing::Memory;
    use protocol::messages::keys::VERSIONS;

    /// Every key that clients may send is either served or refused in its own words, in every version.
    #[test]
    fn nothing_falls_between_served_and_refused() {
        for known in VERSIONS {
            let name = known.key.name();
            let refuse = match row::<Memory>(known.key) {
                Api::Served(_) | Api::Change(_) | Api::Quorum | Api::AnyVersion(_) => continue,
                Api::Refused(refuse) => refuse,
                Api::Foreign => panic!("{name} has no row"),
            };
            for version in known.min..=known.max {
                // A count of nothing is 0 in the classic encoding and 1 in the compact one, so that a row of one of them
                // is a request of any kind.
                let zeros = refuse(&mut Reader::new(&[0; 256]), version);
                let answer = zeros.or_else(|_| refuse(&mut Reader::new(&[1; 256]), version));
                let answer = answer.unwrap_or_else(|e| panic!("{name} v{version}: {e}"));
                let mut w = Writer::new();
                answer(&mut w, version).unwrap_or_else(|e| panic!("{name} v{version}: {e}"));
            }
        }
    }
}
