//! The sockets of ZooKeeper's clients. There are few, so `poll(2)` is enough. A turn reads and writes each at most
//! once, so that a busy client starves no other.

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;
use std::time::Instant;
use zookeeper::{ConnectionId, Server};

/// The most bytes that one turn reads from one client.
const READ_BYTES: usize = 16 << 10;

/// How long accepting pauses after a failure. Without file descriptors the listener stays ready, and the thread would
/// spin.
const ACCEPT_PAUSE_MS: u64 = 100;

pub(super) struct Sockets {
    listener: TcpListener,
    /// A datagram here ends the wait of a turn.
    wake: UnixDatagram,
    streams: Vec<(ConnectionId, TcpStream)>,
    start: Instant,
    accept_from_ms: u64,
}

impl Sockets {
    pub(super) fn new(listener: TcpListener, wake: UnixDatagram) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        wake.set_nonblocking(true)?;
        Ok(Self { listener, wake, streams: Vec::new(), start: Instant::now(), accept_from_ms: 0 })
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }

    /// Waits for a socket, a wake-up, the server's deadline or `until_ms`, and serves what is ready.
    pub(super) fn turn(&mut self, server: &mut Server, until_ms: Option<u64>) -> io::Result<()> {
        self.streams.retain(|(id, _)| server.wants(*id).is_some());
        let ready = self.wait(server, until_ms)?;
        let [is_woken, can_accept, streams @ ..] = ready.as_slice() else { return Ok(()) };
        let now_ms = self.now_ms();
        if *is_woken {
            let _ = self.wake.recv(&mut [0]);
        }
        for ((id, stream), _) in self.streams.iter().zip(streams).filter(|(_, is_ready)| **is_ready) {
            if exchange(server, *id, stream, now_ms).is_err() {
                server.handle_broken(*id);
            }
        }
        server.handle_time(now_ms);
        if *can_accept && unless_blocked(self.accept(server, now_ms)).is_err() {
            self.accept_from_ms = now_ms + ACCEPT_PAUSE_MS;
        }
        Ok(())
    }

    /// Polls, and returns the readiness of the wake-up socket, the listener and each stream, in that order. The result
    /// is empty after `EINTR`.
    fn wait(&self, server: &Server, until_ms: Option<u64>) -> io::Result<Vec<bool>> {
        let now_ms = self.now_ms();
        let pause = Some(self.accept_from_ms).filter(|from_ms| *from_ms > now_ms);
        let flag = |flag, is_set| if is_set { flag } else { PollFlags::empty() };
        let mut fds = vec![
            PollFd::new(self.wake.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.listener.as_fd(), flag(PollFlags::POLLIN, pause.is_none())),
        ];
        for (id, stream) in &self.streams {
            let (read, send) = server.wants(*id).map_or((false, false), |wants| (wants.read, !wants.send.is_empty()));
            fds.push(PollFd::new(stream.as_fd(), flag(PollFlags::POLLIN, read) | flag(PollFlags::POLLOUT, send)));
        }
        let deadline_ms = [server.deadline_ms(), until_ms, pause].into_iter().flatten().min();
        let timeout_ms = deadline_ms.map(|at| u16::try_from(at.saturating_sub(now_ms)).unwrap_or(u16::MAX));
        match poll(&mut fds, PollTimeout::from(timeout_ms)) {
            Ok(_) => Ok(fds.iter().map(|fd| fd.any().unwrap_or(true)).collect()),
            Err(Errno::EINTR) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    fn accept(&mut self, server: &mut Server, now_ms: u64) -> io::Result<()> {
        let (stream, peer) = self.listener.accept()?;
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        self.streams.extend(server.handle_accept(peer, now_ms).map(|id| (id, stream)));
        Ok(())
    }
}

fn exchange(server: &mut Server, id: ConnectionId, mut stream: &TcpStream, now_ms: u64) -> io::Result<()> {
    if server.wants(id).is_some_and(|wants| wants.read) {
        let mut buffer = [0; READ_BYTES];
        match unless_blocked(stream.read(&mut buffer))? {
            Some(0) => server.handle_end(id, now_ms),
            Some(count) => server.handle_received(id, &buffer[..count], now_ms),
            None => {}
        }
    }
    if let Some(wants) = server.wants(id).filter(|wants| !wants.send.is_empty())
        && let Some(count) = unless_blocked(stream.write(wants.send))?
    {
        server.handle_sent(id, count, now_ms);
    }
    Ok(())
}

fn unless_blocked<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
        result => result.map(Some),
    }
}
