//! Opens the connection to an endpoint: directly, or as a tunnel through a proxy. TLS with the endpoint runs above it.

use super::error::CallError;
use crate::settings::{Endpoint, Proxy};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::future::BoxFuture;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use std::error::Error;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tower_service::Service;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) enum Route {
    Direct(TcpConnector),
    Proxy(Endpoint, Box<Tunnel<HttpsConnector<TcpConnector>>>),
}

impl Route {
    /// `tls` is for a proxy with an `https://` address.
    #[expect(clippy::expect_used, reason = "an endpoint is a valid URI, and base64 is a valid header")]
    pub(super) fn new(proxy: Option<&Proxy>, tls: Arc<ClientConfig>) -> Route {
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let Some(Proxy { endpoint, login }) = proxy else { return Route::Direct(tcp) };

        let mut tunnel = Tunnel::new(endpoint.as_str().parse().expect("a URI"), HttpsConnector::from((tcp, tls)));
        if let Some(login) = login {
            let value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(&login.0)));
            tunnel = tunnel.with_auth(value.expect("a header"));
        }
        Route::Proxy(endpoint.clone(), Box::new(tunnel))
    }
}

impl Service<Uri> for Route {
    type Response = MaybeHttpsStream<TokioIo<TcpStream>>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    /// Only the resolver could be busy, and the system's never is.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, destination: Uri) -> Self::Future {
        match self {
            Route::Direct(tcp) => {
                let connecting = tcp.call(destination);
                Box::pin(async move { Ok(MaybeHttpsStream::Http(connecting.await?)) })
            }
            Route::Proxy(proxy, tunnel) => {
                let (proxy, connecting) = (proxy.clone(), tunnel.call(destination));
                Box::pin(async move { connecting.await.map_err(|error| CallError::of_proxy(&proxy, &error).into()) })
            }
        }
    }
}
