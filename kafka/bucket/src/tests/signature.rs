//! Verifies the signature of an upload as S3 does, without the library.

use super::mock::{self, Mock, S3};
use super::open;
use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use hyper::Request;
use tiering::bucket::Condition;

fn hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Checks a request without a query, by the key `id` with the secret `s`, in `eu-west-1`. Returns the signed headers.
fn verify(request: &Request<Bytes>) -> String {
    let header = |name: &str| mock::header(request, name).unwrap();
    let mut names = Vec::from_iter(request.headers().iter().map(|(name, _)| name.as_str()));
    names.retain(|name| !["authorization", "content-length", "user-agent"].contains(name));
    names.sort_unstable();
    let signed = names.join(";");

    let lines = Vec::from_iter(names.iter().map(|name| format!("{name}:{}\n", header(name)))).concat();
    let (path, payload, time) = (request.uri().path(), header("x-amz-content-sha256"), header("x-amz-date"));
    let canonical = format!("{}\n{path}\n\n{lines}\n{signed}\n{payload}", request.method());
    let scope = format!("{}/eu-west-1/s3/aws4_request", &time[..8]);
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(canonical.as_bytes()));

    let signature = scope.split('/').chain([text.as_str()]).fold(b"AWS4s".to_vec(), |key, part| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    });
    let expected = format!("Credential=id/{scope}, SignedHeaders={signed}, Signature={}", hex(&signature));
    assert_eq!(header("authorization"), format!("AWS4-HMAC-SHA256 {expected}"));
    signed
}

#[tokio::test]
async fn the_signature_of_an_upload_covers_its_checksum_and_all_other_headers() {
    let (ca_file, tls) = mock::identity();
    for tls in [None, Some(tls)] {
        let (has_tls, mut s3) = (tls.is_some(), S3::default());
        let mock = Mock::start_with(tls, move |request| s3.respond(request)).await;
        let store = format!("url=s3://b region=eu-west-1 endpoint={} ca.file={}", mock.url, ca_file.path().display());

        for (settings, key, body, condition) in [
            ("", "c/a", "abc", Condition::None),
            ("", "c/a", "", Condition::None),
            ("session.token=t kms.key.id=k class=STANDARD_IA", "c/env=prod/0/1.extent", "abc", Condition::Absent),
        ] {
            let bucket = open(&format!("{store} access.key.id=id secret.access.key=s {settings}"), "");
            bucket.put(key, Bytes::from(body), condition).await.unwrap();

            let request = mock.take_requests().pop().unwrap();
            let signed = verify(&request);
            assert!(signed.contains("content-md5"), "{signed}");
            assert_eq!(signed.contains("x-amz-security-token"), settings.contains("session.token"), "{signed}");
            let payload = if has_tls { "UNSIGNED-PAYLOAD".to_owned() } else { sha256(body.as_bytes()) };
            assert_eq!(mock::header(&request, "x-amz-content-sha256"), Some(payload.as_str()));
        }
    }
}
