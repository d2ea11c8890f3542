//! The `posix` driver: epoll for sockets, and thread pools for disks. It is the automatic fallback on kernels without
//! io_uring, and in containers whose seccomp profile blocks it.
//!
//! A socket op is tried when it is submitted, and waits for an edge-triggered epoll event only if it would block.

mod datagrams;
mod epoll;
mod sockets;

use super::kernel::disk_client::DiskClient;
use super::kernel::driver::{Common, KernelDriver};
use super::kernel::files::Files;
use super::kernel::socket;
use super::kernel::wake::EventWaker;
use super::{Caps, ConnId, DetachedConn, DetachedSocket, FileId, ListenerId, Op, Token, UdpId};
use crate::mem::BLOCK;
use datagrams::DatagramSockets;
use epoll::{Epoll, Source};
use sockets::Sockets;
use std::io;
use std::net::UdpSocket;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

/// One shard's driver over epoll and the thread pools.
pub struct PosixDriver {
    common: Common,
    epoll: Epoll,
    sockets: Sockets,
    udp: DatagramSockets,
    files: Files,
    disk_client: DiskClient,
    waker: Arc<EventWaker>,
}

impl PosixDriver {
    /// Creates a driver for the calling thread. Fails if the process is out of descriptors or threads.
    pub fn new() -> io::Result<PosixDriver> {
        let epoll = Epoll::new()?;
        let waker = Arc::new(EventWaker::new(libc::EFD_NONBLOCK)?);
        epoll.watch_level(waker.fd(), Source::Waker)?;
        let disk_client = DiskClient::start(Arc::<EventWaker>::clone(&waker))?;
        let notes = vec![format!("epoll, {}", disk_client.describe())];
        let caps = Caps { name: "posix", direct: true, block: BLOCK as u32, notes };
        Ok(PosixDriver {
            common: Common::new(caps, Arc::<EventWaker>::clone(&waker)),
            epoll,
            sockets: Sockets::new(),
            udp: DatagramSockets::new(),
            files: Files::new(),
            disk_client,
            waker,
        })
    }

    fn take_events(&mut self) {
        for source in self.epoll.ready() {
            match source {
                Source::Waker => self.waker.drain(),
                Source::Listener(listener) => {
                    self.sockets.try_accept(listener, &self.epoll, &mut self.common.ready);
                }
                Source::Conn(conn) => self.sockets.try_conn(conn, &mut self.common.ready),
                Source::Udp(socket) => self.udp.resume(socket, &mut self.common.ready),
            }
        }
    }
}

impl KernelDriver for PosixDriver {
    fn common(&self) -> &Common {
        &self.common
    }

    fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    fn start(&mut self, token: Token, op: Op) {
        match op {
            Op::Accept { listener, .. } => {
                self.sockets.accept(listener, token, op);
                self.sockets.try_accept(listener, &self.epoll, &mut self.common.ready);
            }
            Op::Connect { to, .. } => self.sockets.connect(token, op, to, &self.epoll, &mut self.common.ready),
            Op::Recv { conn, into } => {
                self.sockets.recv(conn, token, into);
                self.sockets.try_conn(conn, &mut self.common.ready);
            }
            Op::Send { conn, bufs } => {
                self.sockets.send(conn, token, bufs);
                self.sockets.try_conn(conn, &mut self.common.ready);
            }
            Op::Shutdown { conn } => {
                socket::shutdown(self.sockets.fd(conn));
                self.common.complete(token, Ok(0), op);
                self.sockets.try_conn(conn, &mut self.common.ready);
            }
            Op::CloseConn { conn } => {
                drop(self.sockets.take(conn));
                self.common.complete(token, Ok(0), op);
            }
            Op::UdpBind { mut address } => {
                let result = self.udp.bind(&mut address, &self.epoll);
                self.common.complete(token, result, Op::UdpBind { address });
            }
            Op::UdpRecv { socket, .. } | Op::UdpSend { socket, .. } => {
                self.udp.start(socket, token, op, &mut self.common.ready);
            }
            Op::UdpClose { socket } => {
                self.udp.close(socket);
                self.common.complete(token, Ok(0), op);
            }
            disk => self.disk_client.submit(token, disk, &mut self.files),
        }
    }

    fn cancel_op(&mut self, token: Token) {
        if let Some(op) = self.sockets.cancel(token).or_else(|| self.udp.cancel(token)) {
            self.common.complete(token, Err(io::ErrorKind::Interrupted.into()), op);
        }
    }

    fn collect(&mut self) {
        self.take_events();
        let Common { caps, ready, .. } = &mut self.common;
        self.disk_client.reap(&mut self.files, &mut caps.direct, ready);
    }

    fn wait(&mut self, limit: Option<Duration>) {
        self.disk_client.dispatch();
        self.epoll.wait(limit);
    }

    fn expect_overwrites(&mut self, file: FileId) {
        self.files.expect_overwrites(file);
    }

    fn submit_shared_sync(&mut self, token: Token, files: &[FileId]) -> bool {
        self.disk_client.submit_shared_sync(token, files, &self.files)
    }

    fn copied_bytes(&self) -> u64 {
        self.sockets.copied_bytes()
    }

    fn release_conn(&mut self, conn: ConnId) -> Option<DetachedConn> {
        let socket = self.sockets.take(conn);
        self.epoll.unwatch(socket.as_raw_fd());
        Some(DetachedConn(DetachedSocket::Kernel(socket)))
    }

    fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId> {
        let DetachedSocket::Kernel(socket) = socket.0 else { return Err(io::ErrorKind::Unsupported.into()) };
        self.sockets.adopt_conn(socket, &self.epoll)
    }

    fn adopt_listener(&mut self, listener: std::net::TcpListener) -> io::Result<ListenerId> {
        listener.set_nonblocking(true)?;
        self.sockets.adopt(listener, &self.epoll)
    }

    fn adopt_datagrams(&mut self, socket: UdpSocket) -> io::Result<UdpId> {
        socket.set_nonblocking(true)?;
        self.udp.adopt(socket.into(), &self.epoll)
    }
}
