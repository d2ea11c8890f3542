//! The UDP socket of a connection. quinn sends at most ten datagrams at a time, and a system call costs about as much
//! as encrypting them, both here and at the broker. So consecutive sends are coalesced.

use crate::limits::{COALESCED_BYTES_MAX, QUINN_DATAGRAMS, SOCKET_BUFFER};
use crate::lock;
use crate::udp::Udp;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Endpoint, EndpointConfig, TokioRuntime, UdpPoller};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, Once};
use std::task::{Context, Poll};

/// Creates an endpoint for one connection to `peer`, on the current runtime. For a loopback peer it binds to loopback
/// only.
pub fn endpoint_to(peer: SocketAddr) -> io::Result<Endpoint> {
    endpoint_on(socket_to(peer)?)
}

pub(crate) fn socket_to(peer: SocketAddr) -> io::Result<Arc<Udp>> {
    let any = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let from = if peer.ip().is_loopback() { peer.ip() } else { any };
    let socket = Socket::new(Domain::for_address(peer), Type::DGRAM, Some(Protocol::UDP))?;
    // The kernel may grant less, which only costs throughput.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    socket.bind(&SocketAddr::new(from, 0).into())?;
    let socket = socket.into();
    if let Some(advice) = transport_quic::buffers::shortage(&socket) {
        static LOGGED: Once = Once::new();
        LOGGED.call_once(|| tracing::info!("{advice}"));
    }
    Udp::new(socket).map(Arc::new)
}

pub(crate) fn endpoint_on(udp: Arc<Udp>) -> io::Result<Endpoint> {
    let socket = CoalescingSocket { inner: udp, buffer: Arc::default() };
    Endpoint::new_with_abstract_socket(EndpointConfig::default(), None, Arc::new(socket), Arc::new(TokioRuntime))
}

/// Buffers full sends for as long as another follows in each turn of the runtime. Shorter sends are never delayed.
#[derive(Clone, Debug)]
struct CoalescingSocket {
    inner: Arc<Udp>,
    buffer: Arc<Mutex<SendBuffer>>,
}

#[derive(Debug, Default)]
struct SendBuffer {
    /// The destination and metadata of `bytes`, while there are any.
    envelope: Option<Transmit<'static>>,
    bytes: Vec<u8>,
    /// Bytes were added since the flush task last checked.
    has_grown: bool,
    /// A flush task is running, and will send the rest.
    has_task: bool,
}

impl CoalescingSocket {
    /// Fails while the kernel's buffer is full. Any other error counts as packet loss.
    fn flush(&self, buffer: &mut SendBuffer) -> io::Result<()> {
        let Some(envelope) = &buffer.envelope else { return Ok(()) };
        match self.inner.try_send(&Transmit { contents: &buffer.bytes, ..*envelope }) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
            _ => buffer.envelope = None,
        }
        buffer.bytes.clear();
        Ok(())
    }

    async fn flush_when_idle(self) {
        let mut poller = Arc::clone(&self.inner).create_io_poller();
        loop {
            tokio::task::yield_now().await;
            let is_broken = std::future::poll_fn(|context| poller.as_mut().poll_writable(context)).await.is_err();
            let mut buffer = lock(&self.buffer);
            if is_broken || (!std::mem::take(&mut buffer.has_grown) && self.flush(&mut buffer).is_ok()) {
                buffer.has_task = false;
                return;
            }
        }
    }
}

impl AsyncUdpSocket for CoalescingSocket {
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let &Transmit { destination, ecn, contents, segment_size, src_ip } = transmit;
        let is_full = segment_size.is_some_and(|each| contents.len() == each * QUINN_DATAGRAMS);
        let has_same_envelope = |to: &Transmit<'_>| {
            (to.destination, to.ecn, to.segment_size, to.src_ip) == (destination, ecn, segment_size, src_ip)
        };
        let mut buffer = lock(&self.buffer);
        if !is_full
            || !buffer.envelope.as_ref().is_some_and(has_same_envelope)
            || buffer.bytes.len() + contents.len() > COALESCED_BYTES_MAX
        {
            self.flush(&mut buffer)?;
        }
        if !is_full {
            return self.inner.try_send(transmit);
        }
        buffer.envelope = Some(Transmit { destination, ecn, contents: &[], segment_size, src_ip });
        buffer.bytes.extend_from_slice(contents);
        buffer.has_grown = true;
        if !std::mem::replace(&mut buffer.has_task, true) {
            tokio::spawn(self.clone().flush_when_idle());
        }
        Ok(())
    }

    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.inner).create_io_poller()
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.inner.poll_recv(context, bufs, meta)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.state.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn full_sends_are_coalesced_in_order_and_all_are_flushed() {
        let bind = || Arc::new(Udp::new(std::net::UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap());
        let (socket, peer) = (CoalescingSocket { inner: bind(), buffer: Arc::default() }, bind());
        let mut poller = Arc::clone(&socket.inner).create_io_poller();
        std::future::poll_fn(|context| poller.as_mut().poll_writable(context)).await.unwrap();
        let (destination, bytes) = (peer.socket.local_addr().unwrap(), [7; 14_000]);
        for len in [14_000, 14_000, 14_000, 14_000, 14_000, 2_000, 14_000] {
            let (contents, segment_size) = (&bytes[..len], Some(1_400));
            socket.try_send(&Transmit { destination, ecn: None, contents, segment_size, src_ip: None }).unwrap();
        }
        for len in [56_000, 14_000, 2_000, 14_000] {
            let (mut room, mut meta) = (vec![0; 1 << 16], [RecvMeta::default()]);
            let receive =
                std::future::poll_fn(|context| peer.poll_recv(context, &mut [IoSliceMut::new(&mut room)], &mut meta));
            tokio::time::timeout(std::time::Duration::from_secs(20), receive).await.unwrap().unwrap();
            assert_eq!((meta[0].len, meta[0].stride), (len, 1_400));
        }
    }
}
