//! The HTTP/1.1 transport for `object_store`, on hyper and rustls. It follows no redirect.
//!
//! An error response is classified here, and passes through the library as a [`CallError`]. The library's own errors
//! do not tell a missing bucket from a missing key, and they quote bodies in which S3 repeats the session token.

use super::error::CallError;
use super::response::{ErrorResponse, Secrets};
use super::route::Route;
use super::upload::ExtraHeaders;
use crate::settings::{Endpoint, Network, SettingsError, keys};
use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Body;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The largest response. Buffers are allocated by the length that a response declares.
pub(super) const BODY_BYTES_MAX: u64 = 1 << 30;

const ERROR_BODY_BYTES_MAX: usize = 64 << 10;

/// S3 closes a connection after about 20 idle seconds, and a request that races with that fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The connections to one endpoint.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    client: Client<HttpsConnector<Route>, HttpRequestBody>,
    endpoint: Endpoint,
}

impl Connector {
    /// Plain HTTP is allowed only if `endpoint` itself has no TLS.
    pub(super) fn new(endpoint: &Endpoint, network: &Network) -> Result<Connector, SettingsError> {
        let has_tls = endpoint.has_tls() || network.proxy.as_ref().is_some_and(|proxy| proxy.endpoint.has_tls());
        let roots = if has_tls { trusted_roots(network.ca_file.as_deref())? } else { RootCertStore::empty() };
        let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| SettingsError::new(keys::ENDPOINT, format!("cannot set up TLS: {error}")))?
            .with_root_certificates(roots)
            .with_no_client_auth();

        let tls = Arc::new(tls);
        let mut connector = HttpsConnector::from((Route::new(network.proxy.as_ref(), Arc::clone(&tls)), tls));
        if endpoint.has_tls() {
            connector.enforce_https();
        }

        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(connector);
        Ok(Connector { client, endpoint: endpoint.clone() })
    }

    /// Sends a request, and returns its response if that is a success.
    pub(super) async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, CallError> {
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("ringlog"));
        let secrets = Secrets::of(&request);
        let response = self.client.request(request).await;
        let (head, body) = response.map_err(|error| CallError::of_transport(&self.endpoint, &error))?.into_parts();

        if !head.status.is_success() {
            let body = Limited::new(body, ERROR_BODY_BYTES_MAX).collect().await;
            let body = body.map_err(|error| CallError::of_transport(&self.endpoint, &*error))?.to_bytes();
            let response = ErrorResponse::parse(head.status, &head.headers, &String::from_utf8_lossy(&body), &secrets);
            return Err(CallError::of_response(&response));
        }
        if body.size_hint().lower() > BODY_BYTES_MAX {
            return Err(CallError::invalid_response());
        }

        let endpoint = self.endpoint.clone();
        let body = Limited::new(body, BODY_BYTES_MAX as usize)
            .map_err(move |error| HttpError::new(HttpErrorKind::Unknown, CallError::of_transport(&endpoint, &*error)));
        Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body)))
    }

    /// Receives the whole body of one of this connector's responses.
    pub(super) async fn read(&self, body: HttpResponseBody) -> Result<Bytes, CallError> {
        body.bytes().await.map_err(|error| CallError::of_transport(&self.endpoint, &error))
    }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Google's token covers no headers. S3 and Azure have transports that sign them.
        add_extra_headers(&mut request);
        self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Returns whether the request has any.
pub(super) fn add_extra_headers(request: &mut HttpRequest) -> bool {
    let Some(ExtraHeaders(headers)) = request.extensions_mut().remove() else { return false };
    request.headers_mut().extend(headers);
    true
}

/// The system's CAs, and those in `ca_file`.
fn trusted_roots(ca_file: Option<&Path>) -> Result<RootCertStore, SettingsError> {
    let mut roots = RootCertStore::empty();
    if let Some(path) = ca_file {
        let unusable = |why: String| SettingsError::new(keys::CA_FILE, format!("cannot use {}: {why}", path.display()));
        let bytes = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
        // The comments between the certificates of a bundle may be in any encoding.
        let pem = text_file::pem(&text_file::decode(&bytes).map_err(|error| unusable(error.to_string()))?);
        for (index, certificate) in CertificateDer::pem_slice_iter(pem.as_bytes()).enumerate() {
            if !certificate.is_ok_and(|certificate| roots.add(certificate).is_ok()) {
                return Err(unusable(format!("certificate {} is malformed. Replace or remove it", index + 1)));
            }
        }
        if roots.is_empty() {
            return Err(unusable("it has no certificate in PEM format".to_owned()));
        }
    }

    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        let reason = "not set, and this machine has no CA certificates. Install them, or name a PEM file here";
        return Err(SettingsError::new(keys::CA_FILE, reason));
    }
    Ok(roots)
}
