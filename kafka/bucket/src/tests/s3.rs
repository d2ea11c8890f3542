//! Tests of the S3 client against a mock.

use super::mock::{self, Mock, S3};
use super::{check_conformance, open, store};
use crate::keys;
use bytes::Bytes;
use std::rc::Rc;
use tiering::bucket::{Bucket, BucketError, Condition};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

fn at(url: &str, endpoint: &str) -> Rc<dyn Bucket> {
    open(&format!("url={url} endpoint={endpoint} access.key.id=id secret.access.key=s session.token=hunter2"), "")
}

async fn errors_of_all_calls(bucket: &dyn Bucket) -> [BucketError; 4] {
    [
        bucket.get("c/a", None).await.unwrap_err(),
        bucket.put("c/a", Bytes::from("a"), Condition::Absent).await.unwrap_err(),
        bucket.list("c/").await.unwrap_err(),
        bucket.delete(vec!["c/a".into()]).await.unwrap_err(),
    ]
}

#[tokio::test]
async fn s3_conforms_below_its_prefix() {
    let mut s3 = S3::default();
    let mock = Mock::start(move |request| s3.respond(request)).await;
    check_conformance(&*at("s3://b/some/prefix", &mock.url)).await;

    for request in mock.take_requests() {
        assert!(request.uri().to_string().replace("%2F", "/").contains("some/prefix/c/"), "{request:?}");
        assert!(mock::header(&request, "authorization").unwrap().contains("Credential=id/"), "{request:?}");
        // Without TLS, only the signature protects the body.
        assert_ne!(mock::header(&request, "x-amz-content-sha256"), Some("UNSIGNED-PAYLOAD"));
    }
}

#[tokio::test]
async fn every_call_is_one_attempt_and_no_failure_looks_like_an_empty_bucket() {
    for (status, code, is_refusal, text) in [
        (404, "NoSuchBucket", true, "the bucket does not exist"),
        (404, "", true, "remote.log.storage.endpoint"),
        (403, "SignatureDoesNotMatch", true, "access is denied"),
        (400, "AuthorizationHeaderMalformed", true, "remote.log.storage.region=eu-west-1"),
        (503, "SlowDown", false, "HTTP 503 SlowDown"),
    ] {
        let body = format!("<Error><Code>{code}</Code><Region>eu-west-1</Region><Token-0>hunter2</Token-0></Error>");
        let mock = Mock::start(move |_| mock::reply(status, body.clone())).await;
        for error in errors_of_all_calls(&*at("s3://b", &mock.url)).await {
            assert_eq!(matches!(error, BucketError::Refused(_)), is_refusal, "{error:?}");
            assert!(error.to_string().contains(text) && !error.to_string().contains("hunter2"), "{error}");
        }
        assert_eq!(mock.take_requests().len(), 4);
    }
}

#[tokio::test]
async fn a_conflict_fails_only_a_condition() {
    let mock = Mock::start(|_| mock::error(409, "ConditionalRequestConflict")).await;
    let bucket = at("s3://b", &mock.url);
    assert_eq!(bucket.put("c/a", Bytes::new(), Condition::Absent).await, Err(BucketError::ConditionFailed));
    assert!(matches!(bucket.put("c/a", Bytes::new(), Condition::None).await, Err(BucketError::Unknown(_))));
}

#[tokio::test]
async fn a_broken_connection_has_an_unknown_outcome() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    for error in errors_of_all_calls(&*at("s3://b", &endpoint)).await {
        assert!(matches!(&error, BucketError::Unknown(text) if text.contains(&endpoint)), "{error:?}");
    }
}

#[tokio::test]
async fn an_abandoned_call_closes_its_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = at("s3://b", &format!("http://{}", listener.local_addr().unwrap()));
    let received = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_u8().await.unwrap();
        socket
    };
    let mut socket = tokio::select! {
        result = bucket.get("c/a", None) => panic!("{result:?}"),
        socket = received => socket,
    };
    socket.read_to_end(&mut Vec::new()).await.unwrap();
}

#[tokio::test]
async fn tls_needs_a_trusted_ca_and_leaves_the_payload_unsigned() {
    let ((trusted, server), (other, _)) = (mock::identity(), mock::identity());
    let mut s3 = S3::default();
    let mock = Mock::start_with(Some(server), move |request| s3.respond(request)).await;
    let put = |ca_file: &tempfile::NamedTempFile| {
        let bucket = at("s3://b", &format!("{} ca.file={}", mock.url, ca_file.path().display()));
        bucket.put("c/a", Bytes::from("a"), Condition::Absent)
    };

    let error = put(&other).await.unwrap_err();
    assert!(matches!(&error, BucketError::Refused(text) if text.contains(keys::CA_FILE)), "{error:?}");
    put(&trusted).await.unwrap();
    let requests = mock.take_requests();
    assert_eq!((requests.len(), mock::header(&requests[0], "x-amz-content-sha256")), (1, Some("UNSIGNED-PAYLOAD")));
}

#[test]
fn a_malformed_certificate_in_the_ca_file_is_not_skipped() {
    let valid = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap().cert.pem();
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = format!("url=s3://b endpoint=https://127.0.0.1:1 ca.file={}", file.path().display());

    // As files are concatenated: plainly, without a final newline, with a byte order mark, or indented.
    for between in ["\n", "", "\n\u{feff}", "\n  "] {
        let malformed = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        std::fs::write(&file, [valid.trim_end(), between, malformed].concat()).unwrap();
        let error = store(&settings, "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s").err().unwrap();
        assert!(error.to_string().contains("certificate 2 is malformed"), "{between:?}: {error}");
    }
}

#[test]
fn an_unusable_ca_file_is_reported_before_any_request() {
    let empty = tempfile::NamedTempFile::new().unwrap();
    for path in [empty.path().to_owned(), empty.path().with_extension("missing")] {
        let settings = format!("url=s3://b endpoint=https://127.0.0.1:1 ca.file={}", path.display());
        let error = store(&settings, "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s").err().unwrap();
        assert_eq!(error.key, keys::CA_FILE, "{error}");
    }
}
