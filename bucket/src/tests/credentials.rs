//! Tests of each source of credentials. The store, the metadata service and the token service are all mocks.

use super::mock::{self, Mock, Reply};
use super::{open, store};
use crate::keys;
use bytes::Bytes;
use hyper::Request;
use tiering::bucket::BucketError;

/// The metadata services and the token services of all three clouds.
fn issue(request: &Request<Bytes>) -> Reply {
    let has = |name, value| mock::header(request, name) == Some(value);
    let has_session = has("x-aws-ec2-metadata-token", "session");
    let has_identity = format!("{request:?}").contains("=identity-token");
    let body = match request.uri().path() {
        "/latest/api/token" if request.method() == "PUT" => "session",
        "/latest/meta-data/iam/security-credentials/" if has_session => "role\n",
        "/latest/meta-data/iam/security-credentials/role" if has_session => {
            r#"{"AccessKeyId": "issued", "SecretAccessKey": "s", "Token": "t"}"#
        }
        "/computeMetadata/v1/instance/service-accounts/default/token" if has("metadata-flavor", "Google") => {
            r#"{"access_token": "issued"}"#
        }
        "/metadata/identity/oauth2/token" if has("metadata", "true") => r#"{"access_token": "issued"}"#,
        "/tenant/oauth2/v2.0/token" if has_identity => r#"{"access_token": "issued", "expires_in": 3600}"#,
        "/" if has_identity => {
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>issued</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
             <Expiration>2100-01-01T00:00:00Z</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        }
        _ => return mock::reply(401, ""),
    };
    mock::reply(200, body)
}

/// Each source of temporary credentials, and the number of its requests.
const SOURCES: [(&str, usize); 5] = [
    ("url=s3://b credentials=instance", 3),
    ("url=gs://b credentials=instance", 1),
    ("url=az://c credentials=instance access.key.id=account", 1),
    ("url=s3://b credentials=web-identity", 1),
    ("url=az://c credentials=web-identity access.key.id=account", 1),
];

/// Reads a missing key twice. Returns the last error, and the requests to the store and to the issuer.
async fn read_twice(settings: &str, issuer: Mock) -> (BucketError, Vec<Request<Bytes>>, usize) {
    let store = Mock::start(|_| mock::error(404, "NoSuchKey")).await;
    let token_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token_file, "identity-token").unwrap();
    let (file, url) = (token_file.path().display(), &issuer.url);
    let variables = format!(
        "AWS_WEB_IDENTITY_TOKEN_FILE={file} AWS_ROLE_ARN=role AWS_ENDPOINT_URL_STS={url} \
         AZURE_FEDERATED_TOKEN_FILE={file} AZURE_CLIENT_ID=client AZURE_TENANT_ID=tenant AZURE_AUTHORITY_HOST={url}"
    );

    let bucket = open(&format!("{settings} endpoint={} instance.metadata.endpoint={url}", store.url), &variables);
    bucket.get("c/a", None).await.unwrap_err();
    let error = bucket.get("c/a", None).await.unwrap_err();
    (error, store.take_requests(), issuer.take_requests().len())
}

#[tokio::test]
async fn temporary_credentials_are_fetched_once_and_used() {
    for (settings, expected_fetches) in SOURCES {
        let (error, requests, fetches) = read_twice(settings, Mock::start(issue).await).await;
        assert_eq!((error, requests.len(), fetches), (BucketError::Missing, 2, expected_fetches), "{settings}");
        assert!(mock::header(&requests[1], "authorization").unwrap().contains("issued"), "{requests:?}");
    }
}

#[tokio::test]
async fn a_failing_issuer_is_named_and_says_nothing_about_the_object() {
    let unfit = r#"{"access_token": "a\nb", "expires_in": 3600}"#;
    for (status, body) in [(404, "<Code>NoSuchKey</Code>"), (403, ""), (200, "<p>a\nweb page</p>"), (200, unfit)] {
        for (settings, _) in SOURCES {
            let (error, requests, _) =
                read_twice(settings, Mock::start(move |_| mock::reply(status, body)).await).await;
            assert!(error.to_string().starts_with("cannot get credentials from"), "{settings}: {error:?}");
            assert!(requests.is_empty() && !error.to_string().contains("identity-token"), "{settings}: {error}");
        }
    }
}

#[tokio::test]
async fn static_credentials_need_no_issuer() {
    let key_file = tempfile::NamedTempFile::new().unwrap();
    let emulator_key = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    // Some editors add a byte order mark.
    std::fs::write(&key_file, format!("\u{feff}{emulator_key}")).unwrap();

    for (settings, sent) in [
        ("url=s3://b access.key.id=id secret.access.key=s", "Credential=id/"),
        ("url=az://c access.key.id=account secret.access.key=a2V5", "SharedKey account:"),
        ("url=az://c access.key.id=account session.token=sv=1&sig=abc", "sig=abc"),
        (&format!("url=gs://b credentials.file={}", key_file.path().display()), "/b/c%2Fa"),
    ] {
        let (error, requests, fetches) = read_twice(settings, Mock::start(issue).await).await;
        assert_eq!((error, fetches), (BucketError::Missing, 0), "{settings}");
        assert!(format!("{requests:?}").contains(sent), "{requests:?}");
    }
}

#[test]
fn malformed_credentials_are_reported_without_their_contents() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\"hunter2\"").unwrap();
    for (settings, key) in [
        ("url=az://c access.key.id=account secret.access.key=hunter2!", keys::SECRET_ACCESS_KEY),
        ("url=az://c access.key.id=account session.token=hunter2", keys::SESSION_TOKEN),
        (&format!("url=gs://b credentials.file={}", file.path().display()), keys::CREDENTIALS_FILE),
    ] {
        let error = store(&format!("{settings} endpoint=http://127.0.0.1:1"), "").err().unwrap();
        assert!(error.key == key && !error.reason.contains("hunter2"), "{error}");
    }
}
