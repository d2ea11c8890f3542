//! Frames a request, and matches the response frame to it.

use crate::error::{DecodeError, EncodeError};
use crate::header::{RequestHeader, ResponseHeader};
use crate::messages::keys::ApiKey;
use crate::reader::Reader;
use crate::writer::Writer;

/// The header fields of a request that are needed to decode its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InFlight {
    /// The API.
    pub key: ApiKey,
    /// The version of the request and of its response.
    pub version: i16,
    /// The correlation id, which the response echoes.
    pub correlation_id: i32,
}

/// Why a frame is not a valid response to the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AnswerError {
    /// The response belongs to another request.
    #[error("a response with correlation id {got}, expected {expected}")]
    OtherRequest {
        /// The response's correlation id.
        got: i32,
        /// The request's correlation id.
        expected: i32,
    },
    /// The response does not decode in the request's API and version.
    #[error("a malformed response: {0}")]
    Unreadable(#[from] DecodeError),
}

impl InFlight {
    /// Encodes the request frame: length prefix, header, and the body that `body` appends.
    ///
    /// # Panics
    /// If `body` writes [`Records::External`](crate::Records::External).
    pub fn frame(
        &self,
        client_id: &str,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<Vec<u8>, EncodeError> {
        let mut writer = Writer::new();
        let start = writer.begin_frame();
        let header = RequestHeader {
            api_key: self.key as i16,
            api_version: self.version,
            correlation_id: self.correlation_id,
            client_id: Some(client_id.into()),
        };
        header.encode(&mut writer)?;
        body(&mut writer)?;
        writer.end_frame(start)?;
        #[expect(clippy::expect_used, reason = "a client's mistake, named in the doc")]
        Ok(writer.into_bytes().expect("a client's request holds its records"))
    }

    /// Returns the response body in `frame`, which excludes the length prefix.
    ///
    /// The correlation id is checked first, because a response to another request may have another header version.
    pub fn body<'f>(&self, frame: &'f [u8]) -> Result<&'f [u8], AnswerError> {
        let got = Reader::new(frame).i32()?;
        if got != self.correlation_id {
            return Err(AnswerError::OtherRequest { got, expected: self.correlation_id });
        }
        let mut reader = Reader::new(frame);
        ResponseHeader::decode(&mut reader, self.key, self.version)?;
        Ok(&frame[reader.position()..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::HeartbeatRequest;

    const HEARTBEAT: InFlight = InFlight { key: ApiKey::Heartbeat, version: 4, correlation_id: 7 };

    #[test]
    fn a_request_stands_behind_its_length_and_its_header() {
        let request = HeartbeatRequest { group_id: "g".into(), member_id: "m".into(), ..Default::default() };
        let frame = HEARTBEAT.frame("me", |w| request.encode(w, 4)).unwrap();
        let header = [0, 12, 0, 4, 0, 0, 0, 7, 0, 2, b'm', b'e', 0];
        let body = [2, b'g', 0, 0, 0, 0, 2, b'm', 0, 0];
        assert_eq!(frame, [&[0, 0, 0, 23][..], &header, &body].concat());
    }

    #[test]
    fn a_request_that_the_version_cannot_say_is_an_error() {
        let request = HeartbeatRequest { group_instance_id: Some("i".into()), ..Default::default() };
        let error = HEARTBEAT.frame("me", |w| request.encode(w, 2)).unwrap_err();
        assert_eq!(error, EncodeError::FieldNotInVersion { field: "GroupInstanceId", version: 2 });
    }

    #[test]
    fn an_answer_is_told_by_its_number() {
        assert_eq!(HEARTBEAT.body(&[0, 0, 0, 7, 0, b'a', b'b']), Ok(&b"ab"[..]));
        let other = AnswerError::OtherRequest { got: 6, expected: 7 };
        assert_eq!(HEARTBEAT.body(&[0, 0, 0, 6]), Err(other), "whatever header the other answer has");
    }

    #[test]
    fn an_answer_that_ends_in_its_header_is_an_error() {
        for frame in [&[][..], &[0, 0, 0], &[0, 0, 0, 7], &[0, 0, 0, 7, 1, 9, 200]] {
            assert!(matches!(HEARTBEAT.body(frame), Err(AnswerError::Unreadable(_))), "{frame:?}");
        }
    }
}
