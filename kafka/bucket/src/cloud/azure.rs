//! The transport for Azure, which signs the headers that are added to an upload, and checks batches of deletions.

use super::error::CallError;
use super::http::{Connector, add_extra_headers};
use super::response::{ErrorResponse, Secrets};
use async_trait::async_trait;
use hyper::header::{AUTHORIZATION, HeaderName};
use hyper::{HeaderMap, StatusCode};
use object_store::ClientOptions;
use object_store::azure::{AzureAuthorizer, AzureCredential, AzureCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

#[derive(Clone, Debug)]
pub(super) struct AzureConnector {
    pub(super) connector: Connector,
    pub(super) account: String,
    pub(super) credentials: AzureCredentialProvider,
}

impl AzureConnector {
    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, CallError> {
        if request.uri().query().is_some_and(|query| query.contains("comp=batch")) {
            return self.send_batch(request).await;
        }

        // Only the signature of an account key covers headers.
        if add_extra_headers(&mut request) {
            let credential = self.credentials.get_credential().await?;
            if matches!(*credential, AzureCredential::AccessKey(_)) {
                request.headers_mut().remove(AUTHORIZATION);
                AzureAuthorizer::new(&credential, &self.account).try_authorize(&mut request)?;
            }
        }
        self.connector.send(request).await
    }

    /// The library panics if the response numbers a part that the request does not have, and it drops the reason of a
    /// part that has failed.
    async fn send_batch(&self, request: HttpRequest) -> Result<HttpResponse, CallError> {
        let parts = request.body().as_bytes().map_or(0, |body| content_ids(&String::from_utf8_lossy(body)).len());
        let secrets = Secrets::of(&request);
        let (head, body) = self.connector.send(request).await?.into_parts();
        let body = self.connector.read(body).await?;

        let text = String::from_utf8_lossy(&body);
        if !content_ids(&text).into_iter().all(|id| id.is_some_and(|id| id < parts)) {
            return Err(CallError::invalid_response());
        }
        match text.split("HTTP/1.1 ").skip(1).find_map(|part| failure(part, &secrets)) {
            Some(response) => Err(CallError::of_response(&response)),
            None => Ok(HttpResponse::from_parts(head, body.into())),
        }
    }
}

#[async_trait]
impl HttpService for AzureConnector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for AzureConnector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// The number of each part of a multipart body; `None` for one that is not a number.
fn content_ids(body: &str) -> Vec<Option<usize>> {
    let body = body.to_ascii_lowercase();
    body.lines().filter_map(|line| line.strip_prefix("content-id:")).map(|id| id.trim().parse().ok()).collect()
}

/// The response to one deletion, from its status code on, unless the key is gone.
fn failure(part: &str, secrets: &Secrets) -> Option<ErrorResponse> {
    let status = StatusCode::from_bytes(part.as_bytes().get(..3)?).ok()?;
    if status.is_success() || status == StatusCode::NOT_FOUND {
        return None;
    }
    let (head, rest) = part.split_once("\r\n\r\n").unwrap_or((part, ""));
    let body = if rest.starts_with("--") { "" } else { rest };
    let header = |(name, value): (&str, &str)| Some((name.parse::<HeaderName>().ok()?, value.trim().parse().ok()?));
    let headers: HeaderMap = head.lines().filter_map(|line| header(line.split_once(':')?)).take(100).collect();
    Some(ErrorResponse::parse(status, &headers, body, secrets))
}
