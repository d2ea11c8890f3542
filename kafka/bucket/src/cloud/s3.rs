//! The transport for S3, which signs the headers that are added to an upload.
//!
//! AWS refuses a request whose `Content-MD5` is not signed, and the library signs before the transport sees a request.

use super::error::CallError;
use super::http::{Connector, add_extra_headers};
use async_trait::async_trait;
use hyper::header::AUTHORIZATION;
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

#[derive(Clone, Debug)]
pub(super) struct S3Connector {
    pub(super) connector: Connector,
    pub(super) region: String,
    pub(super) credentials: AwsCredentialProvider,
}

impl S3Connector {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, CallError> {
        if add_extra_headers(&mut request) {
            // The credentials may have changed since the first signature, so its token goes too.
            let credential = self.credentials.get_credential().await?;
            request.headers_mut().remove(AUTHORIZATION);
            request.headers_mut().remove("x-amz-security-token");

            // Without a digest, the library would sign the body as a stream of chunks.
            let digest = payload_digest(&request);
            AwsAuthorizer::new(&credential, "s3", &self.region)
                .with_sign_payload(digest.is_some())
                .try_authorize(&mut request, digest.as_deref())?;
        }
        self.connector.send(request).await
    }
}

#[async_trait]
impl HttpService for S3Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for S3Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// The body's SHA-256, as the library has signed it. It is `None` for `UNSIGNED-PAYLOAD`.
fn payload_digest(request: &HttpRequest) -> Option<Vec<u8>> {
    let hex = request.headers().get("x-amz-content-sha256")?.to_str().ok()?;
    (0..32).map(|index| u8::from_str_radix(hex.get(2 * index..2 * index + 2)?, 16).ok()).collect()
}
