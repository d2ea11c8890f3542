//! Tests of each source of credentials. The store, the metadata service and the token service are all mocks.

use super::mock::{self, Mock, Reply, TunnelProxy};
use super::{GCS_EMULATOR_KEY, file_with, open, store};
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
        "/v1/credentials" if has("authorization", "identity-token") => {
            r#"{"AccessKeyId": "issued", "SecretAccessKey": "s", "Token": "t"}"#
        }
        "/" if request.body().starts_with(b"Action=AssumeRole&") => {
            "<AssumeRoleResponse><AssumeRoleResult><Credentials>\
             <AccessKeyId>issued-role</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
             </Credentials></AssumeRoleResult></AssumeRoleResponse>"
        }
        _ => return mock::reply(401, ""),
    };
    mock::reply(200, body)
}

/// Each source of temporary credentials, and the number of its requests.
const SOURCES: [(&str, usize); 8] = [
    ("url=s3://b credentials=container", 1),
    ("url=s3://b credentials=container role.arn=arn:role", 2),
    ("url=s3://b access.key.id=id secret.access.key=s role.arn=arn:role", 1),
    ("url=s3://b credentials=instance", 3),
    ("url=gs://b credentials=instance", 1),
    ("url=az://c credentials=instance access.key.id=account", 1),
    ("url=s3://b credentials=web-identity", 1),
    ("url=az://c credentials=web-identity access.key.id=account", 1),
];

/// Reads a missing key twice. Returns the last error, and the requests to the store and to the issuer.
async fn read_twice(settings: &str, issuer: &Mock) -> (BucketError, Vec<Request<Bytes>>, usize) {
    let store = Mock::start(|_| mock::error(404, "NoSuchKey")).await;
    let token_file = file_with("identity-token");
    let (file, url) = (token_file.path().display(), &issuer.url);
    let variables = format!(
        "AWS_WEB_IDENTITY_TOKEN_FILE={file} AWS_ROLE_ARN=role AWS_ENDPOINT_URL_STS={url} \
         AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/v1/credentials AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={file} \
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
        let (error, requests, fetches) = read_twice(settings, &Mock::start(issue).await).await;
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
                read_twice(settings, &Mock::start(move |_| mock::reply(status, body)).await).await;
            assert!(error.to_string().starts_with("cannot get credentials from"), "{settings}: {error:?}");
            assert!(requests.is_empty() && !error.to_string().contains("identity-token"), "{settings}: {error}");
        }
    }
}

#[tokio::test]
async fn an_issuer_gives_its_own_reason() {
    for body in ["Why\n", r#"{"message": "Why"}"#, r#"{"error_description": "Why"}"#, "<Message>Why</Message>"] {
        for (settings, _) in SOURCES {
            let (error, ..) = read_twice(settings, &Mock::start(move |_| mock::reply(400, body)).await).await;
            assert!(error.to_string().contains("HTTP 400 \"Why\""), "{settings}: {error}");
        }
    }
}

#[tokio::test]
async fn only_the_issuers_on_this_machine_bypass_the_proxy() {
    for (settings, _) in SOURCES {
        let (issuer, proxy) = (Mock::start(issue).await, TunnelProxy::start(None, None).await);
        let (error, ..) = read_twice(&format!("{settings} proxy.url={}", proxy.url), &issuer).await;
        let is_remote = settings.contains("web-identity") || settings.contains("role.arn");
        assert_eq!((error, proxy.has_reached(&issuer)), (BucketError::Missing, is_remote), "{settings}");
    }
}

#[tokio::test]
async fn a_role_is_assumed_with_the_nodes_own_key() {
    let (store, sts) = (Mock::start(|_| mock::error(404, "NoSuchKey")).await, Mock::start(issue).await);
    let role = "role.arn=arn:aws:iam::1:role/r role.external.id=a&b region=eu-west-1";
    let settings = format!("url=s3://b endpoint={} access.key.id=own secret.access.key=s {role}", store.url);
    open(&settings, &format!("AWS_ENDPOINT_URL_STS={}", sts.url)).get("c/a", None).await.unwrap_err();

    let (assumed, read) = (&sts.take_requests()[0], &store.take_requests()[0]);
    let signature = mock::header(assumed, "authorization").unwrap();
    assert!(signature.contains("Credential=own/") && signature.contains("/eu-west-1/sts/"), "{signature}");
    let form = "RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fr&RoleSessionName=ringlog&ExternalId=a%26b";
    assert!(assumed.body().ends_with(form.as_bytes()), "{assumed:?}");
    assert!(mock::header(read, "authorization").unwrap().contains("Credential=issued-role/"), "{read:?}");
}

#[tokio::test]
async fn the_agent_of_ecs_gets_the_path_and_the_token_of_the_variables() {
    let (store, agent) = (Mock::start(|_| mock::error(404, "NoSuchKey")).await, Mock::start(issue).await);
    let settings =
        format!("url=s3://b endpoint={} credentials=container instance.metadata.endpoint={}", store.url, agent.url);
    let variables =
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v1/credentials AWS_CONTAINER_AUTHORIZATION_TOKEN=identity-token";

    // A client is created only if it would contact the mock.
    let parsed = crate::Settings::parse(&super::lookup("remote.log.storage.", &settings)).unwrap().unwrap();
    let crate::settings::Location::Cloud(location) = parsed.location() else { panic!("{parsed}") };
    assert!(format!("{:?}", parsed.access(location, &super::lookup("", variables))).contains(&agent.url));

    assert_eq!(open(&settings, variables).get("c/a", None).await.unwrap_err(), BucketError::Missing);
    assert_eq!(agent.take_requests().len(), 1);
}

#[tokio::test]
async fn a_replaced_container_token_is_used_for_the_next_fetch() {
    let (store, agent) = (Mock::start(|_| mock::error(404, "NoSuchKey")).await, Mock::start(issue).await);
    let token = file_with("expired");
    let variables = format!(
        "AWS_CONTAINER_CREDENTIALS_FULL_URI={}/v1/credentials AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={}",
        agent.url,
        token.path().display()
    );
    let bucket = open(&format!("url=s3://b endpoint={} credentials=container", store.url), &variables);
    assert!(matches!(bucket.get("c/a", None).await, Err(BucketError::Refused(_))));
    std::fs::write(&token, "identity-token\n").unwrap();
    assert_eq!(bucket.get("c/a", None).await.unwrap_err(), BucketError::Missing);
}

#[tokio::test]
async fn static_credentials_need_no_issuer() {
    // Some editors add a byte order mark.
    let key_file = file_with(&format!("\u{feff}{GCS_EMULATOR_KEY}"));

    for (settings, sent) in [
        ("url=s3://b access.key.id=id secret.access.key=s", "Credential=id/"),
        ("url=az://c access.key.id=account secret.access.key=a2V5", "SharedKey account:"),
        ("url=az://c access.key.id=account session.token=sv=1&sig=abc", "sig=abc"),
        (&format!("url=gs://b credentials.file={}", key_file.path().display()), "/b/c%2Fa"),
    ] {
        let (error, requests, fetches) = read_twice(settings, &Mock::start(issue).await).await;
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
        (&format!("url=s3://b credentials.file={}", file.path().display()), keys::CREDENTIALS_FILE),
        (&format!("url=az://c access.key.id=a credentials.file={}", file.path().display()), keys::CREDENTIALS_FILE),
    ] {
        let error = store(&format!("{settings} endpoint=http://127.0.0.1:1"), "").err().unwrap();
        assert!(error.key == key && !error.reason.contains("hunter2"), "{error}");
    }
}
