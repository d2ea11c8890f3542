//! The kernel's UDP socket. It replaces quinn's, which hides the two errors that matter here: a send that exceeds the
//! interface's MTU, and the ICMP message that a killed broker's host returns. Batching is in [`socket`](crate::socket).

use crate::limits::SEND_BACKOFF;
use quinn::UdpPoller;
use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use std::io::{self, IoSliceMut};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;
use transport_quic::refusals::{keep_errors, next_error};

/// Serves one peer, but is not connected, so that its source address can change.
#[derive(Debug)]
pub(crate) struct Udp {
    pub(crate) socket: UdpSocket,
    pub(crate) state: UdpSocketState,
    /// A send found the kernel's buffer full.
    is_full: AtomicBool,
}

impl Udp {
    pub(crate) fn new(socket: std::net::UdpSocket) -> io::Result<Udp> {
        let state = UdpSocketState::new((&socket).into())?;
        let socket = UdpSocket::from_std(socket)?;
        Ok(Udp { socket, state, is_full: AtomicBool::new(false) })
    }

    /// Waits for an ICMP "port unreachable". From the first call on, errors take up receive buffer until this reads
    /// them.
    pub(crate) async fn refused(&self) -> io::Result<()> {
        keep_errors(&self.socket, self.socket.local_addr()?)?;
        let next = || next_error(&self.socket);
        while self.socket.async_io(Interest::ERROR, next).await?.is_none() {}
        Ok(())
    }

    /// Registers a duplicate descriptor, because tokio treats one that has ever had an error as writable for good.
    async fn writable(self: Arc<Self>) {
        match self.socket.as_fd().try_clone_to_owned().and_then(|fd| UdpSocket::from_std(fd.into())) {
            Ok(socket) => drop(socket.writable().await),
            Err(_) => tokio::time::sleep(SEND_BACKOFF).await,
        }
        self.is_full.store(false, Ordering::Relaxed);
    }

    pub(crate) fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Err(error) = self.state.try_send((&self.socket).into(), transmit) else { return Ok(()) };
        if error.kind() == io::ErrorKind::WouldBlock {
            self.is_full.store(true, Ordering::Relaxed);
            return Err(error);
        }

        // Any other failure counts as packet loss.
        tracing::debug!("cannot send to {}: {error}", transmit.destination);
        let bytes = transmit.contents.len();
        if let Some(range) = transport_quic::mtu::to_resend(bytes, transmit.segment_size.unwrap_or(bytes)) {
            let small = Transmit { contents: &transmit.contents[range], segment_size: None, ..*transmit };
            let _ = self.state.try_send((&self.socket).into(), &small);
        }
        Ok(())
    }

    pub(crate) fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller { udp: self, waiting: None })
    }

    pub(crate) fn poll_recv(
        &self,
        context: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.poll_recv_ready(context))?;
            // Each ICMP message fails one call, and says nothing about the socket.
            if let Ok(count) =
                self.socket.try_io(Interest::READABLE, || self.state.recv((&self.socket).into(), bufs, meta))
            {
                return Poll::Ready(Ok(count));
            }
        }
    }
}

#[derive(Debug)]
struct Poller {
    udp: Arc<Udp>,
    waiting: Option<JoinHandle<()>>,
}

impl UdpPoller for Poller {
    fn poll_writable(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Poller { udp, waiting } = self.get_mut();
        if udp.is_full.load(Ordering::Relaxed) {
            let task = waiting.get_or_insert_with(|| tokio::spawn(Arc::clone(udp).writable()));
            // It fails only when the runtime shuts down.
            let _ = ready!(Pin::new(task).poll(context));
        }
        *waiting = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;
    use std::time::Duration;

    #[tokio::test]
    async fn the_small_datagram_of_an_oversized_send_arrives() {
        let [own, peer] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        // More than an IP packet holds, which fails with EMSGSIZE on any interface.
        let (destination, contents) = (peer.local_addr().unwrap(), &vec![7; 50 * 1_400 + 300]);
        let transmit = Transmit { destination, ecn: None, contents, segment_size: Some(1_400), src_ip: None };
        Udp::new(own).unwrap().try_send(&transmit).unwrap();
        peer.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        assert_eq!(peer.recv(&mut [0; 2_000]).unwrap(), 300);
    }

    #[tokio::test]
    async fn a_sender_resumes_when_the_buffer_has_room() {
        let udp = Arc::new(Udp::new(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap());
        udp.is_full.store(true, Ordering::Relaxed);
        let mut poller = Arc::clone(&udp).create_io_poller();
        std::future::poll_fn(|context| poller.as_mut().poll_writable(context)).await.unwrap();
        assert!(!udp.is_full.load(Ordering::Relaxed));
    }
}
