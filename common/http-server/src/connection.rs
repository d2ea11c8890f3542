//! One connection: reads each request, calls the handler, and sends its response.

use crate::response::{Body, Writer};
use crate::{CHUNK_BYTES, Handler, Headers, Limits, Request, Response};
use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use hyper::body::{Body as _, Bytes, Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::borrow::Cow;
use std::io::{self, BufWriter, Write};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

/// For a TLS handshake, for a request body, and for the peer to read one chunk of a response.
pub(crate) const IO_TIMEOUT: Duration = Duration::from_secs(20);
const HEAD_BYTES_MAX: usize = 64 << 10;
/// A body of this size needs no share of the listener's memory, so it never waits for peers that announce large ones and stall.
const SMALL_BODY_BYTES: u64 = 16 << 10;

/// What the connections of one listener share.
pub(crate) struct Service {
    handler: Arc<dyn Handler>,
    pub(crate) limits: Limits,
    threads: Arc<Semaphore>,
    /// The shares of `threads` for large responses, which a peer may read slowly, for unverified credentials, and for requests that
    /// may stall.
    large_responses: Arc<Semaphore>,
    unverified: Arc<Semaphore>,
    stalling: Arc<Semaphore>,
    body_bytes: Arc<Semaphore>,
}

impl Service {
    pub(crate) fn new(handler: Arc<dyn Handler>, limits: Limits) -> Service {
        assert!(limits.connections_max > 0 && limits.handlers_max > 0, "{limits:?} allow no request");
        let threads = Arc::new(Semaphore::new(limits.handlers_max));
        let body_bytes = Arc::new(Semaphore::new(limits.handlers_max * limits.body_bytes_max));
        let large_responses = Arc::new(Semaphore::new(limits.handlers_max.div_ceil(2)));
        let unverified = Arc::new(Semaphore::new(limits.handlers_max.div_ceil(4)));
        let stalling = Arc::new(Semaphore::new(limits.handlers_max.div_ceil(2)));
        Service { handler, limits, threads, large_responses, unverified, stalling, body_bytes }
    }

    /// Runs the handler on a thread. `None` if it discarded a large response, because it had no `share` and none was free.
    async fn run(
        self: Arc<Self>,
        job: Arc<Job>,
        share: Option<OwnedSemaphorePermit>,
    ) -> io::Result<Option<hyper::Response<Chunks>>> {
        // A request waits in one queue only. Otherwise those in the second would hold all permits of the first.
        let admission = if self.handler.is_unverified(&job.request) {
            Some(acquire(&self.unverified).await?)
        } else if self.handler.may_stall(&job.request) {
            Some(acquire(&self.stalling).await?)
        } else {
            None
        };
        let thread = acquire(&self.threads).await?;

        let (sender, receiver) = oneshot::channel();
        tokio::task::spawn_blocking(move || {
            // The handler keeps its permits while it runs, so that a peer that disconnects cannot start any number of them.
            // It does not keep the connection's slot, which the accept loop waits for after an eviction.
            let _thread = thread;
            let response = self.handler.respond(&job.request);
            // A peer that reads slowly must not hold up its queue.
            drop(admission);

            // Waiting for a share would hold this thread, or the response's memory. Only a read can be repeated instead.
            let is_large = matches!(&response.body, Body::Complete(bytes) if bytes.len() > CHUNK_BYTES);
            let _share = match share {
                None if is_large && job.request.is_reading() => {
                    let Ok(share) = Arc::clone(&self.large_responses).try_acquire_owned() else {
                        let _ = sender.send(None);
                        return;
                    };
                    Some(share)
                }
                share => share,
            };
            send(response, sender, job.abort.clone());
        });
        receiver.await.map_err(io::Error::other)?.transpose()
    }
}

/// A request that needs a handler's thread.
struct Job {
    request: Request,
    /// Closes its connection.
    abort: mpsc::Sender<()>,
    /// Its body's share of the listener's memory.
    _memory: OwnedSemaphorePermit,
}

async fn acquire(semaphore: &Arc<Semaphore>) -> io::Result<OwnedSemaphorePermit> {
    Arc::clone(semaphore).acquire_owned().await.map_err(io::Error::other)
}

#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) service: Arc<Service>,
    pub(crate) peer: IpAddr,
    pub(crate) certificates: Arc<[Vec<u8>]>,
    pub(crate) local: SocketAddr,
    pub(crate) _slot: Arc<OwnedSemaphorePermit>,
}

type Outgoing = io::Result<hyper::Response<Chunks>>;

impl Connection {
    pub(crate) async fn serve(self, socket: impl AsyncRead + AsyncWrite + Unpin) {
        // A handler whose response is not read aborts the connection, because hyper would wait forever.
        let (abort, mut aborted) = mpsc::channel(1);
        let service = hyper::service::service_fn(|request| self.clone().respond(request, abort.clone()));
        let mut http = hyper::server::conn::http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(self.service.limits.idle_timeout);
        http.max_buf_size(HEAD_BYTES_MAX);
        tokio::select! {
            _ = http.serve_connection(TokioIo::new(socket), service) => {}
            _ = aborted.recv() => {}
        }
    }

    async fn respond(self, request: hyper::Request<Incoming>, abort: mpsc::Sender<()>) -> Outgoing {
        let service = Arc::clone(&self.service);
        let (head, body) = request.into_parts();

        // Reserve memory before reading: there may be far more connections than handlers.
        let bytes_max = service.limits.body_bytes_max;
        let expected_bytes = body.size_hint().upper().unwrap_or(u64::MAX).min(bytes_max as u64);
        let expected_bytes = if expected_bytes <= SMALL_BODY_BYTES { 0 } else { expected_bytes };
        let expected_bytes = u32::try_from(expected_bytes).map_err(io::Error::other)?;
        let memory = Arc::clone(&service.body_bytes).acquire_many_owned(expected_bytes);
        let memory = memory.await.map_err(io::Error::other)?;
        let body = timeout(IO_TIMEOUT, Limited::new(body, bytes_max).collect()).await?.map(|all| all.to_bytes()).ok();
        let Some(body) = body else { return buffered(service.handler.body_too_large()) };

        let request = Request {
            method: head.method,
            path: head.uri.path().to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            headers: head.headers,
            body,
            peer: self.peer,
            certificates: Arc::clone(&self.certificates),
            local: self.local,
        };
        if let Some(outgoing) = service.handler.respond_inline(&request).map(buffered) {
            return outgoing;
        }

        let job = Arc::new(Job { request, abort, _memory: memory });
        let mut share = None;
        loop {
            if let Some(response) = Arc::clone(&service).run(Arc::clone(&job), share).await? {
                return Ok(response);
            }
            share = Some(acquire(&service.large_responses).await?);
        }
    }
}

/// Converts a response without blocking.
fn buffered(Response { status, headers, body }: Response) -> Outgoing {
    let bytes = match body {
        Body::Complete(bytes) => bytes,
        Body::Streamed(write) => {
            let mut bytes = Vec::new();
            write(&mut bytes)?;
            bytes.into()
        }
    };
    outgoing(status, headers, Some(bytes.len()), Chunks::One(Some(bytes)))
}

/// Passes a response from a handler's thread to hyper. A large one holds the thread until the peer has read it, which bounds the
/// memory of unread responses.
fn send(response: Response, sender: oneshot::Sender<Option<Outgoing>>, abort: mpsc::Sender<()>) {
    if matches!(&response.body, Body::Complete(bytes) if bytes.len() <= CHUNK_BYTES) {
        let _ = sender.send(Some(buffered(response)));
        return;
    }
    let (len, write): (Option<usize>, Writer) = match response.body {
        Body::Complete(bytes) => (Some(bytes.len()), Box::new(move |out: &mut dyn Write| out.write_all(&bytes))),
        Body::Streamed(write) => (None, write),
    };
    let (chunks, queued) = mpsc::channel(2);
    let _ = sender.send(Some(outgoing(response.status, response.headers, len, Chunks::Queued(queued))));

    let mut out = BufWriter::with_capacity(CHUNK_BYTES, Sink { chunks, abort });
    let _ = write(&mut out).and_then(|()| out.flush());
    // Dropping the writer itself would retry a write that has failed.
    drop(out.into_parts());
}

fn outgoing(status: u16, headers: Headers, len: Option<usize>, body: Chunks) -> Outgoing {
    let mut response = hyper::Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).map_err(io::Error::other)?;
    let all = response.headers_mut();
    for (name, value) in headers.0 {
        let bytes = match value {
            Cow::Borrowed(text) => Bytes::from_static(text.as_bytes()),
            Cow::Owned(text) => Bytes::from(text),
        };
        if let Ok(value) = HeaderValue::from_maybe_shared(bytes) {
            all.insert(name, value);
        }
    }
    all.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    all.extend(len.map(|len| (CONTENT_LENGTH, HeaderValue::from(len))));
    Ok(response)
}

/// The handler's end of a streamed response.
struct Sink {
    chunks: mpsc::Sender<Bytes>,
    abort: mpsc::Sender<()>,
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(2 * CHUNK_BYTES)];
        let sending = self.chunks.send_timeout(Bytes::copy_from_slice(chunk), IO_TIMEOUT);
        let sent = tokio::runtime::Handle::current().block_on(sending);
        if let Err(mpsc::error::SendTimeoutError::Timeout(_)) = sent {
            let _ = self.abort.try_send(());
        }
        sent.map(|()| chunk.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// hyper's end of a response.
enum Chunks {
    One(Option<Bytes>),
    Queued(mpsc::Receiver<Bytes>),
}

impl hyper::body::Body for Chunks {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let chunk = match self.get_mut() {
            Chunks::One(bytes) => Poll::Ready(bytes.take()),
            Chunks::Queued(queued) => queued.poll_recv(context),
        };
        chunk.map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}
