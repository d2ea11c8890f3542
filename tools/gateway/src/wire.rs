//! Proxies one client between its TCP connection and its own QUIC stream to the broker. A close on one side is mirrored
//! on the other.
//!
//! | event | effect on the other side |
//! |---|---|
//! | the client half-closes | FIN; responses are still forwarded |
//! | the broker finishes the stream | half-close; requests are still forwarded |
//! | the client resets the connection | FIN, because its earlier requests count; responses are dropped |
//! | the client sends an invalid request | RESET_STREAM, STOP_SENDING |
//! | the broker resets the stream | reset |
//! | the connection to the broker is lost | close |

use crate::cluster::{Cluster, Target};
use crate::limits::{CHUNKS_PER_WRITE, IN_FLIGHT_MAX, READ_MAX, READ_MIN};
use crate::link::Stream;
use crate::lock;
use crate::requests::{PendingRequest, Refused, Requests};
use crate::responses::{ResponseError, Responses};
use crate::rewrite::{LocalAddress, RewriteError};
use bytes::{Buf, Bytes, BytesMut};
use quinn::{ConnectionError, ReadError, RecvStream, SendStream, WriteError};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Notify, watch};
use transport_quic::CloseCode;

/// Why a client's connection ended, other than by an orderly close of both directions.
#[derive(Debug, thiserror::Error)]
enum CloseReason {
    #[error("the client sent {0}")]
    Refused(#[from] Refused),
    #[error("the broker has ended the stream")]
    Broker,
    #[error("the broker has reset the stream")]
    Reset,
    #[error("the connection to the broker is lost: {0}")]
    Lost(ConnectionError),
    #[error("the broker sent {0}")]
    ResponseError(#[from] ResponseError),
}

/// What both directions of one client share.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Notified when the number of in-flight requests falls below the limit.
    has_capacity: Notify,
}

#[derive(Debug, Default)]
struct State {
    pending: VecDeque<PendingRequest>,
    /// The broker accepts no more requests.
    is_stopped: bool,
    /// The broker sends no more responses.
    is_finished: bool,
}

/// Serves one client until it, the broker or the gateway closes the connection. `stopping` closes it at the next
/// request boundary.
pub(crate) async fn serve(
    mut tcp: TcpStream,
    target: Target,
    own_host: &str,
    cluster: &Cluster,
    stopping: watch::Receiver<bool>,
) {
    // The link has logged the reason, once for all clients.
    let Ok(mut stream) = cluster.open(target).await else { return };
    let shared = Shared::default();
    let (from_client, to_client) = tcp.split();
    let Stream { send, recv, .. } = &mut stream;
    let ended = tokio::try_join!(
        forward_requests(from_client, send, &shared, stopping),
        forward_responses(recv, to_client, &shared, own_host, cluster)
    );
    let Err(end) = ended else { return };
    tracing::debug!("client connection closed: {end}");
    let why = match &end {
        CloseReason::Broker => return,
        CloseReason::Lost(why) => return stream.log_loss_once(why),
        CloseReason::Reset => {
            // A TCP reset shows the client that responses are missing.
            let _ = tcp.set_zero_linger();
            CloseCode::NoError
        }
        CloseReason::Refused(_) => CloseCode::RequestRefused,
        CloseReason::ResponseError(ResponseError::Rewrite(RewriteError::Node(why))) => {
            tracing::warn!("a client is disconnected: {why}");
            CloseCode::RequestRefused
        }
        CloseReason::ResponseError(why) => {
            tracing::warn!(
                "{target:?} sent {why}; its client is disconnected, so that no address bypasses the gateway"
            );
            CloseCode::RequestRefused
        }
    };
    // Either direction may be closed already.
    let _ = stream.send.reset(why.into());
    let _ = stream.recv.stop(why.into());
}

/// Waits until the gateway shuts down.
pub(crate) async fn wait_for_shutdown(stopping: &mut watch::Receiver<bool>) {
    // An error means that the gateway has been dropped.
    let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
}

/// Forwards requests until the client closes its side.
async fn forward_requests(
    mut client: ReadHalf<'_>,
    broker: &mut SendStream,
    shared: &Shared,
    mut stopping: watch::Receiver<bool>,
) -> Result<(), CloseReason> {
    let (mut requests, mut buffer, mut read_size) = (Requests::default(), BytesMut::new(), READ_MIN);
    loop {
        buffer.reserve(read_size);
        let is_at_boundary = requests.is_at_boundary() && buffer.is_empty();
        let got = tokio::select! {
            biased;
            got = client.read_buf(&mut buffer) => got.unwrap_or(0),
            () = wait_for_shutdown(&mut stopping), if is_at_boundary => 0,
        };
        if got == 0 {
            // The remaining bytes are a partial request. They are forwarded, so that the broker sees that it was
            // truncated.
            let left = buffer.split().freeze();
            return match broker.write_chunk(left).await {
                Ok(()) => broker.finish().map_err(|_| CloseReason::Broker),
                Err(error) => discard_requests(error, client, shared).await,
            };
        }
        read_size = if got >= read_size { (2 * read_size).min(READ_MAX) } else { got.clamp(READ_MIN, read_size) };
        let forwardable = requests.pass(&mut buffer, &mut lock(&shared.state).pending)?;
        if forwardable > 0
            && let Err(error) = broker.write_chunk(buffer.split_to(forwardable).freeze()).await
        {
            return discard_requests(error, client, shared).await;
        }
        while lock(&shared.state).pending.len() >= IN_FLIGHT_MAX {
            if lock(&shared.state).is_finished {
                return Err(CloseReason::Broker);
            }
            shared.has_capacity.notified().await;
        }
    }
}

/// Handles a broker that accepts no more requests. Its outstanding responses are still forwarded, and further requests
/// are discarded.
async fn discard_requests(error: WriteError, mut client: ReadHalf<'_>, shared: &Shared) -> Result<(), CloseReason> {
    match error {
        WriteError::ConnectionLost(why) => return Err(CloseReason::Lost(why)),
        WriteError::Stopped(_) | WriteError::ClosedStream | WriteError::ZeroRttRejected => {}
    }
    {
        let mut state = lock(&shared.state);
        state.is_stopped = true;
        if state.is_finished {
            return Err(CloseReason::Broker);
        }
    }
    let mut dropped = [0; 1024];
    while client.read(&mut dropped).await.is_ok_and(|got| got > 0) {}
    Ok(())
}

/// Forwards responses until the broker finishes the stream.
async fn forward_responses(
    broker: &mut RecvStream,
    mut client: WriteHalf<'_>,
    shared: &Shared,
    own_host: &str,
    cluster: &Cluster,
) -> Result<(), CloseReason> {
    let mut chunks = vec![Bytes::new(); CHUNKS_PER_WRITE];
    let (mut responses, mut out) = (Responses::default(), Vec::new());
    let mut to_local = |id: i32, host: &str, port: i32| {
        let port = cluster.port_of(id, host, port)?;
        Ok(LocalAddress { host: own_host.to_owned(), port })
    };
    while let Some(count) = broker.read_chunks(&mut chunks).await.map_err(read_error_reason)? {
        {
            let mut state = lock(&shared.state);
            let was_full = state.pending.len() >= IN_FLIGHT_MAX;
            for chunk in &mut chunks[..count] {
                responses.push(std::mem::take(chunk), &mut state.pending, &mut to_local, &mut out)?;
            }
            if was_full && state.pending.len() < IN_FLIGHT_MAX {
                shared.has_capacity.notify_one();
            }
        }
        // If the client has disconnected, its responses are dropped.
        let _ = write_all(&mut client, &mut out).await;
        out.clear();
    }
    let _ = client.shutdown().await;
    shared.has_capacity.notify_one();
    let mut state = lock(&shared.state);
    state.is_finished = true;
    if state.is_stopped { Err(CloseReason::Broker) } else { Ok(()) }
}

fn read_error_reason(error: ReadError) -> CloseReason {
    match error {
        ReadError::ConnectionLost(why) => CloseReason::Lost(why),
        _ => CloseReason::Reset,
    }
}

/// Writes all chunks with vectored writes.
async fn write_all(client: &mut WriteHalf<'_>, out: &mut [Bytes]) -> io::Result<()> {
    let mut first = 0;
    while first < out.len() {
        let mut slices = [IoSlice::new(&[]); CHUNKS_PER_WRITE];
        let count = slices.iter_mut().zip(&out[first..]).map(|(slice, chunk)| *slice = IoSlice::new(chunk)).count();
        let mut written = client.write_vectored(&slices[..count]).await?;
        // An empty chunk counts as written.
        while let Some(chunk) = out.get_mut(first).filter(|chunk| chunk.len() <= written) {
            written -= chunk.len();
            chunk.clear();
            first += 1;
        }
        if let Some(chunk) = out.get_mut(first) {
            chunk.advance(written);
        }
    }
    Ok(())
}
