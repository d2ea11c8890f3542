//! An HTTP server on the loopback interface that records its requests, a minimal S3 to serve with it, and a proxy.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

pub(super) type Reply = Response<Full<Bytes>>;

pub(super) struct Mock {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<Request<Bytes>>>>,
}

impl Mock {
    /// Serves until the test's runtime ends.
    pub(super) async fn start(respond: impl FnMut(&Request<Bytes>) -> Reply + Send + 'static) -> Mock {
        Mock::start_with(None, respond).await
    }

    /// As [`Mock::start`], over TLS if `tls` is given.
    pub(super) async fn start_with(
        tls: Option<TlsAcceptor>,
        respond: impl FnMut(&Request<Bytes>) -> Reply + Send + 'static,
    ) -> Mock {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Mock { url: format!("{scheme}://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let (respond, requests) = (Arc::new(Mutex::new(respond)), Arc::clone(&mock.requests));
        let service = service_fn(move |request: Request<Incoming>| {
            let (respond, requests) = (Arc::clone(&respond), Arc::clone(&requests));
            async move {
                let (head, body) = request.into_parts();
                let request = Request::from_parts(head, body.collect().await?.to_bytes());
                let reply = respond.lock().unwrap()(&request);
                requests.lock().unwrap().push(request);
                Ok::<_, hyper::Error>(reply)
            }
        });
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let server = hyper::server::conn::http1::Builder::new();
                match &tls {
                    None => drop(tokio::spawn(server.serve_connection(TokioIo::new(socket), service.clone()))),
                    Some(tls) => {
                        let Ok(socket) = tls.accept(socket).await else { continue };
                        tokio::spawn(server.serve_connection(TokioIo::new(socket), service.clone()));
                    }
                }
            }
        });
        mock
    }

    /// The requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<Request<Bytes>> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

/// A proxy that opens tunnels on the loopback interface.
pub(super) struct TunnelProxy {
    pub(super) url: String,
    destinations: Arc<Mutex<Vec<SocketAddr>>>,
}

impl TunnelProxy {
    /// `login` is the value of `Proxy-Authorization` that each request must have.
    pub(super) async fn start(tls: Option<TlsAcceptor>, login: Option<&'static str>) -> TunnelProxy {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let proxy = TunnelProxy { url, destinations: Arc::default() };
        let destinations = Arc::clone(&proxy.destinations);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let destinations = Arc::clone(&destinations);
                match &tls {
                    None => tokio::spawn(tunnel(socket, login, destinations)),
                    Some(tls) => tokio::spawn(tunnel(tls.accept(socket).await.unwrap(), login, destinations)),
                };
            }
        });
        proxy
    }

    pub(super) fn has_reached(&self, mock: &Mock) -> bool {
        self.destinations.lock().unwrap().iter().any(|address| mock.url.ends_with(&address.to_string()))
    }
}

async fn tunnel(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    login: Option<&'static str>,
    destinations: Arc<Mutex<Vec<SocketAddr>>>,
) {
    let (mut socket, mut head) = (BufReader::new(socket), String::new());
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(socket.read_line(&mut head).await.unwrap(), 0);
    }
    assert_eq!(head.lines().find_map(|line| line.strip_prefix("Proxy-Authorization: ")), login);
    let address: SocketAddr = head.strip_prefix("CONNECT ").unwrap().split(' ').next().unwrap().parse().unwrap();
    assert!(address.ip().is_loopback());
    destinations.lock().unwrap().push(address);

    let mut destination = TcpStream::connect(address).await.unwrap();
    socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    socket.flush().await.unwrap();
    tokio::io::copy_bidirectional(&mut socket, &mut destination).await.ok();
}

/// A file with a self-signed certificate, and a server that presents it.
pub(super) fn identity() -> (NamedTempFile, TlsAcceptor) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let server = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], own.signing_key.serialize_der().try_into().unwrap());
    // Some editors add a byte order mark.
    (super::file_with(&format!("\u{feff}{}", own.cert.pem())), Arc::new(server.unwrap()).into())
}

pub(super) fn header<'a>(request: &'a Request<Bytes>, name: &str) -> Option<&'a str> {
    request.headers().get(name).map(|value| value.to_str().unwrap())
}

pub(super) fn reply(status: u16, body: impl Into<Bytes>) -> Reply {
    Response::builder().status(status).body(Full::new(body.into())).unwrap()
}

pub(super) fn error(status: u16, code: &str) -> Reply {
    reply(status, format!("<Error><Code>{code}</Code></Error>"))
}

/// The bucket `b` of an S3 store with path-style addressing.
#[derive(Default)]
pub(super) struct S3 {
    /// The ETag and the bytes of each key.
    objects: BTreeMap<String, (String, Bytes)>,
    writes: u64,
}

impl S3 {
    pub(super) fn respond(&mut self, request: &Request<Bytes>) -> Reply {
        let path = request.uri().path();
        if path == "/b" {
            return self.list(request.uri().query().unwrap());
        }
        let Some(key) = path.strip_prefix("/b/") else { return error(404, "NoSuchBucket") };
        match request.method().as_str() {
            "PUT" => self.put(key, request),
            "GET" => self.get(key, header(request, "range")),
            "DELETE" => {
                self.objects.remove(key);
                reply(204, "")
            }
            _ => error(405, "MethodNotAllowed"),
        }
    }

    fn put(&mut self, key: &str, request: &Request<Bytes>) -> Reply {
        match (self.objects.get(key), header(request, "if-match"), header(request, "if-none-match")) {
            (None, Some(_), _) => return error(404, "NoSuchKey"),
            (Some((etag, _)), Some(expected), _) if etag != expected => return error(412, "PreconditionFailed"),
            (Some(_), _, Some("*")) => return error(412, "PreconditionFailed"),
            _ => {}
        }
        self.writes += 1;
        let etag = format!("\"{}\"", self.writes);
        self.objects.insert(key.to_owned(), (etag.clone(), request.body().clone()));
        Response::builder().header("etag", etag).body(Full::default()).unwrap()
    }

    fn get(&self, key: &str, range: Option<&str>) -> Reply {
        let Some((etag, bytes)) = self.objects.get(key) else { return error(404, "NoSuchKey") };
        let response = Response::builder().header("etag", etag);
        let Some(range) = range else { return response.body(Full::new(bytes.clone())).unwrap() };

        let (first, last) = range.strip_prefix("bytes=").unwrap().split_once('-').unwrap();
        let (first, last) = (first.parse::<usize>().unwrap(), last.parse::<usize>().unwrap().min(bytes.len() - 1));
        if first > last {
            return error(416, "InvalidRange");
        }
        let response = response.status(206).header("content-range", format!("bytes {first}-{last}/{}", bytes.len()));
        response.body(Full::new(bytes.slice(first..=last))).unwrap()
    }

    /// One key per page, so that every listing needs continuation tokens.
    fn list(&self, query: &str) -> Reply {
        let parameter = |name| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default();
        let prefix = parameter("prefix=").replace("%2F", "/");
        let index = parameter("continuation-token=").parse().unwrap_or(0);
        let entry = self.objects.iter().filter(|(key, _)| key.starts_with(&prefix)).nth(index);
        let page = entry.map(|(key, (_, bytes))| {
            format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>\
                 <NextContinuationToken>{}</NextContinuationToken>",
                bytes.len(),
                index + 1
            )
        });
        reply(200, format!("<ListBucketResult>{}</ListBucketResult>", page.unwrap_or_default()))
    }
}
