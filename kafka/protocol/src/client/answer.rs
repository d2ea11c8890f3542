//! A response that owns the frame from which its fields borrow.

use super::api::Api;
use super::in_flight::{AnswerError, InFlight};
use crate::reader::Reader;
use std::marker::PhantomData;
use std::time::Duration;

/// A validated response. [`read`](Answer::read) decodes its fields, which borrow from it.
#[derive(Debug)]
pub struct Answer<Q> {
    frame: Vec<u8>,
    /// Where the body begins.
    body: usize,
    version: i16,
    throttled: Duration,
    api: PhantomData<fn() -> Q>,
}

impl<Q: Api> Answer<Q> {
    /// Takes the response frame for `request`, and checks that it decodes.
    pub fn new(request: &InFlight, frame: Vec<u8>) -> Result<Self, AnswerError> {
        debug_assert_eq!(request.key, Q::KEY, "the answer to another request");
        let body = request.body(&frame)?;
        let throttled = Q::throttled(&Q::decode_response(&mut Reader::new(body), request.version)?);
        let body = frame.len() - body.len();
        Ok(Answer { frame, body, version: request.version, throttled, api: PhantomData })
    }

    /// The response.
    pub fn read(&self) -> Q::Response<'_> {
        #[expect(clippy::expect_used, reason = "new() has read these bytes in this version")]
        Q::decode_response(&mut Reader::new(&self.frame[self.body..]), self.version).expect("it was read before")
    }

    /// The throttle time, during which the broker does not read from the connection. Zero if not throttled.
    pub fn throttled(&self) -> Duration {
        self.throttled
    }

    /// The API version of the request and the response.
    pub fn version(&self) -> i16 {
        self.version
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ApiKey;
    use crate::messages::{FindCoordinatorRequest, SaslHandshakeRequest};

    #[test]
    fn what_was_checked_can_be_read() {
        let request = InFlight { key: ApiKey::FindCoordinator, version: 1, correlation_id: 1 };
        let body = [0, 0, 0, 250, 0, 15, 0, 2, b'n', b'o', 0, 0, 0, 3, 0, 1, b'h', 0, 0, 0, 9];
        let frame = [&[0, 0, 0, 1][..], &body].concat();
        let answer = Answer::<FindCoordinatorRequest<'_>>::new(&request, frame.clone()).unwrap();
        assert_eq!((answer.throttled(), answer.version()), (Duration::from_millis(250), 1));
        let response = answer.read();
        assert_eq!((response.error_code, response.error_message.as_deref()), (15, Some("no")));
        assert_eq!((response.node_id, &*response.host, response.port), (3, "h", 9));
        for len in 0..frame.len() {
            let cut = Answer::<FindCoordinatorRequest<'_>>::new(&request, frame[..len].to_vec());
            assert!(matches!(cut, Err(AnswerError::Unreadable(_))), "{len} bytes");
        }
    }

    #[test]
    fn an_answer_without_a_throttle_time_has_none() {
        let request = InFlight { key: ApiKey::SaslHandshake, version: 1, correlation_id: 1 };
        let answer = Answer::<SaslHandshakeRequest<'_>>::new(&request, vec![0, 0, 0, 1, 0, 33, 0, 0, 0, 0]).unwrap();
        assert_eq!((answer.throttled(), answer.read().error_code), (Duration::ZERO, 33));
    }
}
