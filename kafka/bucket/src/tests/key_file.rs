//! Tests of static keys that are replaced while the node runs.

use super::mock::{self, Mock};
use super::{GCS_EMULATOR_KEY, file_with, open};
use crate::keys;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};
use tiering::bucket::{Bucket, BucketError};

/// Reads a missing key until `is_done` with the error.
async fn read_until(bucket: &dyn Bucket, mut is_done: impl FnMut(BucketError) -> bool) {
    let poll = async {
        while !is_done(bucket.get("c/a", None).await.unwrap_err()) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), poll).await.unwrap();
}

/// Each version is a file's text, and a part of the requests that use it.
async fn check_reload(settings: &str, [old, new]: [(&str, &str); 2]) {
    let (store, file) = (Mock::start(|_| mock::error(404, "NoSuchKey")).await, file_with(old.0));
    let settings = format!("{settings} endpoint={} credentials.file={}", store.url, file.path().display());
    let bucket = open(&settings, "");
    let has_sent = |part: &str| {
        let request = store.take_requests().pop().unwrap();
        // Google's token is a JWT, whose claims name the account.
        let claims = mock::header(&request, "authorization").and_then(|token| token.split('.').nth(1));
        let claims = claims.and_then(|claims| BASE64_URL_SAFE_NO_PAD.decode(claims).ok()).unwrap_or_default();
        format!("{request:?} {}", String::from_utf8_lossy(&claims)).contains(part)
    };
    assert_eq!(bucket.get("c/a", None).await.unwrap_err(), BucketError::Missing);
    assert!(has_sent(old.1), "{settings}");

    std::fs::write(&file, "hunter2").unwrap();
    read_until(&*bucket, |error| {
        assert!(!error.to_string().contains("hunter2"), "{error}");
        matches!(error, BucketError::Unknown(text) if text.contains(keys::CREDENTIALS_FILE))
    })
    .await;

    std::fs::write(&file, new.0).unwrap();
    read_until(&*bucket, |error| error == BucketError::Missing).await;
    assert!(has_sent(new.1), "{settings}");
}

#[tokio::test]
async fn an_s3_key_is_reloaded() {
    let profiles = "[default]\naws_access_key_id = old\naws_secret_access_key = s\n[other]\naws_access_key_id = x\n";
    let variables = "export AWS_ACCESS_KEY_ID=new\r\nAWS_SECRET_ACCESS_KEY=s\r\nAWS_SESSION_TOKEN=\"fresh==\"\r\n";
    check_reload("url=s3://b", [(profiles, "Credential=old/"), (variables, "token\": \"fresh==\"")]).await;
}

#[tokio::test]
async fn an_azure_key_is_reloaded() {
    let versions =
        [("AZURE_STORAGE_KEY=a2V5", "SharedKey account:"), ("AZURE_STORAGE_SAS_TOKEN=sv=1&sig=new", "sig=new")];
    check_reload("url=az://c access.key.id=account", versions).await;
}

#[tokio::test]
async fn a_google_key_is_reloaded() {
    let private_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap().serialize_pem();
    let key = |email| serde_json::json!({"private_key": private_key, "private_key_id": "1", "client_email": email});
    check_reload("url=gs://b", [(&key("old@").to_string(), "old@"), (&key("new@").to_string(), "new@")]).await;
}

#[tokio::test]
async fn a_key_outlasts_its_file_or_pipe() {
    let (store, file) = (Mock::start(|_| mock::error(404, "NoSuchKey")).await, file_with(GCS_EMULATOR_KEY));
    let (pipe, mut writer) = std::io::pipe().unwrap();
    writer.write_all(GCS_EMULATOR_KEY.as_bytes()).unwrap();
    drop(writer);

    let paths = [file.path().display().to_string(), format!("/dev/fd/{}", pipe.as_raw_fd())];
    let buckets = paths.map(|path| open(&format!("url=gs://b endpoint={} credentials.file={path}", store.url), ""));
    let opened = Instant::now();
    file.close().unwrap();

    // A request that begins a second after the last read is due to reload the file.
    read_until(&*buckets[0], |_| opened.elapsed() > Duration::from_secs(1)).await;
    for bucket in buckets {
        assert_eq!(bucket.get("c/a", None).await.unwrap_err(), BucketError::Missing);
    }
}
