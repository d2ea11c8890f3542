//! Detects dead peer processes through ICMP. The kernel closes a dead process's TCP connections, but not its QUIC
//! connections. Its host does reply to the next datagram with "port unreachable", which the kernel puts in the socket's
//! error queue.

use engine::io::{Op, OpCompletion, Token};
use engine::shard::Io;
use nix::errno::Errno;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};

/// The error queues of UDP sockets whose I/O a driver performs.
#[derive(Debug, Default)]
pub struct Refusals(Vec<UdpSocket>);

impl Refusals {
    /// Enables and watches the error queue of `socket`.
    pub fn watch(&mut self, socket: &UdpSocket) -> io::Result<()> {
        keep_errors(socket, socket.local_addr()?)?;
        self.0.push(socket.try_clone()?);
        Ok(())
    }

    /// Filters the completion of an op on a watched socket. Passes each peer with an unreachable port to `refused`, and
    /// returns the completion for the op's owner.
    ///
    /// A queued error fails whichever op comes next, so such a send is resubmitted, and such a receive counts as
    /// interrupted.
    pub fn filter_completion(
        &self,
        io: &Io,
        done: OpCompletion,
        refused: impl FnMut(SocketAddr),
    ) -> Option<OpCompletion> {
        self.filter_completion_with(done, refused, |token, op| io.submit(token, op))
    }

    pub(crate) fn filter_completion_with(
        &self,
        mut done: OpCompletion,
        mut refused: impl FnMut(SocketAddr),
        resubmit: impl FnOnce(Token, Op),
    ) -> Option<OpCompletion> {
        let Err(error) = &done.result else { return Some(done) };

        let is_refusal = error.kind() == io::ErrorKind::ConnectionRefused;
        let mut had_errors = is_refusal;
        for socket in &self.0 {
            while let Ok(peer) = next_error(socket) {
                had_errors = true;
                peer.into_iter().for_each(&mut refused);
            }
        }

        match done.op {
            Op::UdpRecv { .. } if had_errors => done.result = Err(io::ErrorKind::Interrupted.into()),
            Op::UdpSend { .. } if is_refusal => {
                resubmit(done.token, done.op);
                return None;
            }
            _ => {}
        }
        Some(done)
    }
}

/// Enables the error queue of `socket`, which is bound to `local`.
pub fn keep_errors(socket: &impl AsFd, local: SocketAddr) -> io::Result<()> {
    setsockopt(socket, sockopt::Ipv4RecvErr, &true)?;
    if local.is_ipv6() {
        setsockopt(socket, sockopt::Ipv6RecvErr, &true)?;
    }
    Ok(())
}

/// Takes one error from the queue. Returns the peer's address if the error is "port unreachable".
pub fn next_error(socket: &impl AsRawFd) -> io::Result<Option<SocketAddr>> {
    let mut control = [0; 256];
    let flags = MsgFlags::MSG_ERRQUEUE | MsgFlags::MSG_DONTWAIT;
    let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut [], Some(&mut control), flags)?;
    let is_refusal = message.cmsgs().into_iter().flatten().any(|cmsg| {
        matches!(cmsg, ControlMessageOwned::Ipv4RecvErr(error, _) | ControlMessageOwned::Ipv6RecvErr(error, _)
            if error.ee_errno == Errno::ECONNREFUSED as u32)
    });
    let address = message.address.filter(|_| is_refusal);
    Ok(address.and_then(|it| {
        it.as_sockaddr_in().map(|v4| (*v4).into()).or_else(|| it.as_sockaddr_in6().map(|v6| (*v6).into()))
    }))
}
