//! Tests of the settings and of the choice of credentials. They create no client.

use super::*;
use crate::tests::lookup;

const KEY: &str = "access.key.id=id secret.access.key=hunter2";

fn parse(settings: &str) -> Result<Settings, SettingsError> {
    Settings::parse(&lookup("remote.log.storage.", settings)).map(|settings| settings.expect("a URL"))
}

fn access(settings: &str, variables: &str) -> Result<Access, SettingsError> {
    let settings = parse(settings)?;
    let Location::Cloud(location) = settings.location() else { panic!("{settings} is a directory") };
    settings.access(location, &lookup("", variables))
}

#[test]
fn without_a_url_there_is_no_bucket() {
    for settings in ["", "url=", "region=eu-west-1"] {
        assert!(Settings::parse(&lookup("remote.log.storage.", settings)).unwrap().is_none(), "{settings}");
    }
}

#[test]
fn urls_are_normalized() {
    for (settings, shown) in [
        ("url=s3://b", "s3://b"),
        ("url=S3://b/", "s3://b"),
        ("url=gs://b/x/y/", "gs://b/x/y"),
        ("url=az://c/env=prod endpoint=http://127.0.0.1:1/account/", "az://c/env=prod at http://127.0.0.1:1/account"),
        ("url=file:///var/a@b endpoint=http://127.0.0.1:1", "file:///var/a@b"),
    ] {
        assert_eq!(parse(settings).unwrap().to_string(), shown);
    }
}

#[test]
fn an_error_names_its_key_and_no_secret() {
    for (settings, key, reason) in [
        ("url=/var/bucket", keys::URL, "file:///DIRECTORY"),
        ("url=file://relative", keys::URL, "absolute path"),
        ("url=https://store.example/b", keys::URL, keys::ENDPOINT),
        ("url=s3://", keys::URL, "a bucket's name"),
        ("url=s3://store.example:9000/b", keys::URL, keys::ENDPOINT),
        ("url=s3://b/x/../y", keys::URL, "a prefix"),
        ("url=s3://b//x", keys::URL, "a prefix"),
        ("url=s3://id:hunter2@b", keys::URL, "credentials"),
        ("url=s3://id:x/hunter2@b", keys::URL, "credentials"),
        ("url=az://c?sig=hunter2", keys::URL, "credentials"),
        ("url=s3://b endpoint=store.example:9000", keys::ENDPOINT, "https://HOST"),
        ("url=s3://b endpoint=https://id:hunter2@store.example", keys::ENDPOINT, "credentials"),
        ("url=s3://b endpoint=http://127.0.0.1:1 path.style=false", keys::PATH_STYLE, "set this to true"),
        ("url=s3://b region=a/b", keys::REGION, "letters"),
        ("url=s3://b credentials=auto", keys::CREDENTIALS, "web-identity"),
        ("url=s3://b secret.access.key=hunter2é", keys::SECRET_ACCESS_KEY, "ASCII"),
        ("url=gs://b credentials=web-identity", keys::CREDENTIALS, "choose instance"),
        ("url=gs://b credentials=container", keys::CREDENTIALS, "s3://"),
        ("url=az://c access.key.id=account credentials=container", keys::CREDENTIALS, "s3://"),
        ("url=s3://b role.arn=broker", keys::ROLE_ARN, "arn:aws:iam"),
        ("url=s3://b proxy.url=http://user:hunter2@127.0.0.1:1", keys::PROXY_URL, keys::PROXY_PASSWORD),
        ("url=s3://b proxy.url=socks5://127.0.0.1:1", keys::PROXY_URL, "http://HOST"),
        ("url=s3://b proxy.password=hunter2", keys::PROXY_PASSWORD, keys::PROXY_USERNAME),
        ("url=s3://b encryption=sse-c", keys::ENCRYPTION, "aws:kms"),
        ("url=s3://b encryption=AES256 kms.key.id=k", keys::ENCRYPTION, keys::KMS_KEY_ID),
        ("url=s3://b class=GLACIER", keys::CLASS, "immediate access"),
        ("url=az://c class=archive", keys::CLASS, "immediate access"),
    ] {
        let error = access(settings, "").expect_err(settings);
        assert!(error.key == key && error.reason.contains(reason), "{settings}: {error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}

#[test]
fn missing_credentials_are_refused_and_never_looked_for_elsewhere() {
    let web_identity = "AWS_WEB_IDENTITY_TOKEN_FILE=/token AWS_ROLE_ARN=role";
    for (settings, variables, key) in [
        ("url=s3://b", "", keys::ACCESS_KEY_ID),
        ("url=s3://b", web_identity, keys::ACCESS_KEY_ID),
        ("url=s3://b instance.metadata.endpoint=http://127.0.0.1:1", "", keys::ACCESS_KEY_ID),
        ("url=s3://b access.key.id=id", "AWS_SECRET_ACCESS_KEY=other", keys::SECRET_ACCESS_KEY),
        ("url=s3://b credentials=web-identity", "", "AWS_WEB_IDENTITY_TOKEN_FILE"),
        ("url=s3://b credentials=web-identity", "AWS_WEB_IDENTITY_TOKEN_FILE=/token", "AWS_ROLE_ARN"),
        ("url=s3://b", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1", keys::ACCESS_KEY_ID),
        ("url=s3://b role.arn=arn:role", "", keys::ACCESS_KEY_ID),
        ("url=s3://b credentials=container", "", "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
        ("url=gs://b", "HOME=/home/user", keys::CREDENTIALS_FILE),
        ("url=az://c", "", keys::ACCESS_KEY_ID),
        ("url=az://c access.key.id=account", "", keys::SECRET_ACCESS_KEY),
        ("url=az://c access.key.id=account credentials=web-identity", "", "AZURE_FEDERATED_TOKEN_FILE"),
    ] {
        assert_eq!(access(settings, variables).expect_err(settings).key, key, "{settings} with {variables}");
    }
}

#[test]
fn a_key_comes_whole_from_the_settings_or_else_from_the_variables() {
    let variables = "AWS_ACCESS_KEY_ID=other AWS_SECRET_ACCESS_KEY=hunter3 AWS_SESSION_TOKEN=hunter4";
    for (settings, id, secret, token) in [(KEY, "id", "hunter2", None), ("", "other", "hunter3", Some("hunter4"))] {
        let settings = format!("url=s3://b {settings}");
        let access = access(&settings, variables).unwrap();
        let shown = format!("{access:?} {:?}", parse(&settings));
        assert!(!shown.contains("hunter"), "{shown}");

        let Service::S3 { credentials, .. } = access.service else { panic!("{access:?}") };
        let session_token = token.map(|token| Secret(token.into()));
        assert_eq!(
            credentials,
            S3Credentials::Key(S3Key { id: id.into(), secret: Secret(secret.into()), session_token })
        );
    }
}

#[test]
fn the_endpoint_follows_from_the_region_and_the_addressing_style() {
    for (settings, variables, endpoint) in [
        ("url=s3://b", "", "https://b.s3.us-east-1.amazonaws.com"),
        ("url=s3://b", "AWS_REGION=eu-west-1", "https://b.s3.eu-west-1.amazonaws.com"),
        ("url=s3://a.b region=cn-north-1", "AWS_REGION=eu-west-1", "https://s3.cn-north-1.amazonaws.com.cn"),
        ("url=s3://b endpoint=http://store.example:9000/", "", "http://store.example:9000"),
        ("url=s3://b endpoint=https://store.example path.style=false", "", "https://b.store.example"),
        ("url=gs://b", "GOOGLE_APPLICATION_CREDENTIALS=/key", "https://storage.googleapis.com"),
        ("url=az://c", "", "https://id.blob.core.windows.net"),
    ] {
        assert_eq!(access(&format!("{settings} {KEY}"), variables).unwrap().endpoint.as_str(), endpoint);
    }
}

#[test]
fn a_containers_token_leaves_the_machine_only_with_tls() {
    for (variable, value, is_accepted) in [
        ("FULL_URI", "http://127.0.0.1:1/a/?b=c", true),
        ("FULL_URI", "http://[::1]:1/a", true),
        ("FULL_URI", "https://agent.example/a", true),
        ("FULL_URI", "http://agent.example/a", false),
        ("FULL_URI", "http://127.0.0.1@agent.example/a", false),
        ("RELATIVE_URI", ".example/a", false),
    ] {
        let result =
            access("url=s3://b credentials=container", &format!("AWS_CONTAINER_CREDENTIALS_{variable}={value}"));
        assert_eq!(result.is_ok(), is_accepted, "{value}: {result:?}");
    }
}

#[test]
fn the_address_that_replaces_a_containers_agent_is_checked_too() {
    for variables in ["RELATIVE_URI=/a", "FULL_URI=http://127.0.0.1:1/a"] {
        for (endpoint, expected) in [
            ("http://127.0.0.1:1", None),
            ("https://agent.example", None),
            ("http://agent.example", Some(keys::METADATA_ENDPOINT)),
        ] {
            let settings = format!("url=s3://b credentials=container instance.metadata.endpoint={endpoint}");
            let result = access(&settings, &format!("AWS_CONTAINER_CREDENTIALS_{variables}"));
            assert_eq!(result.err().map(|error| error.key), expected, "{endpoint} with {variables}");
        }
    }
}

#[test]
fn a_role_in_another_store_needs_that_stores_token_service() {
    for (endpoint, is_aws) in [
        ("", true),
        ("https://s3-fips.us-east-1.amazonaws.com", true),
        ("https://bucket.vpce-1.s3.us-east-1.vpce.amazonaws.com", true),
        ("https://s3.cn-north-1.amazonaws.com.cn", true),
        ("https://s3.store.example", false),
        ("https://s3.amazonaws.com.example", false),
        ("https://ec2-1.compute-1.amazonaws.com", false),
        ("https://s3-store-1.us-east-1.elb.amazonaws.com", false),
    ] {
        let settings = format!("url=s3://b role.arn=arn:role endpoint={endpoint} {KEY}");
        let error = access(&settings, "").err();
        assert_eq!(error.is_none(), is_aws, "{endpoint}: {error:?}");
        assert!(error.is_none_or(|error| error.key == keys::ROLE_ARN && error.reason.contains("AWS_ENDPOINT_URL_STS")));
        access(&settings, "AWS_ENDPOINT_URL_STS=http://127.0.0.1:1").unwrap();
    }
}

#[test]
fn the_key_file_is_used_unless_the_variables_have_a_complete_key() {
    for (settings, variables, is_used) in [
        ("url=s3://b", "", true),
        ("url=s3://b", "AWS_ACCESS_KEY_ID=id", true),
        ("url=s3://b", "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s", false),
        ("url=s3://b access.key.id=id secret.access.key=s", "", false),
        ("url=az://c", "AZURE_STORAGE_ACCOUNT=a", true),
        ("url=az://c", "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_KEY=a2V5", false),
        ("url=az://c", "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_SAS_TOKEN=sig=s", false),
    ] {
        let service = access(&format!("{settings} credentials.file=/key"), variables).unwrap().service;
        let has_file = matches!(
            service,
            Service::S3 { credentials: S3Credentials::KeyFile(_), .. }
                | Service::Azure { credentials: AzureCredentials::KeyFile(_), .. }
        );
        assert_eq!(has_file, is_used, "{settings} with {variables}");
    }
}

#[test]
fn r2_is_recognized_by_its_endpoint() {
    for (endpoint, expected) in [("https://account.eu.r2.cloudflarestorage.com", 1000), ("https://store.example", 0)] {
        assert_eq!(access(&format!("url=s3://b endpoint={endpoint} {KEY}"), "").unwrap().write_interval_ms(), expected);
    }
}

#[test]
fn settings_for_another_provider_or_source_have_no_effect() {
    for (settings, key, is_used) in [
        ("url=file:///b", keys::ENDPOINT, false),
        ("url=gs://b", keys::REGION, false),
        ("url=gs://b", keys::CREDENTIALS_FILE, true),
        ("url=s3://b", keys::METADATA_ENDPOINT, false),
        ("url=s3://b", keys::CREDENTIALS_FILE, true),
        ("url=s3://b access.key.id=id", keys::CREDENTIALS_FILE, false),
        ("url=az://c access.key.id=account", keys::CREDENTIALS_FILE, true),
        ("url=gs://b", keys::ENCRYPTION, false),
        ("url=gs://b", keys::KMS_KEY_ID, true),
        ("url=file:///b", keys::KMS_KEY_ID, false),
        ("url=file:///b", keys::CLASS, false),
        ("url=az://c", keys::ROLE_ARN, false),
        ("url=s3://b", keys::ROLE_EXTERNAL_ID, false),
        ("url=s3://b", keys::PROXY_USERNAME, false),
        ("url=s3://b credentials=web-identity", keys::ACCESS_KEY_ID, false),
        ("url=az://c credentials=web-identity", keys::ACCESS_KEY_ID, true),
    ] {
        assert_eq!(parse(settings).unwrap().uses(key), is_used, "{key} with {settings}");
    }
}
