//! Tests that an error has the store's own reason, its request id and the key, and no credential.

use super::mock::{self, Mock};
use super::{GCS_EMULATOR_KEY, file_with, open};
use bytes::Bytes;
use tiering::bucket::Condition;

#[tokio::test]
async fn every_error_has_the_reason_the_request_id_and_the_key() {
    let key_file = file_with(GCS_EMULATOR_KEY);
    for (settings, id_header, reason) in [
        ("url=s3://b access.key.id=id secret.access.key=s", "x-amz-request-id", "<Message>It&apos;s why</Message>"),
        ("url=gs://b", "x-guploader-uploadid", "<Message>Denied.</Message><Details>It's why</Details>"),
        ("url=az://c access.key.id=a secret.access.key=a2V5", "x-ms-request-id", "<Message>It's why\nTime:1</Message>"),
    ] {
        for status in [400, 403, 409, 412, 429, 500, 501] {
            let mock = Mock::start(move |_| {
                let mut reply = mock::reply(status, format!("<Error><Code>Oops</Code>{reason}</Error>"));
                reply.headers_mut().insert(id_header, "4F2A".parse().unwrap());
                reply
            })
            .await;
            let bucket =
                open(&format!("{settings} endpoint={} credentials.file={}", mock.url, key_file.path().display()), "");

            for error in [
                bucket.get("c/key", None).await.unwrap_err(),
                bucket.put("c/key", Bytes::new(), Condition::None).await.unwrap_err(),
                bucket.list("c/key/").await.unwrap_err(),
                bucket.delete(vec!["c/key".into()]).await.unwrap_err(),
            ] {
                let (text, start) = (error.to_string(), format!("HTTP {status} Oops"));
                let has_all = [&start, "It's why", "request id 4F2A", "c/key"].iter().all(|part| text.contains(part));
                assert!(has_all && !text.contains('\n'), "{settings}: {text}");
            }
        }
    }
}

#[tokio::test]
async fn a_reason_that_repeats_a_credential_is_shown_without_it() {
    for settings in [
        "url=s3://b access.key.id=id secret.access.key=s session.token=hunter2",
        "url=az://c access.key.id=account session.token=sv=1&sig=hunter2",
    ] {
        let mock = Mock::start(|_| mock::reply(403, "<Error><Message>hunter2 has expired</Message></Error>")).await;
        let error = open(&format!("{settings} endpoint={}", mock.url), "").get("c/a", None).await.unwrap_err();
        assert!(error.to_string().contains("\"(secret) has expired\""), "{error}");
    }
}
