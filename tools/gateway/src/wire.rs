//! One client: its TCP connection here, and a stream of its own to the broker. What ends on one side ends the same way on the other.
//!
//! | one side | the other |
//! |---|---|
//! | the client says that it will send no more | FIN; answers still come |
//! | the broker says so | half-close; requests still go |
//! | the client resets the connection | FIN, because what it sent before counts; answers are dropped |
//! | the client sends what is no request | RESET_STREAM, STOP_SENDING |
//! | the broker resets the stream | reset |
//! | the connection to the broker is lost | close |

use crate::answers::{Answers, Broken};
use crate::cluster::{Cluster, Target};
use crate::limits::{ASKED_MAX, PIECES, READ_MAX, READ_MIN};
use crate::link::Stream;
use crate::lock;
use crate::requests::{PendingRequest, Refused, Requests};
use crate::rewrite::{Local, RewriteError};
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

/// Why a client's connection ended other than by both sides having said all.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("the client sent {0}")]
    Refused(#[from] Refused),
    #[error("the broker has ended the stream")]
    Broker,
    #[error("the broker has reset the stream")]
    Reset,
    #[error("the connection to the broker is lost: {0}")]
    Lost(ConnectionError),
    #[error("the broker sent {0}")]
    Broken(#[from] Broken),
}

/// What both directions of one client share.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Rings when there is room for requests again.
    room: Notify,
}

#[derive(Debug, Default)]
struct State {
    asked: VecDeque<PendingRequest>,
    /// The broker takes no more requests.
    is_stopped: bool,
    /// The broker gives no more answers.
    is_finished: bool,
}

/// Serves one client until one of the three ends it. `stopping` asks it to end with the request that is under way.
pub(crate) async fn serve(
    mut tcp: TcpStream,
    target: Target,
    own_host: &str,
    cluster: &Cluster,
    stopping: watch::Receiver<bool>,
) {
    // The reason was said by the link, once for all clients.
    let Ok(mut stream) = cluster.open(target).await else { return };
    let shared = Shared::default();
    let (from_client, to_client) = tcp.split();
    let Stream { send, recv, .. } = &mut stream;
    let ended = tokio::try_join!(
        requests(from_client, send, &shared, stopping),
        answers(recv, to_client, &shared, own_host, cluster)
    );
    let Err(end) = ended else { return };
    tracing::debug!("client connection closed: {end}");
    let why = match &end {
        End::Broker => return,
        End::Lost(why) => return stream.tell_loss(why),
        End::Reset => {
            // The client is to see that answers are missing.
            let _ = tcp.set_zero_linger();
            CloseCode::NoError
        }
        End::Refused(_) => CloseCode::RequestRefused,
        End::Broken(Broken::Rewrite(RewriteError::Node(why))) => {
            tracing::warn!("a client is disconnected: {why}");
            CloseCode::RequestRefused
        }
        End::Broken(why) => {
            tracing::warn!(
                "{target:?} sent {why}; its client is disconnected, so that no address bypasses the gateway"
            );
            CloseCode::RequestRefused
        }
    };
    // Either may have ended already.
    let _ = stream.send.reset(why.into());
    let _ = stream.recv.stop(why.into());
}

/// Waits for the gateway's end.
pub(crate) async fn asked_to_stop(stopping: &mut watch::Receiver<bool>) {
    // An error means that whoever could ask is gone.
    let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
}

/// Passes requests on until the client has sent all.
async fn requests(
    mut client: ReadHalf<'_>,
    broker: &mut SendStream,
    shared: &Shared,
    mut stopping: watch::Receiver<bool>,
) -> Result<(), End> {
    let (mut requests, mut waiting, mut room) = (Requests::default(), BytesMut::new(), READ_MIN);
    loop {
        waiting.reserve(room);
        let is_between = requests.is_between() && waiting.is_empty();
        let got = tokio::select! {
            biased;
            got = client.read_buf(&mut waiting) => got.unwrap_or(0),
            () = asked_to_stop(&mut stopping), if is_between => 0,
        };
        if got == 0 {
            // What is left is the begin of a request, and the broker is to see that its end is missing.
            let left = waiting.split().freeze();
            return match broker.write_chunk(left).await {
                Ok(()) => broker.finish().map_err(|_| End::Broker),
                Err(error) => stopped(error, client, shared).await,
            };
        }
        room = if got >= room { (2 * room).min(READ_MAX) } else { got.clamp(READ_MIN, room) };
        let now = requests.pass(&mut waiting, &mut lock(&shared.state).asked)?;
        if now > 0
            && let Err(error) = broker.write_chunk(waiting.split_to(now).freeze()).await
        {
            return stopped(error, client, shared).await;
        }
        while lock(&shared.state).asked.len() >= ASKED_MAX {
            if lock(&shared.state).is_finished {
                return Err(End::Broker);
            }
            shared.room.notified().await;
        }
    }
}

/// The broker takes no more requests. What it has still to answer comes, and what the client still sends is dropped.
async fn stopped(error: WriteError, mut client: ReadHalf<'_>, shared: &Shared) -> Result<(), End> {
    match error {
        WriteError::ConnectionLost(why) => return Err(End::Lost(why)),
        WriteError::Stopped(_) | WriteError::ClosedStream | WriteError::ZeroRttRejected => {}
    }
    {
        let mut state = lock(&shared.state);
        state.is_stopped = true;
        if state.is_finished {
            return Err(End::Broker);
        }
    }
    let mut dropped = [0; 1024];
    while client.read(&mut dropped).await.is_ok_and(|got| got > 0) {}
    Ok(())
}

/// Passes answers on until the broker has sent all.
async fn answers(
    broker: &mut RecvStream,
    mut client: WriteHalf<'_>,
    shared: &Shared,
    own_host: &str,
    cluster: &Cluster,
) -> Result<(), End> {
    let mut pieces = vec![Bytes::new(); PIECES];
    let (mut answers, mut out) = (Answers::default(), Vec::new());
    let mut to_local = |id: i32, host: &str, port: i32| {
        let port = cluster.port_of(id, host, port)?;
        Ok(Local { host: own_host.to_owned(), port })
    };
    while let Some(count) = broker.read_chunks(&mut pieces).await.map_err(unread)? {
        {
            let mut state = lock(&shared.state);
            let was_full = state.asked.len() >= ASKED_MAX;
            for piece in &mut pieces[..count] {
                answers.push(std::mem::take(piece), &mut state.asked, &mut to_local, &mut out)?;
            }
            if was_full && state.asked.len() < ASKED_MAX {
                shared.room.notify_one();
            }
        }
        // A client that is gone needs no answers.
        let _ = write_all(&mut client, &mut out).await;
        out.clear();
    }
    let _ = client.shutdown().await;
    shared.room.notify_one();
    let mut state = lock(&shared.state);
    state.is_finished = true;
    if state.is_stopped { Err(End::Broker) } else { Ok(()) }
}

fn unread(error: ReadError) -> End {
    match error {
        ReadError::ConnectionLost(why) => End::Lost(why),
        _ => End::Reset,
    }
}

/// Writes all pieces, many in one system call.
async fn write_all(client: &mut WriteHalf<'_>, out: &mut [Bytes]) -> io::Result<()> {
    let mut first = 0;
    while first < out.len() {
        let mut slices = [IoSlice::new(&[]); PIECES];
        let count = slices.iter_mut().zip(&out[first..]).map(|(slice, piece)| *slice = IoSlice::new(piece)).count();
        let mut written = client.write_vectored(&slices[..count]).await?;
        // A piece without bytes counts as written.
        while let Some(piece) = out.get_mut(first).filter(|piece| piece.len() <= written) {
            written -= piece.len();
            piece.clear();
            first += 1;
        }
        if let Some(piece) = out.get_mut(first) {
            piece.advance(written);
        }
    }
    Ok(())
}
