//! Tests of what accompanies an upload on each provider.

use super::mock::{self, Mock};
use super::{GCS_EMULATOR_KEY, file_with, open, store};
use bytes::Bytes;
use hyper::Request;
use tiering::bucket::Condition;

const S3: &str = "url=s3://b access.key.id=id secret.access.key=s";
const GCS: &str = "url=gs://b";
const AZURE: &str = "url=az://c access.key.id=account secret.access.key=a2V5";
const AZURE_SAS: &str = "url=az://c access.key.id=account session.token=sv=1&sig=abc";

async fn upload(settings: &str, key: &str, condition: Condition) -> Request<Bytes> {
    let mock = Mock::start(|_| hyper::Response::builder().header("etag", "1").body("".into()).unwrap()).await;
    let key_file = file_with(GCS_EMULATOR_KEY);
    let settings = format!("{settings} endpoint={} credentials.file={}", mock.url, key_file.path().display());
    open(&settings, "").put(key, Bytes::from("abc"), condition).await.unwrap();
    mock.take_requests().pop().unwrap()
}

#[tokio::test]
async fn every_upload_has_a_checksum() {
    for settings in [S3, GCS, AZURE, AZURE_SAS] {
        for condition in [Condition::None, Condition::Absent] {
            let request = upload(settings, "c/a", condition).await;
            // The digest of "abc" in RFC 1321, in base64.
            assert_eq!(mock::header(&request, "content-md5"), Some("kAFQmDzST7DWlj99KOF/cg=="), "{settings}");
            assert!(request.headers().get_all("authorization").iter().count() <= 1, "{request:?}");
            assert!(request.uri().to_string().matches("sig=").count() <= 1, "{request:?}");
        }
    }
}

#[tokio::test]
async fn s3_express_gets_sha256_instead_of_md5() {
    let request = upload(&S3.replace("//b", "//b--use1-az4--x-s3"), "c/a", Condition::Absent).await;
    assert_eq!(mock::header(&request, "content-md5"), None);
    // The digest of "abc" in FIPS 180, in base64.
    assert_eq!(mock::header(&request, "x-amz-checksum-sha256"), Some("ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0="));
    assert!(mock::header(&request, "authorization").unwrap().contains("x-amz-checksum-sha256"), "{request:?}");
}

#[tokio::test]
async fn every_upload_names_its_encryption() {
    const SSE: &str = "x-amz-server-side-encryption";
    for (provider, settings, header, expected) in [
        (S3, "", SSE, None),
        (S3, "encryption=aes256", SSE, Some("AES256")),
        (S3, "encryption=aws:kms", SSE, Some("aws:kms")),
        (S3, "kms.key.id=alias/k", SSE, Some("aws:kms")),
        (S3, "kms.key.id=alias/k encryption=aws:kms:dsse", SSE, Some("aws:kms:dsse")),
        (S3, "kms.key.id=alias/k", "x-amz-server-side-encryption-aws-kms-key-id", Some("alias/k")),
        (GCS, "kms.key.id=projects/p/k", "x-goog-encryption-kms-key-name", Some("projects/p/k")),
        (AZURE, "kms.key.id=scope", "x-ms-encryption-scope", Some("scope")),
    ] {
        let request = upload(&format!("{provider} {settings}"), "c/t/0/manifest", Condition::Absent).await;
        assert_eq!(mock::header(&request, header), expected, "{provider} {settings}");
    }
}

#[tokio::test]
async fn extents_and_the_probe_have_the_storage_class() {
    for (provider, header) in [(S3, "x-amz-storage-class"), (GCS, "x-goog-storage-class"), (AZURE, "x-ms-access-tier")]
    {
        for (key, expected) in [
            ("c/t/0/1.extent", Some("Cool")),
            ("c/probe-1", Some("Cool")),
            ("c/probe-results/1", None),
            ("c/t/0/manifest", None),
            ("c/journal/1.journal", None),
        ] {
            let request = upload(&format!("{provider} class=Cool"), key, Condition::None).await;
            assert_eq!(mock::header(&request, header), expected, "{provider} {key}");
        }
    }
}

#[test]
fn a_node_learns_the_write_interval_of_its_store() {
    let (key_file, log_dir) = (file_with(GCS_EMULATOR_KEY), tempfile::tempdir().unwrap());
    for (provider, expected) in [(S3, 0), (AZURE, 0), (GCS, 1000)] {
        let settings = format!("{provider} endpoint=http://127.0.0.1:1 credentials.file={}", key_file.path().display());
        let bucket = store(&settings, "").unwrap().for_node(log_dir.path()).into_bucket();
        assert_eq!(bucket.write_interval_ms(), expected, "{provider}");
    }
}
