//! Associates each request type with its response type. The table is in
//! [`messages::answers`](crate::messages::answers).

use crate::error::{DecodeError, EncodeError};
use crate::messages::keys::ApiKey;
use crate::reader::Reader;
use crate::version::VersionRange;
use crate::writer::Writer;
use std::time::Duration;

/// A request type that has a response type.
pub trait Api {
    /// The API.
    const KEY: ApiKey;
    /// The versions in which the request can be encoded and its response decoded.
    const VERSIONS: VersionRange;
    /// The response, which borrows from its frame.
    type Response<'a>;

    /// Appends the request's body, or fails and leaves `w` as it was.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
    /// Decodes the response body, and leaves any trailing bytes in `r`.
    fn decode_response<'a>(r: &mut Reader<'a>, version: i16) -> Result<Self::Response<'a>, DecodeError>;
    /// The throttle time, during which the broker does not read from the connection (KIP-219). Zero if this API's
    /// responses have no such field.
    fn throttled(response: &Self::Response<'_>) -> Duration;

    // The names of release 0.1. A trait's items cannot be added from a `compat` module.
    #[doc(hidden)]
    #[deprecated(note = "use `VERSIONS`")]
    const SPOKEN: VersionRange = Self::VERSIONS;
    #[doc(hidden)]
    #[deprecated(note = "use `decode_response`")]
    fn decode<'a>(r: &mut Reader<'a>, version: i16) -> Result<Self::Response<'a>, DecodeError> {
        Self::decode_response(r, version)
    }
}

/// Implements [`Api`] for each row. `throttled` means that the response has a throttle time.
macro_rules! answers {
    ($a:lifetime; $($request:ty => $response:ty $(, $throttled:ident)?;)*) => {$(
        impl $crate::client::Api for $request {
            const KEY: $crate::ApiKey = <$request>::KEY;
            const VERSIONS: $crate::VersionRange = <$request>::VERSIONS;
            type Response<$a> = $response;

            fn encode(&self, w: &mut $crate::Writer, version: i16) -> Result<(), $crate::EncodeError> {
                <$request>::encode(self, w, version)
            }

            fn decode_response<$a>(r: &mut $crate::Reader<$a>, version: i16) -> Result<$response, $crate::DecodeError> {
                <$response>::decode(r, version)
            }

            fn throttled(_response: &Self::Response<'_>) -> std::time::Duration {
                $crate::client::answers!(@time _response $($throttled)?)
            }
        }
    )*};
    (@time $response:ident) => { std::time::Duration::ZERO };
    (@time $response:ident throttled) => {
        std::time::Duration::from_millis(u64::try_from($response.throttle_time_ms).unwrap_or(0))
    };
}
pub(crate) use answers;
