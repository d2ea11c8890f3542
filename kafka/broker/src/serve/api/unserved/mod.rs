//! Keys that Kafka 4.3.1 has and this broker does not serve: each is refused in its own answer, so that a client which asks
//! without looking at ApiVersions learns what is missing instead of losing its connection.
//!
//! Which keys those are is said in the [table](super::row).

use super::Api;
use crate::request::{Disconnect, Request};
use crate::{Broker, Store};
use protocol::messages::keys::supported;
use protocol::{DecodeError, EncodeError, Reader, Writer};

/// An answer, ready to be written in the request's version.
pub(crate) type RefusalAnswer = Box<dyn FnOnce(&mut Writer, i16) -> Result<(), EncodeError>>;

/// Decodes a request, so that one which is no such request is found out, and makes the answer that says why it is refused.
type Refuse = fn(&mut Reader<'_>, i16) -> Result<RefusalAnswer, DecodeError>;

/// How a key is refused.
pub(crate) struct Refused {
    refuse: Refuse,
}

/// Refused with UNSUPPORTED_VERSION.
pub(super) fn unserved<S: Store>(refuse: Refuse) -> Api<S> {
    Api::Refused(Refused { refuse })
}

/// A refusal that is one code for the whole request.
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

impl Refused {
    /// Refuses a request.
    pub(crate) fn handle<S: Store>(
        &self,
        broker: &mut Broker<S>,
        request: &Request<S::Chunk>,
    ) -> Result<(), Disconnect> {
        let key = request.header.key;
        let version = request.header.version;
        if !supported(key).is_some_and(|range| range.contains(version)) {
            return Err(Disconnect::Version { key, version });
        }
        let answer = request.body(self.refuse)?;
        tracing::debug!(api = key.name(), version, peer = %request.client.peer, "not served; refused");
        broker.respond(request.origin, &request.header, answer);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::row;
    use crate::testing::Memory;
    use protocol::messages::keys::VERSIONS;

    /// Every key that clients may send is either served or refused in its own words, in every version.
    #[test]
    fn nothing_falls_between_served_and_refused() {
        for known in VERSIONS {
            let name = known.key.name();
            let refused = match row::<Memory>(known.key) {
                Api::Served(_) | Api::Change(_) | Api::Quorum | Api::AnyVersion(_) => continue,
                Api::Refused(refused) => refused,
                Api::Foreign => panic!("{name} has no row"),
            };
            for version in known.min..=known.max {
                // A count of nothing is 0 in the classic encoding and 1 in the compact one, so that a row of one of them
                // is a request of any kind.
                let zeros = (refused.refuse)(&mut Reader::new(&[0; 256]), version);
                let answer = zeros.or_else(|_| (refused.refuse)(&mut Reader::new(&[1; 256]), version));
                let answer = answer.unwrap_or_else(|e| panic!("{name} v{version}: {e}"));
                let mut w = Writer::new();
                answer(&mut w, version).unwrap_or_else(|e| panic!("{name} v{version}: {e}"));
            }
        }
    }
}
