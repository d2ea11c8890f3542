//! Tests of Azure's deletions, whose results arrive as the parts of one successful response.

use super::mock::{self, Mock};
use super::open;
use tiering::bucket::BucketError;

#[tokio::test]
async fn a_deletion_fails_unless_each_key_is_gone() {
    for (part, status, is_done) in [(0, 202, true), (0, 404, true), (0, 500, false), (1, 404, false)] {
        let mock = Mock::start(move |_| {
            let body = format!("--b\r\nContent-ID: {part}\r\n\r\nHTTP/1.1 {status} Reason\r\n\r\n--b--\r\n");
            let mut reply = mock::reply(202, body);
            reply.headers_mut().insert("content-type", "multipart/mixed; boundary=b".parse().unwrap());
            reply
        })
        .await;

        let settings = format!("url=az://c endpoint={} access.key.id=account secret.access.key=a2V5", mock.url);
        match open(&settings, "").delete(vec!["c/a".into()]).await {
            Ok(()) if is_done => {}
            Err(BucketError::Unknown(_)) if !is_done => {}
            other => panic!("part {part} with status {status}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_refused_deletion_has_the_reason_of_its_part() {
    let part = "HTTP/1.1 403 Forbidden\r\nx-ms-error-code: AuthorizationFailure\r\nx-ms-request-id: 4F2A\r\n\r\n\
                <Error><Message>Why</Message></Error>";
    let mock = Mock::start(move |_| mock::reply(202, format!("--b\r\nContent-ID: 0\r\n\r\n{part}\r\n--b--\r\n"))).await;
    let settings = format!("url=az://c endpoint={} access.key.id=account secret.access.key=a2V5", mock.url);
    let error = open(&settings, "").delete(vec!["c/a".into()]).await.unwrap_err();
    let expected = "HTTP 403 AuthorizationFailure \"Why\", request id 4F2A";
    assert!(matches!(&error, BucketError::Refused(text) if text.starts_with(expected)), "{error:?}");
}
