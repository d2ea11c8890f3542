//! The UDP socket of a connection. quinn gives it ten datagrams at a time, and a call into the kernel costs about as much as sealing
//! these, here and again at the broker. So sends that follow each other are joined.

use crate::limits::{JOINED_BYTES_MAX, QUINN_DATAGRAMS, SOCKET_BUFFER};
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

/// An endpoint for one connection to `peer`, on the present runtime. Only this machine hears one for a broker on this machine.
pub fn endpoint_to(peer: SocketAddr) -> io::Result<Endpoint> {
    endpoint_on(socket_to(peer)?)
}

pub(crate) fn socket_to(peer: SocketAddr) -> io::Result<Arc<Udp>> {
    let any = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let from = if peer.ip().is_loopback() { peer.ip() } else { any };
    let socket = Socket::new(Domain::for_address(peer), Type::DGRAM, Some(Protocol::UDP))?;
    // The system may give less, which costs speed only.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    socket.bind(&SocketAddr::new(from, 0).into())?;
    let socket = socket.into();
    if let Some(advice) = transport_quic::buffers::shortage(&socket) {
        static TOLD: Once = Once::new();
        TOLD.call_once(|| tracing::info!("{advice}"));
    }
    Udp::new(socket).map(Arc::new)
}

pub(crate) fn endpoint_on(udp: Arc<Udp>) -> io::Result<Endpoint> {
    let socket = Joining { inner: udp, held: Arc::default() };
    Endpoint::new_with_abstract_socket(EndpointConfig::default(), None, Arc::new(socket), Arc::new(TokioRuntime))
}

/// Holds a full send back for as long as the next follows in each turn of the runtime. Shorter ones never wait.
#[derive(Clone, Debug)]
struct Joining {
    inner: Arc<Udp>,
    held: Arc<Mutex<Held>>,
}

#[derive(Debug, Default)]
struct Held {
    /// What is said of `bytes`, while there are any.
    envelope: Option<Transmit<'static>>,
    bytes: Vec<u8>,
    /// Something was added since the task last looked.
    has_grown: bool,
    /// A task will send what is left.
    has_task: bool,
}

impl Joining {
    /// Fails while the kernel has no room. After other errors the datagrams are lost, as on any way.
    fn flush(&self, held: &mut Held) -> io::Result<()> {
        let Some(envelope) = &held.envelope else { return Ok(()) };
        match self.inner.try_send(&Transmit { contents: &held.bytes, ..*envelope }) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
            _ => held.envelope = None,
        }
        held.bytes.clear();
        Ok(())
    }

    async fn flush_when_quiet(self) {
        let mut poller = Arc::clone(&self.inner).create_io_poller();
        loop {
            tokio::task::yield_now().await;
            let is_broken = std::future::poll_fn(|context| poller.as_mut().poll_writable(context)).await.is_err();
            let mut held = lock(&self.held);
            if is_broken || (!std::mem::take(&mut held.has_grown) && self.flush(&mut held).is_ok()) {
                held.has_task = false;
                return;
            }
        }
    }
}

impl AsyncUdpSocket for Joining {
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let &Transmit { destination, ecn, contents, segment_size, src_ip } = transmit;
        let is_full = segment_size.is_some_and(|each| contents.len() == each * QUINN_DATAGRAMS);
        let is_alike = |to: &Transmit<'_>| {
            (to.destination, to.ecn, to.segment_size, to.src_ip) == (destination, ecn, segment_size, src_ip)
        };
        let mut held = lock(&self.held);
        if !is_full
            || !held.envelope.as_ref().is_some_and(is_alike)
            || held.bytes.len() + contents.len() > JOINED_BYTES_MAX
        {
            self.flush(&mut held)?;
        }
        if !is_full {
            return self.inner.try_send(transmit);
        }
        held.envelope = Some(Transmit { destination, ecn, contents: &[], segment_size, src_ip });
        held.bytes.extend_from_slice(contents);
        held.has_grown = true;
        if !std::mem::replace(&mut held.has_task, true) {
            tokio::spawn(self.clone().flush_when_quiet());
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
    async fn full_sends_are_joined_in_order_and_none_stays_behind() {
        let bind = || Arc::new(Udp::new(std::net::UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap());
        let (socket, peer) = (Joining { inner: bind(), held: Arc::default() }, bind());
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
