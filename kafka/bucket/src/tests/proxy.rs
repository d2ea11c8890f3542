//! Tests of connections through a proxy.

use super::mock::{self, Mock, S3, TunnelProxy};
use super::{check_conformance, open};
use crate::keys;
use tiering::bucket::BucketError;

const BUCKET: &str = "url=s3://b access.key.id=id secret.access.key=s";

#[tokio::test]
async fn requests_go_through_the_proxy_with_or_without_tls_on_either_leg() {
    let (ca_file, tls) = mock::identity();
    for (store_tls, proxy_tls) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut s3 = S3::default();
        let store = Mock::start_with(store_tls.then(|| tls.clone()), move |request| s3.respond(request)).await;
        // "user:hunter2"
        let proxy = TunnelProxy::start(proxy_tls.then(|| tls.clone()), Some("Basic dXNlcjpodW50ZXIy")).await;

        let network = format!("proxy.url={} ca.file={}", proxy.url, ca_file.path().display());
        let settings = format!("{BUCKET} endpoint={} {network} proxy.username=user proxy.password=hunter2", store.url);
        check_conformance(&*open(&settings, "")).await;
        assert!(proxy.has_reached(&store));
        assert!(store.take_requests().iter().all(|request| mock::header(request, "proxy-authorization").is_none()));
    }
}

#[tokio::test]
async fn a_proxy_that_refuses_is_named_and_not_bypassed() {
    let store = Mock::start(|_| mock::error(404, "NoSuchKey")).await;
    for (status, is_refusal, text) in [(407, true, keys::PROXY_PASSWORD), (403, false, "did not allow CONNECT")] {
        let proxy = Mock::start(move |_| mock::reply(status, "")).await;
        let login = "proxy.username=user proxy.password=hunter2";
        let bucket = open(&format!("{BUCKET} endpoint={} proxy.url={} {login}", store.url, proxy.url), "");

        let error = bucket.get("c/a", None).await.unwrap_err();
        assert_eq!(matches!(error, BucketError::Refused(_)), is_refusal, "{error:?}");
        let error = error.to_string();
        assert!(error.contains(&proxy.url) && error.contains(text) && !error.contains("hunter2"), "{error}");
    }
    assert!(store.take_requests().is_empty());
}

#[tokio::test]
async fn the_variable_for_a_proxy_is_ignored() {
    let (store, proxy) = (Mock::start(|_| mock::error(404, "NoSuchKey")).await, TunnelProxy::start(None, None).await);
    let bucket =
        open(&format!("{BUCKET} endpoint={}", store.url), &format!("HTTPS_PROXY={0} HTTP_PROXY={0}", proxy.url));
    assert_eq!(bucket.get("c/a", None).await.unwrap_err(), BucketError::Missing);
    assert!(!proxy.has_reached(&store));
}
